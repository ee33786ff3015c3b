//! Resolves a channel's configured start, which is a file position or a GTID set, to an exact place in the
//! binlog, by reading the binlog.

use futures::FutureExt;
use mysql_async::Row;
use weft_actors::ports::{ServerFiles, SourceError, StreamFrom};
use weft_core::capture::binlog::locate::{LocateError, StartFinder, is_not_before, judge};
use weft_core::capture::binlog::resume::split_log_name;
use weft_core::capture::binlog::start_position::{FIRST_EVENT, StartAt, StartPosition};
use weft_core::common::flavour::Flavour;
use weft_core::common::gtid::GtidPosition;
use weft_core::common::scn::LogPosition;
use weft_core::common::stop::StopCode;

use super::checked_query::CheckedQuery;
use super::conn::Conn;
use super::connect::Endpoint;
use super::identify::{gtids, parse_gtid};
use super::reusable_session::ReusableSession;
use super::stream::{self, EventForm, ReplicaIds};

/// The server's list of binlog files, and its GTID sets.
#[derive(Clone)]
pub(super) struct Binlog {
    server_id: u32,
    /// Oldest first.
    pub files: Vec<BinlogFile>,
    executed: String,
    /// The GTIDs that are no longer in any file.
    pub purged: String,
}

#[derive(Clone)]
pub(super) struct BinlogFile {
    pub name: String,
    /// In bytes.
    pub size: u64,
}

/// See [`weft_actors::ports::SourceReader::locate`].
pub(super) async fn locate(
    session: &ReusableSession,
    ids: &ReplicaIds,
    wanted: &StartAt,
) -> Result<StartPosition, SourceError> {
    let binlog = session.run("listing the binlog files", |conn| read_binlog(conn).boxed()).await?;
    let endpoint = session.endpoint();
    let search = Search { endpoint: &endpoint, ids, binlog: &binlog };
    match wanted {
        StartAt::File { file, position } => {
            search.known(file, *position)?;
            search.scan(wanted, file).await
        }
        StartAt::Gtids(gtids) => {
            let executed = parse_gtid(&endpoint.address(), &binlog.executed)?;
            let file = search.file_of(gtids, &executed).await?;
            let found = search.scan(wanted, &file).await?;
            judge(gtids, &found, &executed).map_err(refused)?;
            Ok(found)
        }
    }
}

/// See [`weft_actors::ports::SourceReader::files`].
pub(super) async fn files(session: &ReusableSession) -> Result<ServerFiles, SourceError> {
    let binlog = session.run("listing the binlog files", |conn| read_binlog(conn).boxed()).await?;
    let end = |file: &BinlogFile| {
        Some(LogPosition { log_index: split_log_name(&file.name)?.1, log_pos: file.size })
    };
    Ok(ServerFiles { server_id: binlog.server_id, ends: binlog.files.iter().filter_map(end).collect() })
}

pub(super) async fn read_binlog(conn: &mut Conn) -> Result<Binlog, mysql_async::Error> {
    let server_id = conn.query_first("SELECT @@GLOBAL.server_id").await?.unwrap_or_default();
    let rows: Vec<Row> = conn.query("SHOW BINARY LOGS").await?;
    let file = |row: Row| Some(BinlogFile { name: row.get_opt(0)?.ok()?, size: row.get_opt(1)?.ok()? });
    let files = rows.into_iter().filter_map(file).collect();
    let purged = match conn.dialect().flavour() {
        Flavour::MariaDb => None,
        Flavour::MySql => conn.query_first("SELECT REPLACE(@@GLOBAL.gtid_purged, '\\n', '')").await?,
    };
    Ok(Binlog { server_id, files, executed: gtids(conn).await?, purged: purged.unwrap_or_default() })
}

struct Search<'a> {
    endpoint: &'a Endpoint,
    ids: &'a ReplicaIds,
    binlog: &'a Binlog,
}

impl Search<'_> {
    /// Checks that the file exists and reaches this position.
    fn known(&self, file: &str, position: u64) -> Result<(), SourceError> {
        let (Some(first), Some(last)) = (self.binlog.files.first(), self.binlog.files.last()) else {
            return Err(SourceError::Refused(super::identify::no_binlog(&self.endpoint.address())));
        };
        match self.binlog.files.iter().find(|one| one.name == file) {
            Some(one) if position > one.size => {
                Err(refused(LocateError::Beyond { place: format!("{file}:{position}"), end: one.size }))
            }
            Some(_) => Ok(()),
            None if is_older(file, &first.name) => {
                Err(purged(LocateError::Purged { first: first.name.clone(), missing: file.to_owned() }))
            }
            None => {
                let (first, last) = (first.name.clone(), last.name.clone());
                Err(refused(LocateError::NoSuchFile { file: file.to_owned(), first, last }))
            }
        }
    }

    /// Returns the newest file that is preceded only by transactions in `wanted`.
    async fn file_of(&self, wanted: &GtidPosition, executed: &GtidPosition) -> Result<String, SourceError> {
        let shared = wanted.shared_with(executed);
        if shared.is_empty() {
            return Err(refused(LocateError::Foreign));
        }
        let files = &self.binlog.files;
        // A binary search: the first `good` files qualify, and those from `bad` on do not.
        let (mut good, mut bad) = (0, files.len());
        while good < bad {
            let middle = good + (bad - good) / 2;
            let before = self.before(&files[middle].name).await?;
            if is_not_before(&shared, &before) {
                good = middle + 1;
            } else if middle == 0 {
                let (first, missing) = (files[0].name.clone(), before.beyond(&shared).to_string());
                return Err(purged(LocateError::Purged { first, missing }));
            } else {
                bad = middle;
            }
        }
        match good.checked_sub(1) {
            Some(newest) => Ok(files[newest].name.clone()),
            None => Err(SourceError::Refused(super::identify::no_binlog(&self.endpoint.address()))),
        }
    }

    /// Returns the GTIDs that precede a file, according to its first events.
    async fn before(&self, file: &str) -> Result<GtidPosition, SourceError> {
        let head = StartAt::File { file: file.to_owned(), position: FIRST_EVENT };
        let place = self.read(StartFinder::new(&head, file, GtidPosition::default()), file).await?;
        Ok(place.gtids)
    }

    async fn scan(&self, wanted: &StartAt, file: &str) -> Result<StartPosition, SourceError> {
        let purged = parse_gtid(&self.endpoint.address(), &self.binlog.purged)?;
        self.read(StartFinder::new(wanted, file, purged), file).await
    }

    async fn read(&self, mut finder: StartFinder, file: &str) -> Result<StartPosition, SourceError> {
        let from = StreamFrom::Position { file: file.to_owned(), position: FIRST_EVENT };
        let mut stream =
            stream::open(self.endpoint, self.ids.take(), from, self.binlog.server_id, EventForm::Canonical)
                .await?;
        loop {
            for event in stream.next().await?.iter() {
                if let Some(place) = finder.event(event).map_err(refused)? {
                    return Ok(place);
                }
            }
        }
    }
}

/// Whether both names belong to one binlog, and `file` is the older one.
fn is_older(file: &str, first: &str) -> bool {
    match (split_log_name(file), split_log_name(first)) {
        (Some((base, index)), Some((first_base, first_index))) => base == first_base && index < first_index,
        _ => false,
    }
}

fn refused(error: LocateError) -> SourceError {
    SourceError::Refused(StopCode::StartInvalid.because(error.to_string()))
}

fn purged(error: LocateError) -> SourceError {
    SourceError::Purged(StopCode::StartInvalid.because(error.to_string()))
}
