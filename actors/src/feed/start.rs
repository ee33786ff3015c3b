//! Finds the position at which a feed reader starts, and checks that a position which it presents still
//! exists in this node's history. After a database failover, the position is found again by its GTID.

use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};
use weft_core::capture::buffer::frame;
use weft_core::common::catalog::CatalogItem;
use weft_core::common::gtid::Gtid;
use weft_core::common::scn::Scn;
use weft_core::common::transaction::TransactionHeader;
use weft_core::outputs::feed::error::{FeedError, FeedErrorKind};
use weft_core::outputs::feed::position::{CopyCursor, FeedPosition, FeedStart};
use weft_core::outputs::feed::seek::{GtidSearch, SearchResult};

use super::frames::{FeedFrames, unavailable};
use crate::ports::FrameReader;

/// How long this node may take to reach a position that another node has handed out.
const BEHIND_MAX: Duration = Duration::from_secs(1);
/// How long it may take until the next heartbeat shows that a transaction will never arrive.
const SEEK_MAX: Duration = Duration::from_secs(3);
/// So many bytes of binlog before a position are searched for other GTID domains.
const DOMAINS_WITHIN_BYTES: u64 = 16 << 20;
const FRAMES_PER_TURN: u32 = 256;

/// Returns the position after which the reader starts, with the SCN that it has in this node's history.
pub(crate) async fn find(frames: &mut FeedFrames, start: FeedStart) -> Result<FeedPosition, FeedError> {
    let (mut newest, until) = (frames.args.newest.subscribe(), Instant::now() + BEHIND_MAX);
    if matches!(&start, FeedStart::After(at) if at.instance != frames.args.id) {
        let detail =
            format!("the position does not belong to {}, the source of this feed", frames.args.instance);
        return Err(FeedErrorKind::Foreign.error(detail).with_reader_advice(
            "If it is from a feed of the same tables at another site, add failover=true (--failover for \
             weft feed read). Otherwise start again with after=copy or after=now",
        ));
    }
    let wanted = if let FeedStart::After(at) = &start { at.scn } else { Scn::ZERO };
    let (oldest, tip) = loop {
        let oldest = frames.oldest();
        let tip = frames.args.tip().max(oldest.unwrap_or_default());
        match oldest {
            Some(oldest) if tip >= wanted => break (oldest, tip),
            _ if is_woken(&mut newest, until).await => {}
            None => return Err(frames.not_captured()),
            Some(_) => {
                require_running(frames, &frames.at(wanted))?;
                return Err(unavailable(format!("this node has not reached SCN {wanted} yet")));
            }
        }
    };
    let position = match start {
        FeedStart::After(at) => go_on(frames, at, oldest, &mut newest).await?,
        FeedStart::Oldest => frames.require_capturing().map(|()| frames.at(oldest))?,
        FeedStart::Now => at(frames, tip)?,
        FeedStart::Copy => FeedPosition { copy: Some(CopyCursor::before_all()), ..at(frames, tip)? },
    };
    position.copy.as_ref().map_or(Ok(()), |_| frames.require_capturing())?;
    if position.scn >= tip {
        require_running(frames, &position)?;
    }
    Ok(position)
}

/// The position after the transaction with this SCN.
pub(crate) fn at(frames: &FeedFrames, scn: Scn) -> Result<FeedPosition, FeedError> {
    let header = header_from(frames, scn)?.filter(|header| header.scn == scn);
    Ok(FeedPosition { gtid: header.and_then(|header| header.gtid), ..frames.at(scn) })
}

/// Waits briefly, and returns false once `until` has passed. It polls, because new catalog entries send no
/// notification.
async fn is_woken(newest: &mut watch::Receiver<Scn>, until: Instant) -> bool {
    let _ = timeout_at(until.min(Instant::now() + Duration::from_millis(20)), newest.changed()).await;
    Instant::now() < until
}

/// Fails if this node is not receiving new changes of the instance.
pub(super) fn require_running(frames: &FeedFrames, at: &FeedPosition) -> Result<(), FeedError> {
    let (health, instance) = (frames.args.status_cell.get(), &frames.args.instance);
    if health.is_at_gap() {
        let detail = format!(
            "changes of {instance} were lost, so the feed cannot continue after {}. Run weft status to see \
             how to restart capture",
            named(at)
        );
        return Err(FeedErrorKind::Lost.error(detail).with_reader_advice("Then start again with after=copy"));
    }
    match health.stop_reason.is_some() || health.is_interrupted() {
        true => Err(unavailable(format!(
            "this node is not receiving changes from {instance} (weft status shows why)"
        ))),
        false => Ok(()),
    }
}

fn named(at: &FeedPosition) -> String {
    at.gtid.as_ref().map_or_else(|| format!("SCN {}", at.scn), |gtid| format!("GTID {gtid} (SCN {})", at.scn))
}

async fn go_on(
    frames: &mut FeedFrames,
    at: FeedPosition,
    oldest: Scn,
    newest: &mut watch::Receiver<Scn>,
) -> Result<FeedPosition, FeedError> {
    // Within the same epoch, an older position is read from the binlog by its file and offset.
    let is_older = at.scn <= oldest;
    let Some(gtid) = at.gtid.as_ref().filter(|_| !is_older || at.scn.epoch < oldest.epoch) else {
        return Ok(at);
    };
    let next = if is_older { None } else { header_from(frames, at.scn)? };
    let found = match next {
        Some(next) if next.scn == at.scn && next.gtid == at.gtid => return Ok(at),
        Some(next) if next.scn.epoch == at.scn.epoch => SearchResult::Lost,
        _ if is_older => {
            frames.require_capturing()?;
            search(frames, (oldest, oldest), gtid, newest).await?
        }
        _ => {
            let earlier = Scn { log_pos: at.scn.log_pos.saturating_sub(DOMAINS_WITHIN_BYTES), ..at.scn };
            search(frames, (earlier.max(oldest), at.scn), gtid, newest).await?
        }
    };
    match found {
        SearchResult::Found(scn) => Ok(FeedPosition { scn, ..at }),
        SearchResult::Unordered { domain } => Err(FeedErrorKind::Lost
            .error(format!(
                "{} was read from a former primary of {}. The new primary also has transactions of GTID \
                 domain {domain} and may have committed them in another order, so it is not known which of \
                 them were read",
                named(&at),
                frames.args.instance
            ))
            .with_reader_advice("Start again with after=copy")),
        SearchResult::Lost if is_older => Err(frames.too_old(at.scn)),
        SearchResult::Lost => Err(FeedErrorKind::Lost
            .error(format!(
                "{} no longer has {}, which was already read. The database lost its last transactions, or a \
                 replica without them was promoted",
                frames.args.instance,
                named(&at)
            ))
            .with_reader_advice("Start again with after=copy")),
    }
}

/// The header of the transaction at this SCN, or else of the next one.
pub(crate) fn header_from(frames: &FeedFrames, scn: Scn) -> Result<Option<TransactionHeader>, FeedError> {
    let before = Scn { log_pos: scn.log_pos.saturating_sub(1), ..scn };
    if frames.args.buffer.oldest().is_none_or(|oldest| before < oldest) {
        return Ok(None);
    }
    next_header(frames, &mut *frames.args.buffer.reader(before).map_err(|error| frames.of_buffer(&error))?)
}

fn next_header(
    frames: &FeedFrames,
    reader: &mut dyn FrameReader,
) -> Result<Option<TransactionHeader>, FeedError> {
    let Some(bytes) = reader.next().map_err(|error| frames.of_buffer(&error))? else { return Ok(None) };
    Ok(Some(
        frame::decode(&bytes)
            .map_err(|error| {
                unavailable(format!("a transaction in the event buffer cannot be decoded: {error}"))
            })?
            .header,
    ))
}

/// Looks for the transaction after `after`. The frames from `earlier` to there only show which GTID domains were in use.
async fn search(
    frames: &mut FeedFrames,
    (earlier, after): (Scn, Scn),
    gtid: &Gtid,
    newest: &mut watch::Receiver<Scn>,
) -> Result<SearchResult, FeedError> {
    let mut reader = frames.args.buffer.reader(earlier).map_err(|error| frames.of_buffer(&error))?;
    let (mut search, mut until, mut server) = (GtidSearch::new(gtid), None, (0, None));
    for turn in 1.. {
        let Some(next) = next_header(frames, &mut *reader)? else {
            match is_woken(newest, *until.get_or_insert_with(|| Instant::now() + SEEK_MAX)).await {
                true => continue,
                false => break,
            }
        };
        if server.0 != next.scn.epoch {
            let of_epoch = frames.args.buffer.catalog().iter().rev().find_map(|entry| match entry.what {
                CatalogItem::Server { server_id, .. } if entry.began.epoch == next.scn.epoch => {
                    Some(server_id)
                }
                _ => None,
            });
            server = (next.scn.epoch, of_epoch);
        }
        if next.scn.transaction() <= after {
            search.take_earlier(&next);
        } else if let Some(result) = search.take(&next, server.1) {
            return Ok(result);
        }
        if turn % FRAMES_PER_TURN == 0 {
            tokio::task::yield_now().await;
        }
    }
    search.result().ok_or_else(|| unavailable(format!("this node has not reached GTID {gtid} yet")))
}
