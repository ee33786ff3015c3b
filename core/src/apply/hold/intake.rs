//! The intake of a queue, which sits between the pull and the scheduler and decides which changes are
//! admitted, and when.
//!
//! It removes the rows of other queues' tables, enforces the channel's delay and the mass-delete guard, and
//! stops at a *gate* when something must be decided first. It keeps the order of pulling. Waiting changes
//! keep their flow-control credit, so no more can pile up than a pull may have in transit.

mod discards;
mod order;
mod statement;

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use super::delete_guard::{DeleteCount, Fuse};
use super::migration_tables::MigrationTables;
use super::queue::{GuardTrip, HeldQueues, QueueId, QueueOrder};
use super::ties::HeldParents;
use crate::capture::buffer::row_filter::RowFilter;
use crate::capture::ddl::DdlPolicy;
use crate::common::instance::InstanceId;
use crate::common::scn::Scn;
use crate::common::tables::TableName;
use crate::common::time::Micros;
use crate::common::transaction::{Body, DdlKind, Transaction};
use crate::transport::delivery::Delivery;
pub use discards::SkippedRows;
pub use order::{Dependence, DependentChange};
pub use statement::ArrivedStatement;
use statement::Route;

/// The settings of one queue's intake.
#[derive(Debug, Clone)]
pub struct IntakeRules {
    pub policy: DdlPolicy,
    pub source: InstanceId,
    /// What the direction fetches from its source.
    pub filter: RowFilter,
    pub lines: HeldQueues,
    /// The queue that this intake belongs to. `None` is the main queue.
    pub own: Option<QueueId>,
    /// The transactions and single rows that an operator skipped in this queue.
    pub skipped: BTreeSet<Scn>,
    /// This is empty in a held-table queue.
    pub parents: HeldParents,
    pub migration_tables: MigrationTables,
}

/// An item that passes through the intake to the scheduler. Each delivery comes with the bytes of its credit.
#[derive(Debug, Clone)]
pub enum Arrival {
    Delivery(Arc<Delivery>, u64),
    /// Everything up to this SCN has arrived. The time is the source's at that point.
    Progress(Scn, Micros),
    /// A statement that leaves nothing to do.
    Settled(Arc<Delivery>, u64),
    /// A statement that will be retried. Later rows may overtake it, but the watermark may not.
    Deferred(Arc<Delivery>, u64),
}

/// What must be decided before anything more is admitted. It is decided once all earlier changes are applied.
#[derive(Debug, Clone)]
pub enum Gate {
    Statement(Arc<ArrivedStatement>),
    /// A statement that also affects the tables of another queue.
    Shared(Arc<ArrivedStatement>),
    /// A change in the main queue that must not overtake held tables.
    Depends(DependentChange),
    DeleteCount(DeleteCount),
    Blown(GuardTrip),
    /// Skipped rows, which must be recorded first.
    SkippedRows(SkippedRows),
}

#[derive(Debug)]
pub struct Intake {
    /// Nothing after this SCN is admitted.
    pub until: Option<Scn>,
    /// Nothing from this SCN on is admitted.
    pub before: Option<Scn>,
    /// Like `before`, for a change about which an operator must decide.
    pub stops_at: Option<Scn>,
    /// No later transaction that writes to a migration table is admitted.
    pub migration_tables_until: Option<Scn>,
    /// A change is admitted this long after its commit, in microseconds.
    pub delay_us: u64,
    pub fuse: Option<Fuse>,
    rules: Option<IntakeRules>,
    orders: Vec<QueueOrder>,
    /// The waiting items, each with its time at the source.
    queue: VecDeque<(Arrival, Micros)>,
    gate: Option<Gate>,
    /// The statement of the transaction with this SCN has been handled.
    opened: Scn,
    /// A statement will be retried, so no later one may run.
    defers: bool,
    heartbeat: Micros,
    /// The newest transaction that was admitted.
    admitted: Scn,
    /// Skipped rows are recorded up to the frame with this SCN (inclusive).
    recorded_to: Scn,
}

impl Intake {
    /// An intake that starts after the watermark. Without `rules`, it never stops at a gate and removes no
    /// rows.
    pub fn new(rules: Option<IntakeRules>, watermark: Scn, mut fuse: Option<Fuse>) -> Intake {
        let own = rules.as_ref().and_then(|rules| rules.lines.get(rules.own?));
        let orders = own.map(|line| line.orders.clone()).unwrap_or_default();
        if let Some((fuse, rules)) = fuse.as_mut().zip(rules.as_ref()) {
            fuse.keep(|table| rules.lines.owner(table) == rules.own);
        }
        Intake {
            until: None,
            migration_tables_until: None,
            before: None,
            stops_at: None,
            delay_us: 0,
            fuse,
            rules,
            orders,
            queue: VecDeque::new(),
            gate: None,
            opened: Scn::ZERO,
            defers: false,
            heartbeat: Micros::ZERO,
            admitted: watermark,
            recorded_to: Scn::ZERO,
        }
    }

    /// Adds an item that the pull has delivered at the time `now`.
    pub fn push(&mut self, arrival: Arrival, now: Micros) {
        let committed = match &arrival {
            Arrival::Delivery(delivery, _) => match delivery.transaction.header.body {
                Body::Heartbeat { written } => {
                    self.heartbeat = written;
                    written
                }
                _ => delivery.transaction.header.commit_time,
            },
            _ => {
                if matches!(self.queue.back(), Some((Arrival::Progress(..), _))) {
                    self.queue.pop_back();
                }
                now
            }
        };
        // A session may set its own time.
        self.queue.push_back((arrival, committed.max(self.heartbeat).min(now)));
    }

    /// The next item to admit, or `None` if there is none now. `was_applied` tells whether a change was
    /// applied before the last recovery.
    pub fn next(&mut self, now: Micros, was_applied: impl Fn(Scn) -> bool) -> Option<Arrival> {
        let (head, time) = self.queue.front().filter(|_| self.gate.is_none())?;
        let (scn, time) = (head.scn(), *time);
        if let Some(until) = self.until.filter(|until| scn.transaction() > *until) {
            let is_news = until > self.admitted;
            self.admitted = self.admitted.max(until);
            return is_news.then_some(Arrival::Progress(until, Micros::ZERO));
        }
        if self.is_at_its_end()
            || self.is_at_stop()
            || self.waits_for_delay(now)
            || self.waits_at_migration_table()
        {
            return None;
        }
        let (mut arrival, _) = self.queue.pop_front()?;
        if self.rules.is_some()
            && let Arrival::Delivery(delivery, bytes) = arrival
        {
            arrival = self.look(delivery, bytes, time, was_applied(scn.transaction()));
        }
        if self.gate.is_some() {
            self.queue.push_front((arrival, time));
            return None;
        }
        self.admitted = self.admitted.max(scn.transaction());
        Some(arrival)
    }

    /// Whether everything [before](Intake::before) the intake's end has been admitted.
    pub fn is_at_its_end(&self) -> bool {
        self.before.zip(self.queue.front()).is_some_and(|(before, (head, _))| head.scn() >= before)
    }

    /// Whether only [`Intake::stops_at`] keeps the next change out.
    pub fn is_at_stop(&self) -> bool {
        let Some((at, (head, _))) = self.stops_at.zip(self.queue.front()) else { return false };
        head.scn() >= at && self.until.is_none_or(|until| at <= until) && !self.is_at_its_end()
    }

    /// Leaves out the rows of this transaction, and has them recorded.
    pub fn skip(&mut self, scn: Scn) {
        if let Some(rules) = &mut self.rules {
            rules.skipped.insert(scn);
        }
    }

    /// Whether the next change is not old enough. A transaction that has started never waits, because it
    /// holds locks.
    pub fn waits_for_delay(&self, now: Micros) -> bool {
        let Some((Arrival::Delivery(delivery, _), time)) = self.queue.front().filter(|_| self.delay_us > 0)
        else {
            return false;
        };
        let is_due = match &delivery.transaction.header.body {
            Body::Heartbeat { .. } => true,
            Body::Rows(rows) => rows.part.is_some_and(|part| part.index > 0),
            Body::Ddl(_) => false,
        };
        !is_due && now.since(*time) < self.delay_us
    }

    /// Returns the delivery in the form in which it is admitted, unless this closes the gate before it.
    fn look(&mut self, delivery: Arc<Delivery>, bytes: u64, time: Micros, was_applied: bool) -> Arrival {
        let rules = self.rules.as_ref().expect("without rules nothing is looked at");
        let scn = delivery.transaction.header.scn.transaction();
        let route = match was_applied || scn == self.opened {
            true => Route::Settled,
            false => statement::route(rules, &mut self.orders, &delivery),
        };
        match (route, delivery.transaction.rows()) {
            (Route::Gate(gate), _) => self.gate = Some(gate),
            (_, Some(_)) if let Some(discards) = self.unrecorded(&delivery, time) => {
                self.gate = Some(Gate::SkippedRows(discards));
            }
            (_, Some(_)) => {
                let cut = self.cut(&delivery, time).map_or(delivery, Arc::new);
                if !was_applied {
                    let dependent = order::of_rows(rules, &cut);
                    self.gate = dependent.or_else(|| self.count(&cut.transaction, time));
                }
                return Arrival::Delivery(cut, bytes);
            }
            // Any other statement is a barrier for the scheduler, which then skips it.
            (Route::Settled, None) if is_destructive(&delivery) => return Arrival::Settled(delivery, bytes),
            (Route::Settled | Route::Scheduler, None) => {}
        }
        Arrival::Delivery(delivery, bytes)
    }

    /// Counts the rows in the mass-delete guard. Returns a gate if they must wait for it.
    fn count(&mut self, transaction: &Transaction, time: Micros) -> Option<Gate> {
        let (scn, rows) = (transaction.header.scn, transaction.rows()?);
        let decided = || {
            self.orders.iter().filter_map(|order| match order {
                QueueOrder::PassDeletes(stretch) | QueueOrder::SkipDeletes(stretch) => Some(stretch),
                _ => None,
            })
        };
        if decided().any(|stretch| stretch.first == scn.transaction()) {
            return None;
        }
        let blown = self.orders.iter().find_map(|order| match order {
            QueueOrder::Blown(blown) if blown.scn == scn.transaction() => Some(Gate::Blown(blown.clone())),
            _ => None,
        });
        let counts =
            |table: &TableName| !decided().any(|stretch| stretch.covers(table, scn.transaction(), time));
        blown.or_else(|| self.fuse.as_mut()?.admit(rows, (scn, time), counts).map(Gate::DeleteCount))
    }

    /// The gate at which the intake is waiting, if any.
    pub fn gate(&self) -> Option<&Gate> {
        self.gate
            .as_ref()
            .filter(|gate| !self.defers || !matches!(gate, Gate::Statement(_) | Gate::Shared(_)))
    }

    /// Opens the gate, because the statement is handled, the guard knows the table's size, or the skipped
    /// rows are recorded.
    pub fn open(&mut self) {
        match self.gate.take() {
            Some(Gate::Statement(statement)) => self.opened = statement.scn,
            Some(Gate::SkippedRows(discards)) => self.recorded_to = discards.through,
            _ => {}
        }
    }

    /// Continues after a statement that will be retried.
    pub fn defer(&mut self) {
        self.gate = None;
        self.defers = true;
        if let Some((Arrival::Delivery(delivery, bytes), time)) = self.queue.pop_front() {
            self.queue.push_front((Arrival::Deferred(delivery, bytes), time));
        }
    }

    /// The newest transaction that was admitted, wholly or in part.
    pub fn admitted(&self) -> Scn {
        self.admitted
    }
}

fn is_destructive(delivery: &Delivery) -> bool {
    matches!(&delivery.transaction.header.body, Body::Ddl(ddl) if ddl.kind == DdlKind::Destructive)
}

impl Arrival {
    fn scn(&self) -> Scn {
        match self {
            Arrival::Progress(scn, _) => *scn,
            Arrival::Delivery(delivery, _)
            | Arrival::Settled(delivery, _)
            | Arrival::Deferred(delivery, _) => delivery.transaction.header.scn,
        }
    }
}
