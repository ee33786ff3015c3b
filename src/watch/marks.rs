//! Tracks which tables of one instance are marked as unverified or as different. The marks are stored in the
//! instance's table `weft.unverified`, and the serving node keeps a copy to schedule comparisons. They are
//! unrelated to the marks in `weft.mark`.

mod status;

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Mutex, Notify};
use weft_actors::ports::SourceError;
use weft_actors::shared_cell::SharedCell;
use weft_core::apply::verify::schedule::ComparisonSchedule;
use weft_core::common::tables::{TableFilter, TableName};
use weft_core::common::time::Micros;
use weft_core::common::unverified::{DoubtCause, StoredDoubt};
use weft_mysql::servers::Servers;
use weft_mysql::unverified::DoubtStore;

use crate::config::Deployment;
use crate::repair::findings;
use crate::repair::sites::ComparisonResult;

/// The table is polled, because directions and captures write to it directly, including those of a node that
/// is about to be replaced.
const READ_EVERY: Duration = Duration::from_secs(2);

pub struct InstanceMarks {
    pub instance: String,
    pub store: DoubtStore,
    /// The channels from or to the instance, by name.
    pub channels: BTreeMap<String, ChannelMarks>,
    servers: Arc<Servers>,
    /// Keeps an older result from replacing a newer one.
    reading: Mutex<()>,
}

pub struct ChannelMarks {
    pub agenda: SharedCell<ComparisonSchedule>,
    /// Notified when the agenda may have new work.
    pub changed: Notify,
    /// Tables whose known difference is gone, for continuous comparison to take over.
    pub equal_again: SharedCell<BTreeSet<TableName>>,
    /// The channel's tables, by their names at the instance.
    tables: TableFilter,
}

impl ChannelMarks {
    /// Returns whether the mark concerns this channel. A server that ignores case lists and logs names in
    /// lower case.
    fn covers(&self, mark: &StoredDoubt) -> bool {
        mark.table.as_ref().is_none_or(|table| {
            table.is_schema() || self.tables.chooses(table) || self.tables.in_lower_case().chooses(table)
        })
    }
}

impl InstanceMarks {
    pub fn new(deployment: &Deployment, instance: &str, servers: Arc<Servers>) -> InstanceMarks {
        let channels = deployment.channels.values().filter(|one| findings::instances(one).contains(instance));
        let channels = channels.map(|channel| {
            let marks = ChannelMarks {
                agenda: SharedCell::default(),
                changed: Notify::new(),
                equal_again: SharedCell::default(),
                tables: channel.tables_at(instance),
            };
            (channel.name.clone(), marks)
        });
        InstanceMarks {
            instance: instance.to_owned(),
            store: DoubtStore::new(instance, servers.clone()),
            channels: channels.collect(),
            servers,
            reading: Mutex::new(()),
        }
    }

    /// Runs while this node serves the instance. While the database is down, the marks that were read last stay.
    pub async fn keep_reading(&self) -> Infallible {
        let _clear_marks = ClearMarksOnDrop(self);
        loop {
            if self.servers.is_known()
                && let Err(error) = self.read().await
            {
                tracing::debug!(instance = self.instance, %error, "the unverified tables could not be read");
            }
            tokio::time::sleep(READ_EVERY).await;
        }
    }

    /// Reads the marks, and updates each channel's schedule. Marks of a channel or table that the
    /// configuration no longer has stay stored, and count again if it returns.
    ///
    /// # Errors
    /// The database does not respond, or rejects a statement. The same applies to the other methods.
    pub async fn read(&self) -> Result<(), SourceError> {
        let _reading = self.reading.lock().await;
        let marks = self.store.read().await?;
        for (name, channel) in &self.channels {
            let own = marks.iter().filter(|mark| mark.channel.as_ref().is_none_or(|of| of == name));
            channel.agenda.update(|agenda| agenda.update(own.filter(|mark| channel.covers(mark)).cloned()));
        }
        self.measure();
        for mark in marks.iter().filter(|mark| mark.channel.is_none()) {
            self.give_to_channels(mark).await?;
        }
        self.channels.values().for_each(|channel| channel.changed.notify_one());
        Ok(())
    }

    /// Replaces a mark of the whole instance by one for each channel, as each channel clears its own.
    async fn give_to_channels(&self, mark: &StoredDoubt) -> Result<(), SourceError> {
        let channels = self.channels.iter().filter(|(_, channel)| channel.covers(mark));
        let marks: Vec<StoredDoubt> =
            channels.map(|(name, _)| StoredDoubt { channel: Some(name.clone()), ..mark.clone() }).collect();
        self.store.store(&marks).await?;
        self.store.clear(mark).await
    }

    /// Records the result of comparing a table. Only the [resolver](super::rechecker) clears an unverified
    /// table's mark, because only it first waits for the change in question. Other results merely make it
    /// retry sooner.
    pub async fn take(
        &self,
        channel: &str,
        table: TableName,
        finding: ComparisonResult,
    ) -> Result<(), SourceError> {
        let (Some(marks), subject) = (self.channels.get(channel), Some(table.clone())) else { return Ok(()) };
        match finding {
            ComparisonResult::Different { rows, problem } => {
                let (channel, cause) = (Some(channel.to_owned()), DoubtCause::Difference);
                let (since, marked) = (Micros::ZERO, Micros::ZERO);
                let difference = StoredDoubt { channel, table: subject, cause, since, marked, rows, problem };
                self.store.store(&[difference]).await?;
                return self.read().await;
            }
            ComparisonResult::EqualRows { took } => {
                let known = marks.agenda.update(|agenda| agenda.marks_of(&subject).to_vec());
                let is_of_rows =
                    |mark: &&StoredDoubt| mark.cause == DoubtCause::Difference && mark.problem.is_none();
                if let Some(difference) = known.iter().find(is_of_rows) {
                    self.store.clear_if_older(difference, took).await?;
                    self.read().await?;
                    marks.equal_again.update(|tables| tables.insert(table));
                }
            }
            ComparisonResult::Repaired => {}
        }
        marks.agenda.update(|agenda| agenda.hurry(&subject));
        marks.changed.notify_one();
        Ok(())
    }

    /// Clears the channel's marks without a comparison: all, or those of the table that the status shows under this
    /// name. Returns how many there were.
    pub async fn dismiss(&self, channel: &str, table: Option<&str>) -> Result<usize, SourceError> {
        self.read().await?;
        let mut marks = self.store.read().await?;
        marks.retain(|mark| {
            mark.channel.as_deref() == Some(channel)
                && table.is_none_or(|table| status::table_of(mark) == table)
        });
        for mark in &marks {
            self.store.clear(mark).await?;
        }
        self.read().await?;
        Ok(marks.len())
    }
}

/// Clears the status and the metrics when this node stops serving the instance.
struct ClearMarksOnDrop<'a>(&'a InstanceMarks);

impl Drop for ClearMarksOnDrop<'_> {
    fn drop(&mut self) {
        self.0.channels.values().for_each(|channel| channel.agenda.set(ComparisonSchedule::default()));
        self.0.measure();
    }
}
