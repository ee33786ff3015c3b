//! Decides whether a change that cannot be applied holds tables or stops the direction, and which tables it holds.

use super::delete_guard::DeleteGuardLimit;
use super::intake::{Dependence, DependentChange};
use super::queue::{GuardTrip, HeldQueues, QueueOrder};
use super::regroup::Regroup;
use super::release::{Hold, HoldKind};
use super::ties::ForeignKeyGraph;
use crate::capture::ddl::DdlPolicy;
use crate::common::scn::Scn;
use crate::common::stop::{Stop, StopCode, StopKind};
use crate::common::tables::{TableFilter, TableName, may_be_chosen};
use crate::transport::channel::recovery::StoredWatermark;
use crate::transport::delivery::Consistency;

/// What a queue does after one of its shards has stopped.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StopResponse {
    /// Restart at once, and apply the changes in another order.
    Restart,
    /// A cascade has tripped the mass-delete guard.
    HoldDeletes(GuardTrip),
    /// Hold the tables of the change at this SCN.
    HoldRows(Scn),
    StopLine,
}

impl StopResponse {
    /// `tables` are those of the refused change, and `blown` is Some if its cascade has tripped the mass-delete guard.
    /// `policy` is None if the target cannot hold tables.
    pub fn of(
        (stop, tables): (&Stop, &[TableName]),
        blown: Option<GuardTrip>,
        policy: Option<DdlPolicy>,
        is_held_queue: bool,
    ) -> StopResponse {
        let may_hold = policy.is_some_and(|policy| policy != DdlPolicy::Stop || is_held_queue);
        match (blown, stop.scn) {
            _ if stop.kind == StopKind::Unordered => StopResponse::Restart,
            (Some(at), _) => StopResponse::HoldDeletes(at),
            (None, Some(scn)) if may_hold && stop.kind.is_of_rows() && !tables.is_empty() => {
                StopResponse::HoldRows(scn)
            }
            (None, _) => StopResponse::StopLine,
        }
    }
}

impl GuardTrip {
    /// The hold at the transaction that has tripped the mass-delete guard.
    pub fn hold(self, limit: Option<DeleteGuardLimit>) -> Hold {
        let over =
            limit.map(|limit| format!(" ({}% and {} rows)", limit.percent, limit.rows)).unwrap_or_default();
        let table = self.cascades_into.as_ref().unwrap_or(&self.table);
        let cause = self
            .cascades_into
            .as_ref()
            .map(|_| format!(", because deletes in {} cascade into it", self.table));
        let why = StopCode::MassDelete.because(format!(
            "more rows of {table} would be deleted within a minute than the mass-delete guard allows{over}{}",
            cause.unwrap_or_default()
        ));
        Hold::new(self.scn, HoldKind::Fuse(self), why)
    }
}

impl DependentChange {
    /// The hold that keeps this change from overtaking the tables that are held at `target`.
    pub fn hold(&self, target: &str) -> Hold {
        let why = match self.cause {
            Dependence::Removal => {
                format!("a change may remove something that tables held at {target} refer to")
            }
            Dependence::Bookkeeping => {
                format!("a migration is recorded only after the changes held at {target}")
            }
        };
        Hold::new(self.scn, HoldKind::Shared, StopCode::DdlInProgress.because(why))
    }
}

/// The tables that a new held-table queue takes so that `held` can wait: those, and their descendants among
/// the `chosen` tables.
pub fn tables_for_new_queue(
    lines: &HeldQueues,
    held: Vec<TableName>,
    (graph, chosen): (&ForeignKeyGraph, &TableFilter),
    consistency: Consistency,
) -> Vec<TableName> {
    let descendants = graph.with_descendants(held.clone()).into_iter();
    let descendants = descendants.filter(|table| may_be_chosen(chosen, table));
    // If commits must keep the source's order, no table can continue.
    lines.tables_to_split_off(descendants.chain(held), consistency == Consistency::Ordered)
}

impl Regroup {
    /// Gives these tables to a new held-table queue that waits at `hold`. `main` is the position of the main
    /// queue.
    pub fn part(main: StoredWatermark, tables: Vec<TableName>, hold: Hold) -> Regroup {
        let Hold { scn, kind, why, .. } = hold;
        let orders =
            if let HoldKind::Fuse(blown) = kind { vec![QueueOrder::Blown(blown)] } else { Vec::new() };
        Regroup::Part { main, tables, held_at: scn.transaction(), why, orders }
    }
}
