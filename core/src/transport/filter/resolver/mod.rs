//! The conflict resolver, which decides conflicts under the rules `column`, `site-priority`, `home` and
//! `webhook`.
//!
//! Every site first applies changes by last-write-wins. One of the instances that share a table is the
//! deciding one. It also records each conflict as *open*, in the transaction that applied the change.
//! Afterwards, the resolver takes the open conflicts of one key, locks the row, and calls [`case::decide_case`]. If
//! the rule prefers the row that lost by last-write-wins, the resolver writes that row as an ordinary local
//! change. This *resolver write* (a "verdict" in the code) gets a version above all known versions of the
//! key, so it wins everywhere by last-write-wins alone.
//!
//! The process always ends. A resolver write never arrives at the deciding instance, so it opens no conflict
//! there, and each one closes at least one conflict. There are therefore never more resolver writes than
//! conflicts between applications' changes.
//!
//! | File | Contents |
//! |---|---|
//! | `case` | The decision about the open conflicts of one key. |
//! | `case::compensating_writes` | Conflicts that involve compensating writes. |
//! | `case::ancestry` | Which change is a successor of which. |
//! | `stored_row` | Whether a row that was stored as SQL literals still fits its table. |
//! | `overwritten` | Which changes no rule may restore. |
//! | `replay` | Restoring the losing row at an operator's request. |
//! | `rule` | The rules that need only the two rows and their versions. |
//! | `column` | The comparison of two values for the rule `column`. |

pub mod case;
mod column;
mod overwritten;
mod replay;
mod rule;
mod ruling_reason;
mod stored_row;

pub use case::{
    CaseDecision, Close, ConflictCase, ConflictingRow, Entry, Resolution, Ruling, WebhookReplies,
    WebhookReply, decide_case, opens,
};
pub use column::is_comparable;
pub use overwritten::{made_upon, overwritten_by};
pub use replay::ReplayRefusal;
pub use rule::{Claim, Contest, PureRule, Rule, Winner};
pub use ruling_reason::RulingReason;
pub use stored_row::{Literals, StoredColumns};

/// A row as text values by column name. `None` means NULL.
pub type Row = std::collections::BTreeMap<String, Option<String>>;
