//! Scans an instance's event buffer for misrouted writes, which are writes to rows whose home is another
//! site, and records them.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::task::yield_now;
use tokio::time::{Instant, sleep};
use weft_actors::binlog::args::ReplicatorArgs;
use weft_actors::metrics;
use weft_actors::panics::catch_panic;
use weft_core::capture::buffer::frame;
use weft_core::cluster::home::{
    LateWindow, MISROUTED_ROWS_MAX, MapChange, MisroutedKind, MisroutedWrite, SiteMap, WriteJudge,
};
use weft_core::common::scn::Scn;

use crate::node::serving::homes::LocalMap;

const SCAN_EVERY: Duration = Duration::from_millis(500);
/// How often the position is stored while nothing is found. A node that takes over reads the rest again.
const STORE_EVERY: Duration = Duration::from_secs(10);
/// A scan ends after the transaction in which it has found this many writes.
const BATCH_WRITES: usize = 5_000;
/// Other work gets a turn after this many bytes.
const TURN_BYTES: usize = 128 << 10;

/// Never returns.
pub async fn keep_scanning(local: &LocalMap, capture: &ReplicatorArgs) {
    let mut scanner = WriteScanner { local, capture, checked: Scn::ZERO, stored_at: Instant::now() };
    MisroutedKind::ALL.into_iter().for_each(|kind| scanner.count(kind, 0));
    let mut last_problem = None;
    loop {
        local.until(|_| true).await;
        let has_more =
            catch_panic(scanner.round()).await.unwrap_or_else(|panicked| Err(panicked.to_string()));
        let problem = has_more.clone().err();
        if let Some(problem) = problem.as_ref().filter(|_| problem != last_problem) {
            tracing::warn!(map = local.options.name, instance = local.instance, %problem,
                "cannot check for misrouted writes; Weft will retry");
        }
        last_problem = problem;
        if has_more != Ok(true) {
            sleep(SCAN_EVERY).await;
        }
    }
}

struct WriteScanner<'a> {
    local: &'a LocalMap,
    capture: &'a ReplicatorArgs,
    /// It can be ahead of the stored position only by transactions in which nothing was found.
    checked: Scn,
    stored_at: Instant,
}

impl WriteScanner<'_> {
    /// Returns true if there is more to do at once.
    async fn round(&mut self) -> Result<bool, String> {
        let Some(newest) = self.capture.buffer.newest() else { return Ok(false) };
        // The map is read second, so that it has every opening and close that committed before these transactions.
        let map = self.local.reload().await?;
        let (found, checked) = self.scan(&map, None, self.checked.max(map.scanned), newest).await?;
        let is_due = self.stored_at.elapsed() >= STORE_EVERY || map.has_late_windows();
        if !found.is_empty() || (is_due && checked > map.scanned) {
            self.store(MapChange::Scanned(checked), &found).await?;
            self.stored_at = Instant::now();
        }
        self.checked = checked;
        let Some((window, end)) = map.next_late() else { return Ok(found.len() >= BATCH_WRITES) };
        let (late, searched) = self.scan(&map, Some(window), window.after, end.min(newest)).await?;
        self.store(MapChange::ScannedLate(window.clone(), searched), &late).await?;
        Ok(found.len().max(late.len()) >= BATCH_WRITES)
    }

    /// Judges the transactions after `after`, up to `until` at most. Returns what it found, and how far it came.
    async fn scan(
        &self,
        map: &SiteMap,
        late: Option<&LateWindow>,
        after: Scn,
        until: Scn,
    ) -> Result<(Vec<MisroutedWrite>, Scn), String> {
        if until <= after {
            return Ok((Vec::new(), after));
        }
        let (buffer, options) = (&self.capture.buffer, &self.local.options);
        let start = after.max(buffer.oldest().unwrap_or(after));
        if start > after {
            tracing::warn!(map = options.name, instance = self.local.instance, %after, until = %start,
                "these writes are no longer in the event buffer, so misrouted ones among them are not listed");
        }
        let catalog = buffer.catalog();
        let judge =
            WriteJudge { instance: self.capture.id, map, columns: &options.tables, late, catalog: &catalog };
        let mut reader = buffer.reader(start).map_err(|error| error.to_string())?;
        let mut found: VecDeque<MisroutedWrite> = VecDeque::new();
        let (mut reached, mut turn_bytes) = (start, 0);
        while let Some(bytes) = reader.next().map_err(|error| error.to_string())? {
            let transaction = frame::decode(&bytes).map_err(|error| error.to_string())?;
            let scn = transaction.header.scn.transaction();
            if scn > until {
                reached = reached.max(until);
                break;
            }
            if scn > start {
                found.extend(judge.judge(&transaction));
                found.drain(..found.len().saturating_sub(MISROUTED_ROWS_MAX));
            }
            if transaction.completes().is_some() {
                reached = reached.max(scn);
                if found.len() >= BATCH_WRITES {
                    break;
                }
            }
            turn_bytes += bytes.len();
            if turn_bytes >= TURN_BYTES {
                turn_bytes = 0;
                yield_now().await;
            }
        }
        Ok((found.into(), reached))
    }

    async fn store(&self, change: MapChange, found: &[MisroutedWrite]) -> Result<(), String> {
        let listed = self.local.store.change(&change, found).await.map_err(|error| error.to_string())?;
        listed.into_iter().for_each(|(kind, rows)| self.count(kind, rows));
        Ok(())
    }

    fn count(&self, kind: MisroutedKind, rows: u64) {
        let (database, map) = (self.local.instance.as_str(), self.local.options.name.as_str());
        metrics::HOME_MISROUTED
            .counter(&[("database", database), ("map", map), ("kind", kind.as_str())])
            .increment(rows);
    }
}
