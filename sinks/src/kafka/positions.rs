//! Finds a feed's last committed progress in the single partition of the Kafka topic `weft.positions.FEED`.
//!
//! Each record has the transactional id as its key and the progress as its value. The wanted record is not
//! the last in the log, because its commit marker and any number of aborted records follow it.

use std::ops::Range;
use std::thread;
use std::time::Instant;

use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::error::{KafkaError, RDKafkaErrorCode as Code};
use rdkafka::{Message as _, Offset, TopicPartitionList};

use super::client::{Abandoned, KafkaSettings, Listener, POLL_INTERVAL};
use crate::error::SinkError;

/// How many offsets are read first. Each further attempt goes eight times as far back.
const FIRST_LOOK: i64 = 16;

/// The partition, as the search sees it.
trait PositionLog {
    /// From the oldest offset to the high watermark.
    fn offsets(&mut self) -> Result<Range<i64>, SinkError>;
    /// Returns where the oldest open transaction begins, or the high watermark if there is none.
    fn last_stable_offset(&mut self) -> Result<i64, SinkError>;
    /// The feed's last committed progress between `offset` and the last stable offset.
    fn last_from(&mut self, offset: i64) -> Result<Option<String>, SinkError>;
    /// Waits briefly, or fails if the search has taken too long.
    fn pause(&mut self) -> Result<(), SinkError>;
}

/// Returns the last committed progress. Call it only after the previous owner has been fenced.
pub(super) fn last_progress(
    settings: &KafkaSettings,
    abandoned: Abandoned,
) -> Result<Option<String>, SinkError> {
    let consumer = |config: &rdkafka::ClientConfig| {
        let made = config.create_with_context(Listener::new(&settings.broker));
        made.map_err(|error| settings.failure_of(&error, &settings.positions_topic))
    };
    // librdkafka assigns no partition without a group, though this one is never joined.
    let committed =
        consumer(settings.of_consumer("read_committed").set("group.id", &settings.transactional_id))?;
    let uncommitted = consumer(&settings.of_consumer("read_uncommitted"))?;
    let mut topic = PositionsTopic { settings, committed, uncommitted, abandoned, began: Instant::now() };
    let found = search(&mut topic);
    // Closing a consumer is slow, especially if the broker hangs. If no thread can be started, it is closed
    // on this one.
    let consumers = (topic.committed, topic.uncommitted);
    let _ = thread::Builder::new().name("kafka-close".to_owned()).spawn(move || drop(consumers));
    found
}

fn search(log: &mut impl PositionLog) -> Result<Option<String>, SinkError> {
    let offsets = log.offsets()?;
    // The old owner's last transaction may be committed while its marker is still on the way. Read now, it would be
    // missed, and its batch sent twice.
    while log.last_stable_offset()? < offsets.end {
        log.pause()?;
    }
    let (mut from, mut look) = (offsets.end, FIRST_LOOK);
    while from > offsets.start {
        from = offsets.end.saturating_sub(look).max(offsets.start);
        if let Some(progress) = log.last_from(from)? {
            return Ok(Some(progress));
        }
        look = look.saturating_mul(8);
    }
    Ok(None)
}

/// The positions topic. It has one consumer for each isolation level, because the end offset that a consumer
/// sees depends on that level.
struct PositionsTopic<'a> {
    settings: &'a KafkaSettings,
    committed: BaseConsumer<Listener>,
    uncommitted: BaseConsumer<Listener>,
    abandoned: Abandoned<'a>,
    began: Instant,
}

impl PositionsTopic<'_> {
    fn ends(&self, consumer: &BaseConsumer<Listener>) -> Result<Range<i64>, SinkError> {
        let ends = consumer.fetch_watermarks(&self.settings.positions_topic, 0, self.settings.timeout);
        ends.map(|(low, high)| low..high).map_err(|error| self.failure(&error))
    }

    fn failure(&self, error: &KafkaError) -> SinkError {
        self.settings.failure_of(error, &self.settings.positions_topic)
    }

    fn is_late(&self, since: Instant) -> bool {
        since.elapsed() > self.settings.timeout || (self.abandoned)()
    }
}

impl PositionLog for PositionsTopic<'_> {
    fn offsets(&mut self) -> Result<Range<i64>, SinkError> {
        self.ends(&self.uncommitted)
    }

    fn last_stable_offset(&mut self) -> Result<i64, SinkError> {
        Ok(self.ends(&self.committed)?.end)
    }

    fn last_from(&mut self, offset: i64) -> Result<Option<String>, SinkError> {
        let KafkaSettings { broker, positions_topic, transactional_id, timeout, .. } = self.settings;
        let mut partition = TopicPartitionList::new();
        partition
            .add_partition_offset(positions_topic, 0, Offset::Offset(offset))
            .and_then(|()| self.committed.assign(&partition))
            .map_err(|error| self.failure(&error))?;
        let (mut last, mut moved) = (None, Instant::now());
        while !self.is_late(moved) {
            match self.committed.poll(POLL_INTERVAL) {
                Some(Ok(record)) => {
                    moved = Instant::now();
                    // Another cluster may have a feed of the same name.
                    if record.key() == Some(transactional_id.as_bytes()) {
                        last =
                            record.payload().map(|progress| String::from_utf8_lossy(progress).into_owned());
                    }
                }
                Some(Err(KafkaError::PartitionEOF(_))) => return Ok(last),
                // Neither the group nor a broker that does not lead the partition is needed.
                Some(Err(KafkaError::MessageConsumption(
                    Code::GroupAuthorizationFailed
                    | Code::BrokerTransportFailure
                    | Code::Resolve
                    | Code::AllBrokersDown,
                )))
                | None => {}
                Some(Err(error)) => return Err(self.failure(&error)),
            }
        }
        Err(broker.silent(*timeout))
    }

    fn pause(&mut self) -> Result<(), SinkError> {
        if self.is_late(self.began) {
            return Err(self.settings.broker.unreachable(format!(
                "has an open transaction in the topic {}: make sure that only this feed writes to that topic",
                self.settings.positions_topic
            )));
        }
        thread::sleep(POLL_INTERVAL);
        Ok(())
    }
}

/// The mock cluster shows open and aborted transactions to everybody, so the search is tried on a model.
#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Clone, Copy, PartialEq)]
    enum Slot {
        Committed,
        /// An aborted record, a marker, or a gap that compaction left.
        Unseen,
        /// A record that is committed at the third pause.
        Open,
    }

    #[derive(Default)]
    struct ModelLog {
        oldest: usize,
        slots: Vec<Slot>,
        pauses: u32,
        offsets_read: i64,
    }

    impl PositionLog for ModelLog {
        fn offsets(&mut self) -> Result<Range<i64>, SinkError> {
            Ok(self.oldest as i64..self.slots.len() as i64)
        }

        fn last_stable_offset(&mut self) -> Result<i64, SinkError> {
            Ok(self.slots.iter().position(|slot| *slot == Slot::Open).unwrap_or(self.slots.len()) as i64)
        }

        fn last_from(&mut self, offset: i64) -> Result<Option<String>, SinkError> {
            assert!(self.offsets()?.contains(&offset), "{offset} is out of range");
            let stable = self.last_stable_offset()?;
            self.offsets_read += stable - offset;
            Ok((offset..stable)
                .rfind(|at| self.slots[*at as usize] == Slot::Committed)
                .map(|at| at.to_string()))
        }

        fn pause(&mut self) -> Result<(), SinkError> {
            self.pauses += 1;
            if self.pauses == 3 {
                self.slots
                    .iter_mut()
                    .filter(|slot| **slot == Slot::Open)
                    .for_each(|slot| *slot = Slot::Committed);
            }
            Ok(())
        }
    }

    fn log_of(runs: &[(Slot, usize)]) -> ModelLog {
        ModelLog {
            slots: runs.iter().flat_map(|(slot, count)| vec![*slot; *count]).collect(),
            ..ModelLog::default()
        }
    }

    #[test]
    fn the_last_commit_is_found_behind_any_number_of_aborted_records() {
        for aborted in 0..1_100 {
            let mut log = log_of(&[(Slot::Committed, 3), (Slot::Unseen, aborted)]);
            assert_eq!(search(&mut log), Ok(Some("2".to_owned())), "behind {aborted}");
        }
    }

    #[test]
    fn a_commit_whose_marker_is_late_is_waited_for() {
        let mut log = log_of(&[(Slot::Committed, 1), (Slot::Unseen, 1), (Slot::Open, 1)]);
        assert_eq!(search(&mut log), Ok(Some("2".to_owned())));
    }

    #[test]
    fn a_log_without_a_commit_has_no_progress() {
        assert_eq!(search(&mut log_of(&[])), Ok(None));
        assert_eq!(search(&mut log_of(&[(Slot::Unseen, 500)])), Ok(None));
        let mut cut = ModelLog { oldest: 5, ..log_of(&[(Slot::Committed, 5), (Slot::Unseen, 40)]) };
        assert_eq!(search(&mut cut), Ok(None));
    }

    #[test]
    fn of_a_long_log_only_the_end_is_read() {
        let mut log = log_of(&[(Slot::Committed, 100_000), (Slot::Unseen, 1)]);
        assert_eq!(search(&mut log), Ok(Some("99999".to_owned())));
        assert_eq!(log.offsets_read, FIRST_LOOK);
    }
}
