//! The report that `weft uninstall` prints. It has the binlog positions from which native replication can
//! continue.

use weft_core::capture::mark::runs::AppliedSet;
use weft_core::capture::mark::{Mark, ScnRange};
use weft_core::common::scn::Scn;
use weft_core::common::terminal_text::Lines;

use weft_mysql::dialect::Dialect;

/// The report for one instance.
#[derive(Debug, Clone, PartialEq)]
pub struct UninstallReport {
    pub address: String,
    /// The instance's SQL dialect, in which the statements for native replication are worded.
    pub dialect: Dialect,
    /// Whether the schema `weft` exists.
    pub installed: bool,
    /// The file, position and GTIDs of the instance's own binlog, or `None` if binary logging is off.
    pub position: Option<(String, u64, String)>,
    pub inbound: Vec<Inbound>,
}

/// What one channel into the instance has applied.
#[derive(Debug, Clone, PartialEq)]
pub struct Inbound {
    pub channel: String,
    /// Full name of the instance that the channel reads from.
    pub source: String,
    pub applied: AppliedSet,
    /// The applied ranges of all shards, as stored in their marks.
    pub runs: Vec<ScnRange>,
}

impl Inbound {
    /// Merges in the mark of another shard.
    pub(super) fn add(&mut self, mark: Mark) {
        self.runs.extend(mark.runs);
        let watermark = self.applied.watermark().max(mark.watermark);
        self.applied = AppliedSet::new(watermark, self.runs.iter().copied());
    }
}

impl UninstallReport {
    pub fn lines(&self) -> Lines {
        let mut lines = Lines::default();
        match &self.position {
            Some((file, position, gtid)) => {
                let gtids = self.dialect.gtids_name();
                lines.add(format!("{}: {gtids} '{gtid}', binlog {file}:{position}", self.address));
            }
            None => lines.add(format!("{}: binary logging is off", self.address)),
        }
        if !self.installed {
            lines.add("  The schema weft does not exist, so there is nothing to remove.");
            return lines;
        }
        self.inbound.iter().for_each(|inbound| inbound.tell(&mut lines, self.dialect));
        if !self.inbound.is_empty() {
            lines.add(
                "  A native replica can start from these positions only if the source has received no \
                 changes from Weft after them. To be safe, stop the applications, wait until weft status \
                 shows no lag, and start each replica from the position in the first line that weft \
                 uninstall prints for its source.",
            );
        }
        lines.add(
            "  The native replicas of this instance keep their schema weft, which is no longer used. On \
             each of them, run: SET SESSION sql_log_bin = 0; DROP DATABASE IF EXISTS weft;",
        );
        lines
    }
}

impl Inbound {
    fn tell(&self, lines: &mut Lines, dialect: Dialect) {
        let watermark = self.applied.watermark();
        lines.add(format!(
            "  channel {} from {}: applied up to SCN {watermark}, {}",
            self.channel,
            self.source,
            place(dialect, watermark)
        ));
        if !self.applied.is_empty() {
            let newest = self.applied.newest();
            lines.add(format!(
                "    Some later changes, up to {}, are already applied. A native replica needs SET GLOBAL \
                 {} = IDEMPOTENT until it has passed that position.",
                place(dialect, newest),
                dialect.exec_mode()
            ));
        }
    }
}

/// Formats a position in the source's binlog as options of the statement that sets up replication. An SCN has
/// only the file's number. The base name is the source's setting `log_bin`.
fn place(dialect: Dialect, scn: Scn) -> String {
    // This happens after a failover of the source, and in a mark that covers nothing yet.
    if scn == scn.epoch_start() {
        return "which is not in a binlog file (use the position that weft uninstall prints for the source)"
            .to_owned();
    }
    let [file, position] = dialect.source_place();
    format!("{file} = '<log_bin>.{:06}', {position} = {}", scn.log_index, scn.log_pos)
}
