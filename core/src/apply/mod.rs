//! Writes rows to a target database: replicated changes, copies of existing rows, and repairs.
//!
//! Each module imports only those above it in this table.
//!
//! | Module | Contents |
//! |---|---|
//! | [`applier`] | Turns one batch of changes into one transaction at the target. |
//! | [`hold`] | Runs DDL, and holds tables that need an operator while the others continue. |
//! | [`verify`] | Compares tables between sites. |
//! | [`repair`] | Decides which differing rows a repair may write. |
//! | [`copy`] | Copies the existing rows of tables. |

pub mod applier;
pub mod copy;
pub mod hold;
pub mod repair;
pub mod verify;
