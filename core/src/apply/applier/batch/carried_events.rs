//! Puts row events into the mark for changes that the target's server may not log. This is needed where the
//! target relays changes to further sites.
//!
//! A server logs nothing for an update that leaves a row as it is, or for a delete of a missing row. Such a
//! change still gives its key a version, which decides conflicts, so the sites beyond the relay must get it
//! too. The mark therefore *carries* its event. Capture uses a carried event if the transaction has no logged
//! event for that key.
//!
//! Other sites decode the event with the schema history of the target's table. So if columns have other names
//! at the target, the row is read back after the write and carried in that form. This is not done if a column
//! was only dropped. The sites on both sides that still have the column would otherwise send each other
//! [compensating writes](crate::apply::applier::compensation_versions) for ever.
//!
//! A carried row must match the table after the writes, even if the row was logged too. Capture reads a large
//! transaction in chunks, and uses both events if they are in different chunks. A merged row is therefore
//! read back as well, because it may have been changed or evicted.

use super::{AfterRollback, Apply, AwaitedStep};
use crate::apply::applier::batch::cannot_plan::CannotPlan;
use crate::apply::applier::batch::change::Change;
use crate::apply::applier::merge::TargetRow;
use crate::apply::applier::step::{Found, LockBy, LockRow, Step};
use crate::capture::binlog::format::Format;
use crate::capture::binlog::rows::RowsKind;
use crate::capture::binlog::write;
use crate::capture::mark::{Carried, Mark, NotedKeys};
use crate::common::byte_cursor::Malformed;
use crate::common::flavour::Flavour;
use crate::common::key_hash::KeyHash;
use crate::common::time::{JUMP_MAX_US, Micros};
use crate::common::transaction::Span;
use crate::common::version::Version;
use crate::transport::delivery::Delivery;

/// Builds the canonical table map and rows event for one row. The arguments are the delivery, the index of
/// the table in it, the row image, and whether the row is written or deleted. This is always [`row_events`],
/// except in tests that use model images.
pub type RowEvents = fn(&Delivery, u16, Span, RowsKind) -> Result<Vec<u8>, Malformed>;

/// The canonical events that write or delete the row with this image.
///
/// # Errors
/// The delivery's table map is malformed.
pub fn row_events(
    delivery: &Delivery,
    table: u16,
    image: Span,
    kind: RowsKind,
) -> Result<Vec<u8>, Malformed> {
    let image = delivery.transaction.bytes(image);
    write::row_event(kind, &delivery.table_map(table)?, image, flavour_of(&delivery.format))
}

/// The flavour of the server that logged rows under this format description event.
pub fn flavour_of(format: &[u8]) -> Flavour {
    Format::parse(format).map_or(Flavour::MariaDb, |format| format.flavour)
}

/// The approximate limit for the events that one mark carries, in bytes. Further events go into further
/// marks, because a server limits the size of a statement.
pub(super) const MARK_EVENTS_BYTES: usize = 1 << 20;

/// Decides which changes are carried, and builds their events.
#[derive(Debug, Clone, Copy)]
pub(super) struct EventCarrier {
    /// The target relays changes to further sites.
    pub passes_on: bool,
    /// Values of the batch's rows are converted at the target.
    pub converts: bool,
    /// The target's columns have [other names](Found::Renamed).
    pub is_renamed: bool,
    /// When the last gap in either site's capture ended. A row with an earlier version may have been changed
    /// since.
    pub gap_end: Option<Micros>,
    pub row_events: RowEvents,
}

/// The target's row before a batch changed it.
#[derive(Debug, Clone, Copy)]
pub(super) struct RowBeforeBatch {
    pub there: bool,
    pub version: Option<Version>,
    /// The batch changes the row more than once.
    pub changed_again: bool,
}

/// A row that is read back after the writes, and carried if it exists.
#[derive(Debug)]
pub(super) struct RowToCarry {
    key: KeyHash,
    version: Version,
    row: LockRow,
}

impl RowToCarry {
    pub fn of(change: &Change, version: Version) -> RowToCarry {
        let row = LockRow { by: LockBy::Reading, ..change.row_by_primary_key() };
        RowToCarry { key: change.key, version, row }
    }
}

impl EventCarrier {
    /// Returns the event to carry if the server may not log this change. It must be the batch's last change
    /// of its key.
    ///
    /// # Errors
    /// See [`CannotPlan::Unreadable`].
    pub fn carry(&self, change: &Change, before: RowBeforeBatch) -> Result<Option<Carried>, CannotPlan> {
        let kind = if change.present { RowsKind::Write } else { RowsKind::Delete };
        // The code that merges a row also decides whether to carry it.
        if !self.passes_on || change.delivery.merged || !may_be_silent(change, before, self) {
            return Ok(None);
        }
        let events = self.events(change, kind)?;
        Ok(Some(Carried { key: change.key, version: change.version(), events }))
    }

    /// # Errors
    /// See [`CannotPlan::Unreadable`].
    pub fn events(&self, change: &Change, kind: RowsKind) -> Result<Vec<u8>, CannotPlan> {
        (self.row_events)(&change.delivery, change.table, change.image, kind)
            .map_err(|cause| CannotPlan::Unreadable(change.scn(), cause))
    }
}

impl Apply {
    /// Returns the next step for the carried events. Their marks follow the writes, because only then are the
    /// rows as the events say, however unique values have moved in between.
    pub(super) fn carry(&mut self) -> Step {
        if !self.plan.to_carry.is_empty() {
            self.awaits = AwaitedStep::CarriedRows;
            return Step::Lock(self.plan.to_carry.iter().map(|one| one.row.clone()).collect());
        }
        let carried = for_one_mark(&mut self.plan.carried);
        let noted = |one: &Carried| {
            Some((one.key, one.version, *self.plan.carried_notes.get(&(one.key, one.version))?))
        };
        let notes = NotedKeys::of(carried.iter().filter_map(noted));
        self.awaits = AwaitedStep::Carried;
        Step::WriteMark(Box::new(Mark { carried, notes, ..self.bare_mark() }))
    }

    pub(super) fn carry_as_found(&mut self, found: Vec<Found>) -> Step {
        let rows = std::mem::take(&mut self.plan.to_carry);
        for (RowToCarry { key, version, row }, found) in rows.into_iter().zip(found) {
            let Found::Row(TargetRow { table, image }) = found else { continue };
            match write::row_event(RowsKind::Write, &table.map, &image, table.flavour) {
                Ok(events) => self.plan.carried.push(Carried { key, version, events }),
                Err(cause) => {
                    let scn = row.delivery.transaction.header.scn;
                    return self.roll_back(AfterRollback::Stop(CannotPlan::Unreadable(scn, cause).stop()));
                }
            }
        }
        self.written()
    }
}

/// Removes as many events from the start as fit into one mark, and at least one. The list must not be empty.
pub(super) fn for_one_mark(carried: &mut Vec<Carried>) -> Vec<Carried> {
    let mut bytes = 0;
    let fits = |one: &&Carried| {
        bytes += one.events.len();
        bytes <= MARK_EVENTS_BYTES
    };
    let count = carried.iter().take_while(fits).count().max(1);
    carried.drain(..count).collect()
}

/// Whether the server may log no event for this change.
///
/// An insert is always logged, and so is the delete of an existing row. An update is logged if the target's
/// row equals the source's before the change, because the source logs no update that changes nothing.
/// Otherwise the row may already have its new values. That is also true for a compensating write, whose
/// source replaced the value only for a moment. A change whose version the row already has was relayed
/// before.
fn may_be_silent(change: &Change, before: RowBeforeBatch, carrier: &EventCarrier) -> bool {
    let RowBeforeBatch { there, version, changed_again } = before;
    if version == Some(change.version()) {
        return false;
    }
    // Allow for differences between clocks.
    let holds = |version: Version| carrier.gap_end.is_none_or(|end| version.time > end.plus(JUMP_MAX_US));
    let known = version.is_some_and(holds) && version == change.base();
    let as_at_source =
        known && change.expected && !changed_again && !carrier.converts && !change.is_compensation;
    match (there, change.present) {
        (true, true) => !as_at_source,
        (false, false) => true,
        (false, true) | (true, false) => false,
    }
}
