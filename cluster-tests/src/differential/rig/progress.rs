//! Detects whether a large transaction is making progress at a site, being either written or read back from
//! the binlog. Other directions report lock waits meanwhile, which must not count as a stall.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Error};

use crate::nodes::Deployment;

/// A batch that keeps restarting has written all that it can within this time.
const LONG: Duration = Duration::from_secs(2);
/// Far more than heartbeats and marks make between two looks.
const MUCH_BYTES: u64 = 256 * 1024;
/// MySQL cannot list transactions while a running statement contains invalid characters.
const CANNOT_CONVERT: u16 = 3854;

/// What was seen of a site last.
#[derive(Debug, Default)]
pub(super) struct TransactionProgress {
    /// Open transactions by id: since when each is known, and how many rows it had written.
    open: HashMap<String, (Instant, u64)>,
    /// Bytes of its binlog that its node had read.
    read: Option<u64>,
}

impl TransactionProgress {
    /// Returns whether there was progress since the last call.
    pub(super) async fn is_made(&mut self, conn: &mut Conn, deployment: &Deployment, node: usize) -> bool {
        let open = "SELECT CAST(trx_id AS CHAR), trx_rows_modified FROM information_schema.innodb_trx \
                    WHERE trx_rows_modified > 0";
        let writes = match conn.query(open).await {
            Err(Error::Server(error)) if error.code == CANNOT_CONVERT => false,
            open => self.writes_on(open.expect("the server answers"), Instant::now()),
        };
        let reads = self.reads_on(bytes_read(deployment, node).await);
        writes || reads
    }

    fn writes_on(&mut self, open: Vec<(String, u64)>, now: Instant) -> bool {
        let before = std::mem::take(&mut self.open);
        let mut gets_on = false;
        for (id, rows) in open {
            let (since, had) = before.get(&id).copied().unwrap_or((now, rows));
            gets_on |= rows > had && now - since >= LONG;
            self.open.insert(id, (since, rows));
        }
        gets_on
    }

    fn reads_on(&mut self, read: Option<u64>) -> bool {
        let before = std::mem::replace(&mut self.read, read);
        before.zip(read).is_some_and(|(before, now)| now >= before + MUCH_BYTES)
    }
}

/// None: the node does not tell.
async fn bytes_read(deployment: &Deployment, node: usize) -> Option<u64> {
    let text = deployment.metrics(node).await.ok()?;
    let line = text.lines().find(|line| line.starts_with("weft_binlog_read_bytes_total"))?;
    line.rsplit(' ').next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_long_transaction_that_writes_on_makes_headway() {
        let (began, mut headway) = (Instant::now(), TransactionProgress::default());
        let mut look = |second, id: &str, rows| {
            headway.writes_on(vec![(id.to_owned(), rows)], began + Duration::from_secs(second))
        };
        assert!(!look(0, "7", 1) && !look(1, "7", 2), "it is young");
        assert!(look(2, "7", 3));
        assert!(!look(9, "7", 3), "it waits");
        assert!(!look(10, "8", 4) && !look(11, "8", 5), "it was begun again");
    }

    #[test]
    fn heartbeats_that_are_read_make_none() {
        let mut headway = TransactionProgress::default();
        assert!(!headway.reads_on(Some(5_000_000)) && !headway.reads_on(Some(5_000_400)));
        assert!(headway.reads_on(Some(7_000_000)));
    }
}
