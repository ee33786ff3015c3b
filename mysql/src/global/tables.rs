//! Reads the definitions and rows of merged tables from the members, for copies, feeds and dumps.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;

use weft_actors::node::fill::{ChunkQuery, CopyError};
use weft_actors::ports::{SourceError, TargetError};
use weft_core::apply::copy::chunk::{ChunkRows, KeyCursor};
use weft_core::apply::copy::job::{InspectedTable, Inspection};
use weft_core::common::catalog::{Column, TableVersion};
use weft_core::common::flavour::Flavour;
use weft_core::common::tables::{NameCase, TableName, WEFT_SCHEMA};
use weft_core::outputs::global::schema::merged_create;
use weft_core::outputs::global::tables::{MergedListing, TablePart, TableParts};

use super::members::{GlobalMembers, MemberServers};
use crate::apply::table_session::TableSession;

/// A reader of merged tables. It opens a session at a member when it first needs one.
pub struct MergedReader {
    members: Arc<GlobalMembers>,
    /// By the member's name.
    sessions: BTreeMap<String, TableSession>,
    /// The result of the last [`MergedReader::list`].
    listing: Option<MergedListing>,
    /// The merged table and columns of the last chunk, which all parts were then found to agree on.
    agreed: Option<(TableName, Vec<Column>)>,
}

fn unreachable(error: SourceError) -> TargetError {
    TargetError::Unreachable(error.to_string())
}

async fn session_at<'a>(
    sessions: &'a mut BTreeMap<String, TableSession>,
    member: &MemberServers,
) -> Result<&'a mut TableSession, TargetError> {
    Ok(match sessions.entry(member.name.clone()) {
        Entry::Occupied(session) => session.into_mut(),
        Entry::Vacant(place) => {
            let endpoint = member.primary().await.map_err(unreachable)?;
            place.insert(TableSession::open(endpoint, &member.name).await?)
        }
    })
}

impl MergedReader {
    pub fn new(members: Arc<GlobalMembers>) -> MergedReader {
        MergedReader { members, sessions: BTreeMap::new(), listing: None, agreed: None }
    }

    /// Lists the merged tables as the members have them now.
    ///
    /// # Errors
    /// This and the following methods fail if a member does not respond, or rejects a statement.
    pub async fn list(&mut self) -> Result<&MergedListing, TargetError> {
        let listing = self.members.list().await.map_err(unreachable)?;
        Ok(self.listing.insert(listing))
    }

    pub async fn name_case(&mut self) -> Result<NameCase, TargetError> {
        session_at(&mut self.sessions, &self.members.all[0]).await?.name_case().await
    }

    /// Inspects merged tables. Each has the definition of its first part, as the global binlog has it.
    pub async fn inspect(&mut self, names: &[TableName]) -> Result<Inspection, TargetError> {
        let listing = self.list().await?.clone();
        let first = session_at(&mut self.sessions, &self.members.all[0]).await?;
        let mut inspection = first.inspect(&[]).await?;
        for name in names {
            inspection.tables.push(match listing.0.get(name) {
                Some(parts) => self.inspect_one(name, parts, inspection.flavour).await?,
                None => None,
            });
        }
        Ok(inspection)
    }

    async fn inspect_one(
        &mut self,
        name: &TableName,
        parts: &TableParts,
        flavour: Flavour,
    ) -> Result<Option<InspectedTable>, TargetError> {
        let mut merged: Option<InspectedTable> = None;
        for part in parts.parts() {
            let session = session_at(&mut self.sessions, self.members.of(part)).await?;
            let inspected = session.inspect(std::slice::from_ref(&part.table)).await?.tables.pop();
            let Some(mut own) = inspected.flatten() else { continue };
            if own.is_keyless {
                let why =
                    "it has no primary key, which a copy from a global instance needs; add one on all shards";
                own.obstacle = Some(why.to_owned());
            }
            if let Some(all) = &mut merged {
                (all.rows, all.obstacle) = (all.rows + own.rows, all.obstacle.take().or(own.obstacle));
                continue;
            }
            let definition = merged_create(name, &own.definition, flavour);
            let unreadable = || format!("Weft cannot read the definition of {name} at {}", part.member);
            let obstacle = own.obstacle.take().or_else(|| definition.is_none().then(unreadable));
            let obstacle = obstacle.or_else(|| parts.disagreement());
            merged = Some(InspectedTable { definition: definition.unwrap_or_default(), obstacle, ..own });
        }
        Ok(merged)
    }

    /// Reads the next chunk of a merged table, from one of its parts. The rows include every change that the global binlog
    /// had before the call. The key of each row is appended to `keys`.
    pub async fn chunk(
        &mut self,
        query: &ChunkQuery,
        mut keys: Option<&mut Vec<KeyCursor>>,
    ) -> Result<ChunkRows, CopyError> {
        if query.after.is_none()
            || self.listing.as_ref().is_none_or(|listing| !listing.0.contains_key(&query.table))
        {
            self.list().await?;
        }
        let parts = self
            .listing
            .as_ref()
            .and_then(|listing| listing.0.get(&query.table))
            .ok_or(CopyError::Dropped)?;
        let mut rest = parts.after(query.after.as_ref());
        if rest.is_empty() {
            // The remaining parts were dropped. The last one is read again, because a chunk needs a definition.
            rest.extend(parts.parts().last().map(|part| (part.clone(), None)));
        }
        let mut rest = rest.into_iter().peekable();
        while let Some((part, after)) = rest.next() {
            let own = ChunkQuery { table: part.table.clone(), after, size: query.size };
            let mut rows = self.chunk_of(&part, &own, &query.table, keys.as_deref_mut()).await?;
            let next_part = rest.peek().map(|(next, _)| next.start());
            if rows.count > 0 || next_part.is_none() {
                self.require_agreed(&rows.table).await?;
                rows.next = rows.next.map(|key| part.cursor(key)).or(next_part);
                return Ok(rows);
            }
        }
        Err(CopyError::Dropped)
    }

    /// Fails if a chunk may have other columns than the global binlog. It is called after the read, because a schema change
    /// can reach a part at any time.
    async fn require_agreed(&mut self, read: &TableVersion) -> Result<(), CopyError> {
        if self.agreed.as_ref().is_some_and(|(name, columns)| *name == read.name && *columns == read.columns)
        {
            return Ok(());
        }
        if let Some(why) = self.list().await?.0.get(&read.name).and_then(TableParts::disagreement) {
            return Err(CopyError::Waits(why));
        }
        self.agreed = Some((read.name.clone(), read.columns.clone()));
        Ok(())
    }

    async fn chunk_of(
        &mut self,
        part: &TablePart,
        query: &ChunkQuery,
        merged: &TableName,
        keys: Option<&mut Vec<KeyCursor>>,
    ) -> Result<ChunkRows, CopyError> {
        let session = session_at(&mut self.sessions, self.members.of(part)).await?;
        let mut own_keys = Vec::new();
        let read = session.chunk_named(query, Some(merged), keys.is_some().then_some(&mut own_keys)).await;
        let mut rows = match read {
            // Other parts may remain.
            Err(CopyError::Dropped) => {
                self.listing = None;
                return Err(CopyError::Interrupted(format!("{} was dropped at {}", part.table, part.member)));
            }
            read => read?,
        };
        rows.table.foreign_keys.clear();
        if let Some(keys) = keys {
            keys.extend(own_keys.into_iter().map(|key| part.cursor(key)));
        }
        Ok(rows)
    }

    /// For each member, a number that rises with every transaction that the global binlog omits.
    pub async fn omitted(&mut self) -> Result<Vec<Option<u64>>, TargetError> {
        let mut counters = Vec::new();
        for member in &self.members.all {
            let session = session_at(&mut self.sessions, member).await?;
            let inspected = session.inspect(&[TableName::new(WEFT_SCHEMA, "omit")]).await?.tables.pop();
            counters.push(inspected.flatten().and_then(|table| table.auto_increment()));
        }
        Ok(counters)
    }
}
