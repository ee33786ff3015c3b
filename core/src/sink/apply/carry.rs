//! What a mark carries: the events of changes that may leave none at the target.
//!
//! A server logs no event for an update of a row to what it is already, nor for a delete of a row that
//! is not there. Such a change still gives its key a version, and that decides against others: whoever
//! gets the changes of the source by way of this target must hear of it too. So where the target passes
//! rows on, the mark brings the events along; who reads the binlog takes them where the transaction has
//! none of that key.
//!
//! Others read them by the history of this target's table. So where columns have other names here, the row is read once it
//! is written, and carried as that. Not where a column was only dropped: sites on either side that still have it would
//! [answer](crate::sink::answers) each other's rows without it for ever.
//!
//! What is carried must be true behind the writes, also of a row that did leave an event: capture reads a large transaction in
//! chunks, and takes both where they are in two. So a merged row is read as well: it may have changed, or been evicted.

use super::{Apply, Awaits, Then};
use crate::binlog::format::Format;
use crate::binlog::rows::RowsKind;
use crate::binlog::write;
use crate::cursor::Malformed;
use crate::delivery::Delivery;
use crate::flavour::Flavour;
use crate::key_hash::KeyHash;
use crate::mark::{Carried, Mark, Noted};
use crate::sink::apply::cannot_plan::CannotPlan;
use crate::sink::apply::change::Change;
use crate::sink::merge::HeldRow;
use crate::sink::step::{Found, LockBy, LockRow, Step};
use crate::time::{JUMP_MAX_US, Micros};
use crate::transaction::Span;
use crate::version::Version;

/// Makes a canonical table map and rows event for one row: (delivery, index of its table, the row's
/// image, whether it is written or deleted). Always [`row_events`], but where images are models of images.
pub type RowEvents = fn(&Delivery, u16, Span, RowsKind) -> Result<Vec<u8>, Malformed>;

/// The canonical events that write or delete the row with this image.
///
/// # Errors
/// The delivery's table map is none.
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

/// Bytes of carried events in one mark, about: more go into further marks, as a server takes no
/// statement of any size.
pub(super) const MARK_EVENTS_BYTES: usize = 1 << 20;

/// How events are carried.
#[derive(Debug, Clone, Copy)]
pub(super) struct Carrier {
    /// The target passes rows on.
    pub passes_on: bool,
    /// Values of the batch's rows are converted at the target.
    pub converts: bool,
    /// The target's columns have [other names](Found::Renamed).
    pub is_renamed: bool,
    /// Of either site's capture. A row may be another one than its version from before says.
    pub gap_end: Option<Micros>,
    pub row_events: RowEvents,
}

/// The target's row before a batch changed it.
#[derive(Debug, Clone, Copy)]
pub(super) struct Before {
    pub there: bool,
    pub version: Option<Version>,
    /// The batch changes the row more than once.
    pub changed_again: bool,
}

/// A row that is carried as the target has it behind the writes, if it has it.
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

impl Carrier {
    /// The event of a change, which must be the batch's last one of its key, where it may leave none.
    ///
    /// # Errors
    /// See [`CannotPlan::Unreadable`].
    pub fn carry(&self, change: &Change, before: Before) -> Result<Option<Carried>, CannotPlan> {
        let kind = if change.present { RowsKind::Write } else { RowsKind::Delete };
        // A merged row is carried by whoever merged it.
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
    /// The mark behind the rows, with the next of what is carried: there the rows are as it says, whatever
    /// took and gave up unique values before.
    pub(super) fn carry(&mut self) -> Step {
        if !self.plan.to_carry.is_empty() {
            self.awaits = Awaits::CarriedRows;
            return Step::Lock(self.plan.to_carry.iter().map(|one| one.row.clone()).collect());
        }
        let carried = for_one_mark(&mut self.plan.carried);
        let noted = |one: &Carried| {
            Some((one.key, one.version, *self.plan.carried_notes.get(&(one.key, one.version))?))
        };
        let notes = Noted::of(carried.iter().filter_map(noted));
        self.awaits = Awaits::Carried;
        Step::WriteMark(Box::new(Mark { carried, notes, ..self.bare_mark() }))
    }

    pub(super) fn carry_as_found(&mut self, found: Vec<Found>) -> Step {
        let rows = std::mem::take(&mut self.plan.to_carry);
        for (RowToCarry { key, version, row }, found) in rows.into_iter().zip(found) {
            let Found::Row(HeldRow { table, image }) = found else { continue };
            match write::row_event(RowsKind::Write, &table.map, &image, table.flavour) {
                Ok(events) => self.plan.carried.push(Carried { key, version, events }),
                Err(cause) => {
                    let scn = row.delivery.transaction.header.scn;
                    return self.roll_back(Then::Stop(CannotPlan::Unreadable(scn, cause).stop()));
                }
            }
        }
        self.written()
    }
}

/// Takes as many from the start as one mark has room for. There must be some.
pub(super) fn for_one_mark(carried: &mut Vec<Carried>) -> Vec<Carried> {
    let mut bytes = 0;
    let fits = |one: &&Carried| {
        bytes += one.events.len();
        bytes <= MARK_EVENTS_BYTES
    };
    let count = carried.iter().take_while(fits).count().max(1);
    carried.drain(..count).collect()
}

/// An insert leaves an event, and so does a delete of what is there. An update does where the target's
/// row is what the source's was before it, and becomes what the source's did: a source logs no update that
/// changes nothing. Else the row may happen to be what it becomes; so with an answer, whose source took the value away for a
/// moment. But where it had the change's version before, that was passed on already.
fn may_be_silent(change: &Change, before: Before, carrier: &Carrier) -> bool {
    let Before { there, version, changed_again } = before;
    if version == Some(change.version()) {
        return false;
    }
    // Clocks differ.
    let holds = |version: Version| carrier.gap_end.is_none_or(|end| version.time > end.plus(JUMP_MAX_US));
    let known = version.is_some_and(holds) && version == change.base();
    let as_at_source = known && change.expected && !changed_again && !carrier.converts && !change.is_answer;
    match (there, change.present) {
        (true, true) => !as_at_source,
        (false, false) => true,
        (false, true) | (true, false) => false,
    }
}
