//! Decides which of the lines in an [outbox](super::outbox) go to the sink together, and finds the message that a sink
//! has rejected.

use std::time::Duration;

use super::outbox::{OutgoingBatch, QueueMessage, SinkProgress};

const BATCH_LINES: usize = 5_000;
const BATCH_BYTES: usize = 4 << 20;
/// Web servers accept requests of this size by default.
const POST_BYTES: usize = 512 << 10;
/// A Kafka transaction costs two round trips and some writes, so it collects lines for this long.
const GATHER_FOR: Duration = Duration::from_millis(100);
/// A source transaction that is larger, or takes longer to read, is split into several Kafka transactions.
const SPLIT_BYTES: usize = 64 << 20;
const SPLIT_AFTER: Duration = Duration::from_secs(30);

/// How the batches for one sink are formed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct BatchRules {
    /// Each batch is a Kafka transaction, so it should hold only whole source transactions.
    pub in_transactions: bool,
    /// Each batch is one HTTP request, so it must be small.
    pub is_webhook: bool,
}

/// What is waiting in the outbox.
#[derive(Debug, Clone, Copy)]
pub struct UnsentLines {
    pub lines: usize,
    pub bytes: usize,
    /// How many of the first lines belong to whole transactions.
    pub whole_lines: usize,
    /// The reader has not reached the end of the last transaction yet.
    pub is_midway: bool,
}

/// Whether to read more lines before a batch is sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReadMore {
    /// The batch is full.
    No,
    /// Take the lines that the reader already has, but do not wait for any.
    IfAvailable,
    /// Wait for more lines until the batch is this old.
    UntilAge(Duration),
}

impl BatchRules {
    /// Returns how many lines to send if no more are read, and whether to read more first.
    pub fn next_batch(self, unsent: UnsentLines) -> (usize, ReadMore) {
        let UnsentLines { lines, bytes, whole_lines, is_midway } = unsent;
        let bytes_max = if self.is_webhook { POST_BYTES } else { BATCH_BYTES };
        let is_full = lines >= BATCH_LINES || bytes >= bytes_max;
        let without_waiting = if is_full { ReadMore::No } else { ReadMore::IfAvailable };
        match whole_lines {
            _ if !self.in_transactions => (lines, without_waiting),
            0 if is_midway && bytes < SPLIT_BYTES => (lines, ReadMore::UntilAge(SPLIT_AFTER)),
            0 => (lines, without_waiting),
            _ if bytes > 0 && !is_full => (whole_lines, ReadMore::UntilAge(GATHER_FOR)),
            _ => (whole_lines, without_waiting),
        }
    }

    /// Returns how many of a batch's lines are sent separately first, to isolate a rejected message.
    ///
    /// `cut` is the number of lines before that message, if it is in the outbox. `whole` returns how many of so many
    /// first lines belong to whole transactions.
    pub fn lines_before_cut(self, lines: usize, cut: Option<usize>, whole: impl Fn(usize) -> usize) -> usize {
        match cut.filter(|before| *before < lines) {
            Some(before) if self.in_transactions => whole(before),
            Some(before) => before,
            None => lines,
        }
    }
}

/// Whether a batch must be sent at once. Any other only advances the position of an idle feed, which can wait.
pub fn is_urgent(batch: &OutgoingBatch, before: &SinkProgress) -> bool {
    let ends_copy = before.position.copy.is_some() && batch.progress.position.copy.is_none();
    !batch.messages.is_empty() || ends_copy
}

/// What to do after a sink has rejected a batch because of one of its messages.
#[derive(Debug, PartialEq, Eq)]
pub enum BatchRejection<'a> {
    /// Send the lines before this message separately, and try again.
    CutBefore(&'a QueueMessage),
    /// This message is the cause, and the feed stops at it.
    StopAt(&'a QueueMessage),
}

/// `index` is the rejected message, if the sink names it. Otherwise the batch is halved until one message is left. `cut`
/// is the id of the last [`BatchRejection::CutBefore`]. Returns None if the batch has no messages.
pub fn find_rejected<'a>(
    messages: &'a [QueueMessage],
    index: Option<usize>,
    cut: Option<&str>,
) -> Option<BatchRejection<'a>> {
    let first = messages.first()?;
    let suspect = &messages[index.unwrap_or(messages.len() / 2).min(messages.len() - 1)];
    // A transaction is not split at a cut, so a message that the sink names may never become the first.
    let was_cut = index.is_some() && cut == Some(suspect.id.as_str());
    Some(match suspect.id == first.id || was_cut {
        true => BatchRejection::StopAt(suspect),
        false => BatchRejection::CutBefore(suspect),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::common::instance::InstanceId;
    use crate::common::scn::Scn;
    use crate::outputs::feed::position::{CopyCursor, FeedPosition};

    const PLAIN: BatchRules = BatchRules { in_transactions: false, is_webhook: false };
    const WEBHOOK: BatchRules = BatchRules { is_webhook: true, ..PLAIN };
    const KAFKA: BatchRules = BatchRules { in_transactions: true, ..PLAIN };

    fn unsent(lines: usize, whole_lines: usize, bytes: usize) -> UnsentLines {
        UnsentLines { lines, bytes, whole_lines, is_midway: whole_lines < lines }
    }

    fn messages(ids: &[&str]) -> Vec<QueueMessage> {
        let message = |id: &&str| QueueMessage {
            topic: "t".into(),
            key: None,
            value: None,
            id: (*id).to_owned(),
            schemas: None,
        };
        ids.iter().map(message).collect()
    }

    #[test]
    fn a_sink_without_transactions_gets_all_lines_without_a_wait() {
        assert_eq!(PLAIN.next_batch(unsent(9, 4, POST_BYTES)), (9, ReadMore::IfAvailable));
        assert_eq!(WEBHOOK.next_batch(unsent(9, 4, POST_BYTES)), (9, ReadMore::No));
        assert_eq!(PLAIN.next_batch(unsent(9, 0, BATCH_BYTES)), (9, ReadMore::No));
        assert_eq!(PLAIN.next_batch(unsent(BATCH_LINES, 0, 1)), (BATCH_LINES, ReadMore::No));
    }

    #[test]
    fn a_kafka_transaction_collects_whole_source_transactions_for_a_short_time() {
        assert_eq!(KAFKA.next_batch(unsent(9, 4, 100)), (4, ReadMore::UntilAge(GATHER_FOR)));
        assert_eq!(KAFKA.next_batch(unsent(9, 4, BATCH_BYTES)), (4, ReadMore::No));
        assert_eq!(KAFKA.next_batch(unsent(1, 1, 0)), (1, ReadMore::IfAvailable));
    }

    #[test]
    fn a_source_transaction_is_split_only_if_it_is_huge_or_slow() {
        assert_eq!(KAFKA.next_batch(unsent(9, 0, SPLIT_BYTES - 1)), (9, ReadMore::UntilAge(SPLIT_AFTER)));
        assert_eq!(KAFKA.next_batch(unsent(9, 0, SPLIT_BYTES)), (9, ReadMore::No));
    }

    #[test]
    fn a_cut_does_not_split_a_transaction_for_kafka() {
        let whole = |lines: usize| lines / 4 * 4;
        assert_eq!(PLAIN.lines_before_cut(9, Some(6), whole), 6);
        assert_eq!(KAFKA.lines_before_cut(9, Some(6), whole), 4);
        assert_eq!(KAFKA.lines_before_cut(9, Some(9), whole), 9);
        assert_eq!(KAFKA.lines_before_cut(9, None, whole), 9);
    }

    #[test]
    fn an_empty_batch_is_urgent_only_if_it_ends_the_copy_of_existing_rows() {
        let position = FeedPosition::new(InstanceId(1), Scn::ZERO, None);
        let streaming = SinkProgress { moves: 0, position, partly: None };
        let mut copying = streaming.clone();
        copying.position.copy = Some(CopyCursor::before_all());
        let batch = |ids: &[&str]| OutgoingBatch { messages: messages(ids), progress: streaming.clone() };
        assert!(!is_urgent(&batch(&[]), &streaming));
        assert!(is_urgent(&batch(&[]), &copying));
        assert!(is_urgent(&batch(&["a"]), &streaming));
    }

    #[test]
    fn a_rejected_message_is_isolated_before_the_feed_stops_at_it() {
        use BatchRejection::{CutBefore, StopAt};
        let all = messages(&["a", "b", "c", "d"]);
        assert_eq!(find_rejected(&all, Some(3), None), Some(CutBefore(&all[3])));
        assert_eq!(find_rejected(&all, Some(3), Some("d")), Some(StopAt(&all[3])));
        assert_eq!(find_rejected(&all, Some(0), None), Some(StopAt(&all[0])));
        assert_eq!(find_rejected(&all, None, Some("c")), Some(CutBefore(&all[2])));
        assert_eq!(find_rejected(&all[2..3], None, None), Some(StopAt(&all[2])));
        assert_eq!(find_rejected(&[], Some(0), None), None);
    }
}
