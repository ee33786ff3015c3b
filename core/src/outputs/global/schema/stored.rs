//! The form in which checkpoints store the schema state: a version byte, and then JSON compressed with zstd.

use serde::{Deserialize, Serialize};

use super::merged::MergedTable;
use super::server::ServerTraits;
use super::{MemberStates, MergedSchema};
use crate::common::byte_cursor::Malformed;
use crate::common::tables::TableName;

const VERSION: u8 = 1;
const WHAT: &str = "the schema state of a global binlog";

/// All of the state, or the parts that have changed.
#[derive(Serialize, Deserialize)]
struct StoredSchema {
    is_complete: bool,
    members: Option<(ServerTraits, MemberStates)>,
    tables: Vec<MergedTable>,
    removed: Vec<TableName>,
}

impl StoredSchema {
    fn encode(&self) -> Vec<u8> {
        let json = serde_json::to_vec(self).expect("all keys of maps are strings");
        let mut bytes = vec![VERSION];
        zstd::stream::copy_encode(&json[..], &mut bytes, 1).expect("writing to memory cannot fail");
        bytes
    }
}

impl MergedSchema {
    /// The whole state, for [`MergedSchema::restore`].
    pub fn snapshot(&self) -> Vec<u8> {
        let (members, tables) =
            (Some((self.server.clone(), self.members.clone())), self.tables.values().cloned());
        StoredSchema { is_complete: true, members, tables: tables.collect(), removed: Vec::new() }.encode()
    }

    /// What has changed since the last call, for [`MergedSchema::restore`].
    pub fn take_changes(&mut self) -> Option<Vec<u8>> {
        let changed = std::mem::take(&mut self.changed_tables);
        let members = std::mem::take(&mut self.have_members_changed)
            .then(|| (self.server.clone(), self.members.clone()));
        if members.is_none() && changed.is_empty() {
            return None;
        }
        let tables = changed.iter().filter_map(|name| self.tables.get(name)).cloned().collect();
        let removed = changed.into_iter().filter(|name| !self.tables.contains_key(name)).collect();
        Some(StoredSchema { is_complete: false, members, tables, removed }.encode())
    }

    /// Takes a snapshot, or the changes that followed what was restored before.
    ///
    /// # Errors
    /// The bytes are damaged, or of a later release.
    pub fn restore(&mut self, bytes: &[u8]) -> Result<(), Malformed> {
        let (&version, packed) = bytes.split_first().ok_or(Malformed::Short { what: WHAT })?;
        if version != VERSION {
            return Err(Malformed::Invalid { what: WHAT, found: version.into() });
        }
        let json = zstd::stream::decode_all(packed).ok();
        let stored: StoredSchema = json
            .and_then(|json| serde_json::from_slice(&json).ok())
            .ok_or(Malformed::Short { what: WHAT })?;
        self.tables.retain(|name, _| !stored.is_complete && !stored.removed.contains(name));
        self.tables.extend(stored.tables.into_iter().map(|table| (table.name.clone(), table)));
        if let Some((server, members)) = stored.members {
            self.set_server(server);
            self.members = members;
        }
        self.revision += 1;
        Ok(())
    }
}
