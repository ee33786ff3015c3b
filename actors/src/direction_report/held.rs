//! Builds the status of each held-table queue of a direction, as `weft held list` and the admin API show it.

use weft_core::apply::hold::issued::shortened;
use weft_core::apply::hold::queue::HeldQueue;
use weft_core::apply::hold::release::{HeldIn, Hold, HoldKind, WayOut};
use weft_core::common::scn::Scn;
use weft_core::common::stop::Reason;
use weft_core::common::time::Micros;

use crate::status::HeldStatus;

#[derive(Debug, Clone, PartialEq)]
pub struct HeldQueueStatus {
    pub line: HeldQueue,
    pub watermark: Scn,
    pub passed_time: Micros,
    pub lag_us: u64,
    pub shown: HeldStatus,
}

/// `hold` is the change at which the queue waits. `trouble` is any other reason why it makes no progress.
pub fn shown(of: HeldIn<'_>, line: &HeldQueue, hold: Option<&Hold>, trouble: Option<Reason>) -> HeldStatus {
    let outcome = |way| hold?.outcome(way, of);
    let (pass, skip) = (outcome(WayOut::Pass), outcome(WayOut::Skip));
    let why = trouble.or(hold.map(|hold| hold.why.clone()));
    let statement = hold.and_then(|hold| hold.statement.as_deref()).map(shortened);
    HeldStatus {
        number: hold.filter(|_| skip.is_some()).map(|hold| hold.number(of.direction, line.id)),
        tables: line.tables.iter().map(ToString::to_string).collect(),
        since_ms: line.id.0 / 1_000,
        scn: hold.map(|hold| hold.scn.to_string()),
        code: why.as_ref().map(|why| why.code),
        why: why
            .map_or_else(|| "the tables are catching up".to_owned(), |why| why.text)
            .replace(['\n', '\r'], " "),
        statement,
        rows: hold.and_then(|hold| hold.rows),
        pass,
        skip,
        destroys: hold.is_some_and(|hold| hold.kind == HoldKind::Passable { destroys: true }),
    }
}
