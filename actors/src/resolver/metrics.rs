//! The metrics of one instance's conflict resolver: rulings, open conflicts and webhook failures.

use std::time::Duration;

use weft_core::transport::filter::resolver::{Close, Ruling};

use crate::metrics;
use crate::resolver::ports::{ConflictBacklog, ConflictWebhookError};
use crate::shared_cell::SharedCell;

const FAILURES: [ConflictWebhookError; 4] = [
    ConflictWebhookError::Timeout,
    ConflictWebhookError::Unreachable,
    ConflictWebhookError::Status,
    ConflictWebhookError::BadReply,
];

/// The resolver's metrics for one instance.
#[derive(Debug, Clone)]
pub struct ResolverMetrics {
    /// Full name of the instance.
    database: String,
    /// The backlog that was reported last.
    shown: SharedCell<ConflictBacklog>,
}

impl ResolverMetrics {
    /// `asking` lists the channels whose rule asks a webhook.
    pub fn new<'a>(database: &str, asking: impl Iterator<Item = &'a str>) -> ResolverMetrics {
        let metrics = ResolverMetrics { database: database.to_owned(), shown: SharedCell::default() };
        // Start the counters at zero, because Prometheus would not see the first increase of a new one.
        for ruling in Ruling::GIVEN {
            metrics.rulings(ruling).increment(0);
        }
        for channel in asking {
            for error in FAILURES {
                metrics.failures(channel, error).increment(0);
            }
            metrics.fallbacks(channel).increment(0);
        }
        metrics
    }

    fn rulings(&self, ruling: Ruling) -> ::metrics::Counter {
        metrics::REFEREE_RULINGS.counter(&[("database", &self.database), ("ruling", ruling.as_str())])
    }

    fn failures(&self, channel: &str, error: ConflictWebhookError) -> ::metrics::Counter {
        let labels = [("channel", channel), ("database", &self.database), ("reason", reason(error))];
        metrics::REFEREE_WEBHOOK_FAILURES.counter(&labels)
    }

    fn fallbacks(&self, channel: &str) -> ::metrics::Counter {
        metrics::REFEREE_FALLBACKS.counter(&[("channel", channel), ("database", &self.database)])
    }

    pub fn closed(&self, closes: &[Close]) {
        closes.iter().for_each(|close| self.rulings(close.ruling).increment(1));
    }

    /// Adds this time to the age of the open conflicts, while nothing polls them.
    pub fn unheard(&self, after: Duration) {
        let ConflictBacklog { open, oldest_age } = self.shown.get();
        let oldest_age = if open > 0 { oldest_age + after } else { oldest_age };
        self.backlog(ConflictBacklog { open, oldest_age });
    }

    pub fn backlog(&self, backlog: ConflictBacklog) {
        self.shown.update(|shown| *shown = backlog);
        let labels = [("database", self.database.as_str())];
        metrics::REFEREE_OPEN.gauge(&labels).set(backlog.open as f64);
        metrics::REFEREE_OLDEST_AGE.gauge(&labels).set(backlog.oldest_age.as_secs_f64());
    }

    pub fn ask_failed(&self, channel: &str, error: ConflictWebhookError) {
        self.failures(channel, error).increment(1);
    }

    pub fn fell_back(&self, channel: &str) {
        self.fallbacks(channel).increment(1);
    }
}

fn reason(error: ConflictWebhookError) -> &'static str {
    match error {
        ConflictWebhookError::Timeout => "timeout",
        ConflictWebhookError::Unreachable => "unreachable",
        ConflictWebhookError::Status => "status",
        ConflictWebhookError::BadReply => "bad-answer",
    }
}
