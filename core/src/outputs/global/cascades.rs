//! Notices foreign keys that change rows of the log's tables without logging them. `weft check` refuses such keys, but
//! one can be added later.

use super::route::GlobalRoutes;
use super::transcribe::FrameMember;
use crate::capture::binlog::rows_index::RowsEventIndex;
use crate::common::tables::{NameCase, TableName};
use crate::common::transaction::{RowKind, RowStamp, Transaction};
use crate::outputs::feed::cascades::NotedCascades;
use crate::transport::cascade::CascadeKey;

/// Watches the frames of one member.
#[derive(Debug, Default)]
pub struct MissedCascades {
    noted: NotedCascades,
    /// The keys whose child table is in the log, each with whether its parent table is too.
    keys: Vec<(CascadeKey, bool)>,
}

impl MissedCascades {
    /// A key that may have changed rows of the log's tables unseen, up to this frame. That is always possible if its parent
    /// table is not in the log.
    pub fn unlogged_by(
        &mut self,
        member: FrameMember<'_>,
        routes: &GlobalRoutes,
        frame: &Transaction,
    ) -> Option<&CascadeKey> {
        if let Some(keys) = self.noted.advance(frame.header.scn.transaction(), member.catalog) {
            let both = [routes.clone(), routes.clone().in_case(NameCase::Ignored)];
            let is_logged =
                |table: &TableName| both.iter().any(|routes| routes.route(member.name, table).is_some());
            let keys = keys.into_iter().filter(|key| is_logged(&key.child));
            self.keys = keys.map(|key| (key.clone(), is_logged(&key.parent))).collect();
        }
        let rows = frame.rows().filter(|_| !self.keys.is_empty())?;
        let events = RowsEventIndex::of(&frame.raw);
        let cascades = |key: &CascadeKey, row: &RowStamp| {
            let used = &rows.tables[usize::from(row.table)];
            let after = (row.kind == RowKind::Update).then(|| frame.bytes(row.after));
            row.kind != RowKind::Insert
                && used.name == key.parent
                && events.cascades_silently(row.before)
                && member
                    .table(used.version)
                    .is_ok_and(|parent| key.action_on(parent, frame.bytes(row.before), after).is_some())
        };
        let found = self
            .keys
            .iter()
            .find(|(key, has_parent)| !has_parent || rows.rows.iter().any(|row| cascades(key, row)));
        found.map(|(key, _)| key)
    }

    /// Ignores the current keys until the member's keys change.
    pub fn accept(&mut self) {
        self.keys.clear();
    }
}
