//! A client that reads the released files of any node, and applies them as a strict replica would.

use std::collections::BTreeMap;
use std::error::Error;
use std::sync::Arc;

use weft_actors::ports::archive::Archive;
use weft_core::capture::binlog::event::{EventHeader, EventType};
use weft_core::capture::binlog::format::{Checksum, Checksums, Format};
use weft_core::capture::binlog::query::Query;
use weft_core::capture::binlog::rows::RowsEvent;
use weft_core::capture::binlog::start_position::FIRST_EVENT;
use weft_core::common::catalog::TableVersion;
use weft_core::common::gtid::Gtid;
use weft_core::outputs::archive::groups::{GroupPart, GroupTracker};
use weft_core::outputs::archive::splitter::EventSplitter;

use super::shard::{ModelShard, accounts_table};

/// The bytes of each file that any node has released.
#[derive(Default)]
pub(super) struct LogReader(Vec<Vec<u8>>);

impl LogReader {
    /// # Errors
    /// A position that was read before has another meaning at this node.
    pub fn read(&mut self, archive: &dyn Archive) -> Result<(), String> {
        let listing = archive.listing();
        for (index, listed) in listing.files.iter().enumerate() {
            let mut bytes = vec![0; listed.length as usize];
            archive
                .open(listed.file.number)
                .and_then(|mut file| file.read(0, &mut bytes))
                .map_err(|error| error.to_string())?;
            let (was_closed, is_closed) = (index + 1 < self.0.len(), index + 1 < listing.files.len());
            self.0.resize(self.0.len().max(index + 1), Vec::new());
            let known = &mut self.0[index];
            if bytes.starts_with(known) && (!was_closed || bytes.len() == known.len()) {
                *known = bytes;
            } else if is_closed || !known.starts_with(&bytes) {
                return Err(format!("{} has changed after a client read it", listed.file.name()));
            }
        }
        Ok(())
    }

    /// Returns the number of files.
    ///
    /// # Errors
    /// A replica would fail, see a wrong sum, or end with other rows than the shards.
    pub fn check(&self, shards: &[Arc<ModelShard>]) -> Result<usize, String> {
        let table = accounts_table(shards[0].flavour);
        let mut replica =
            StrictReplica { table, rows: BTreeMap::new(), statements: Vec::new(), transactions: 0 };
        for (index, file) in self.0.iter().enumerate() {
            replica.apply_file(file).map_err(|error| format!("in file {}: {error}", index + 1))?;
        }
        let expected: BTreeMap<u32, i64> =
            shards.iter().flat_map(|shard| shard.contents.get().rows).collect();
        match &replica.statements[..] {
            _ if replica.rows != expected => {
                Err(format!("the replica has {:?}, and the shards {expected:?}", replica.rows))
            }
            [schema, table] if schema.starts_with("CREATE DATABASE") && table.starts_with("CREATE TABLE") => {
                Ok(self.0.len())
            }
            other => Err(format!("the log has the statements {other:?}")),
        }
    }
}

struct StrictReplica {
    table: TableVersion,
    rows: BTreeMap<u32, i64>,
    statements: Vec<String>,
    transactions: u64,
}

impl StrictReplica {
    fn apply_file(&mut self, file: &[u8]) -> Result<(), Box<dyn Error>> {
        let (mut checksums, events) = (Checksums::new(Checksum::None), &file[FIRST_EVENT as usize..]);
        let mut groups = GroupTracker::new(Format::parse(events)?);
        EventSplitter::at(FIRST_EVENT).feed(events, |position, event| {
            if u64::from(EventHeader::parse(event)?.log_pos) != position + event.len() as u64 {
                return Err(format!("the event at {position} has a wrong position").into());
            }
            let part = groups.take(event)?;
            self.apply(part, checksums.strip(&mut event.to_vec())?, groups.format())
        })
    }

    fn apply(&mut self, part: GroupPart, event: &[u8], format: &Format) -> Result<(), Box<dyn Error>> {
        if let GroupPart::First(gtid) = &part {
            self.transactions += 1;
            let number = gtid.as_ref().map(|gtid| match gtid {
                Gtid::MariaDb(gtid) => gtid.sequence,
                Gtid::MySql(gtid) => gtid.number,
            });
            if number != Some(self.transactions) {
                return Err(format!("transaction {} has the GTID {gtid:?}", self.transactions).into());
            }
        } else if EventHeader::parse(event)?.kind == EventType::Query {
            let statement = Query::parse(event, format)?.statement.into_owned();
            self.statements
                .extend(Some(statement).filter(|statement| statement != "BEGIN" && statement != "COMMIT"));
        } else if let Ok(rows) = RowsEvent::parse(event, format) {
            for images in rows.images(&self.table.columns)? {
                let images = images?;
                let [before, after] =
                    [images.before, images.after].map(|image| image.and_then(|image| account(&event[image])));
                let found = before.or(after).and_then(|(id, _)| self.rows.remove_entry(&id));
                if found != before {
                    return Err(
                        format!("the change from {before:?} to {after:?} finds the row {found:?}").into()
                    );
                }
                self.rows.extend(after);
            }
        }
        match self.rows.values().sum::<i64>() {
            sum if sum != 0 && part == GroupPart::Last => {
                Err(format!("the sum is {sum} after transaction {}", self.transactions).into())
            }
            _ => Ok(()),
        }
    }
}

fn account(image: &[u8]) -> Option<(u32, i64)> {
    let (id, balance) = image.get(1..)?.split_first_chunk()?;
    Some((u32::from_le_bytes(*id), i64::from_le_bytes(*balance.first_chunk()?)))
}
