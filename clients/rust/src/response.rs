//! Reads the response stream of one HTTP request to one node, and splits it into transactions.
//!
//! All progress is stored in [`ResponseStream`] and none in the futures that read it. A caller that repeatedly
//! cancels them therefore loses no bytes, and still detects a silent node.

use std::io::BufRead;
use std::pin::Pin;
use std::time::Duration;

use reqwest::header::RETRY_AFTER;
use reqwest::{RequestBuilder, Response, StatusCode};
use serde::Deserialize;
use tokio::time::{Instant, sleep, timeout};

use crate::error::{Problem, StreamEnd};
use crate::failover::Failover;
use crate::transaction::{OpenTransaction, Transaction};

const PROBLEM_BYTES_MAX: usize = 64 * 1024;

enum Stage {
    Asking(Pin<Box<dyn Future<Output = Result<Response, StreamEnd>> + Send + Sync>>),
    Reading(Response),
}

pub(crate) struct ResponseStream {
    stage: Stage,
    silence: Duration,
    /// This is set only while waiting for bytes, so that the caller's own time does not count against the
    /// node.
    waiting_since: Option<Instant>,
    lines: Lines,
    open: OpenTransaction,
    positions: u64,
    /// The failover notice in the first line, if any.
    pub failover: Option<Failover>,
}

impl ResponseStream {
    /// Prepares a request that is sent after `pause`.
    pub fn new(request: RequestBuilder, pause: Duration, silence: Duration) -> Self {
        let asking = async move {
            sleep(pause).await;
            timeout(silence, ask(request)).await.map_err(|_| silent(silence))?
        };
        Self {
            stage: Stage::Asking(Box::pin(asking)),
            silence,
            waiting_since: None,
            lines: Lines::default(),
            open: OpenTransaction::default(),
            positions: 0,
            failover: None,
        }
    }

    pub fn has_begun(&self) -> bool {
        self.positions > 0
    }

    /// Returns whether the node has sent more than the first position. A node that always fails after that
    /// line must not be retried without a pause.
    pub fn has_served(&self) -> bool {
        self.positions > 1
    }

    /// Returns the next transaction. Do not call it again after an error.
    pub async fn next(&mut self) -> Result<Transaction, StreamEnd> {
        loop {
            while let Some(line) = self.lines.next() {
                if let Some(transaction) = self.open.push(line)? {
                    if self.positions == 0 {
                        self.failover = failover_in(line)?;
                    }
                    self.positions += 1;
                    return Ok(transaction);
                }
            }
            match &mut self.stage {
                Stage::Asking(asking) => self.stage = Stage::Reading(asking.await?),
                Stage::Reading(response) => {
                    let waited = self.waiting_since.get_or_insert_with(Instant::now).elapsed();
                    let chunk = timeout(self.silence.saturating_sub(waited), response.chunk()).await;
                    let chunk = chunk.map_err(|_| silent(self.silence))??;
                    self.lines.push(
                        &chunk.ok_or_else(|| StreamEnd::broken("the node closed the response stream"))?,
                    );
                    self.waiting_since = None;
                }
            }
        }
    }
}

fn failover_in(line: &[u8]) -> Result<Option<Failover>, StreamEnd> {
    #[derive(Deserialize)]
    struct FirstLine {
        failover: Option<Failover>,
    }
    let first = serde_json::from_slice::<FirstLine>(line);
    first
        .map(|first| first.failover)
        .map_err(|_| StreamEnd::broken("the node sent an invalid failover notice"))
}

fn silent(silence: Duration) -> StreamEnd {
    StreamEnd::broken(format!("the node sent nothing for {silence:?}"))
}

async fn ask(request: RequestBuilder) -> Result<Response, StreamEnd> {
    let mut response = request.send().await?;
    if response.status() == StatusCode::OK {
        return Ok(response);
    }
    let seconds = response.headers().get(RETRY_AFTER).and_then(|value| value.to_str().ok()?.parse().ok());
    let mut body = Vec::new();
    while body.len() < PROBLEM_BYTES_MAX
        && let Some(chunk) = response.chunk().await?
    {
        body.extend_from_slice(&chunk);
    }
    // A proxy in front of the node has its own error pages.
    let problem: Problem = serde_json::from_slice(&body).unwrap_or_default();
    Err(problem.ending(response.status().as_u16(), Duration::from_secs(seconds.unwrap_or(0))))
}

/// Splits bytes into lines. It scans each byte only once, however many chunks a line spans.
#[derive(Default)]
struct Lines {
    bytes: Vec<u8>,
    given: usize,
    searched: usize,
}

impl Lines {
    fn push(&mut self, chunk: &[u8]) {
        self.bytes.drain(..self.given);
        self.searched -= self.given;
        self.given = 0;
        self.bytes.extend_from_slice(chunk);
    }

    fn next(&mut self) -> Option<&[u8]> {
        // This is how to reach the standard library's `memchr`.
        self.searched += (&self.bytes[self.searched..]).skip_until(b'\n').expect("memory can be read");
        let line = self.bytes[self.given..self.searched].strip_suffix(b"\n")?;
        self.given = self.searched;
        Some(line)
    }
}
