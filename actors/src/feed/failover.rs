//! Translates a feed position from another site into the position at which its reader
//! [continues](weft_core::outputs::feed::failover) at this one. It searches the progress reports in the heartbeats of
//! this node's history.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use weft_core::common::catalog::CatalogItem;
use weft_core::common::instance::InstanceId;
use weft_core::common::scn::Scn;
use weft_core::common::time::Micros;
use weft_core::common::transaction::Body;
use weft_core::outputs::feed::error::{FeedError, FeedErrorKind};
use weft_core::outputs::feed::failover::lookback::Lookback;
use weft_core::outputs::feed::failover::notice::{FailoverNotice, UnreceivedChanges};
use weft_core::outputs::feed::failover::report::{ProgressReport, reports_in};
use weft_core::outputs::feed::failover::route::{
    FailoverRoute, ReceivedUpTo, ScnTranslation, Untranslatable,
};
use weft_core::outputs::feed::position::FeedPosition;
use weft_core::outputs::feed::select::FeedView;

use super::frames::FeedFrames;
use super::start::header_from;
use crate::binlog::args::ReplicatorArgs;

/// Changes in transit have this long to arrive and be reported, before the reader is notified that they are
/// missing.
const ARRIVE_WITHIN: Duration = Duration::from_secs(4);
const LOOK_EVERY: Duration = Duration::from_millis(250);
/// After this many heartbeats in a row without reports, the search has passed the first report.
const BARE_HEARTBEATS_MAX: u32 = 600;
const FRAMES_PER_TURN: u32 = 256;
const COPY_AGAIN: &str = "Start again with after=copy";

/// Translates `read`, a position of another instance, into a position of this one, and returns it with the
/// notice for the reader. `routes` has one route for each set of channels that carries tables of the feed.
///
/// # Errors
/// The position cannot be translated, or not at this node.
pub async fn translate(
    args: &Arc<ReplicatorArgs>,
    view: &FeedView,
    routes: &[FailoverRoute],
    read: &FeedPosition,
) -> Result<(FeedPosition, FailoverNotice), FeedError> {
    let (asked, until) = (args.clock.now(), Instant::now() + ARRIVE_WITHIN);
    let frames = FeedFrames::new(args.clone(), view.tables.clone());
    let mut history = ReportHistory { frames, view: view.clone() };
    let (from, mut start) = (history.name(read.instance), args.tip());
    for route in routes {
        match history.translate(route.forward(read.scn)).await? {
            Ok(scn) => start = start.min(scn),
            Err(why) => return Err(history.refusal(why, &from)),
        }
    }
    history.require_start(start, &from)?;
    let unreceived = loop {
        let unreceived = history.unreceived(routes, read.scn, asked).await?;
        if unreceived.is_empty() || Instant::now() >= until {
            break unreceived;
        }
        sleep(LOOK_EVERY).await;
    };
    let mut position =
        FeedPosition { copy: read.copy.clone(), has_failed_over: true, ..history.frames.at(start) };
    position.allow_repeats();
    Ok((position, FailoverNotice { from, to: view.instance.clone(), repeats: true, unreceived }))
}

struct ReportHistory {
    frames: FeedFrames,
    view: FeedView,
}

impl ReportHistory {
    fn name(&self, instance: InstanceId) -> String {
        self.view.origin(instance).map_or_else(|| format!("instance {:08x}", instance.0), str::to_owned)
    }

    async fn translate(
        &mut self,
        mut translation: ScnTranslation,
    ) -> Result<Result<Scn, Untranslatable>, FeedError> {
        loop {
            if let Some(scn) = translation.result() {
                return Ok(Ok(scn));
            }
            let report = self.newest(Some(&translation)).await?;
            if let Err(why) = translation.take(report.as_ref()) {
                return Ok(Err(why));
            }
        }
    }

    /// The newest report that fits the translation. Without one, the newest report of this instance.
    async fn newest(
        &mut self,
        translation: Option<&ScnTranslation>,
    ) -> Result<Option<ProgressReport>, FeedError> {
        let buffered = self.frames.oldest().ok_or_else(|| self.frames.not_captured())?;
        let first = self.frames.since().unwrap_or(buffered);
        let mut lookback = Lookback::new(self.frames.args.tip(), buffered, first);
        let (mut bare_heartbeats, mut turn) = (0, 0_u32);
        while let Some((start, end)) = lookback.earlier().filter(|_| bare_heartbeats < BARE_HEARTBEATS_MAX) {
            self.frames.seek(start);
            let (mut found, mut has_reports) = (None, false);
            loop {
                turn = turn.wrapping_add(1);
                if turn.is_multiple_of(FRAMES_PER_TURN) {
                    tokio::task::yield_now().await;
                }
                let frame = match self.frames.next().await {
                    Ok(Some(frame)) if frame.header.scn.transaction() <= end => frame,
                    Ok(_) => break,
                    Err(error) if error.kind == FeedErrorKind::TooOld => return Ok(found),
                    Err(error) => return Err(error),
                };
                lookback.found_transaction();
                if !matches!(frame.header.body, Body::Heartbeat { .. }) {
                    continue;
                }
                let format = self.frames.catalog.get(frame.header.format.0 as usize);
                let reports = match format.map(|entry| &entry.what) {
                    Some(CatalogItem::Format(event)) => reports_in(&frame, event),
                    _ => None,
                };
                has_reports |= reports.is_some();
                bare_heartbeats = if has_reports { 0 } else { bare_heartbeats + 1 };
                let reports = reports.unwrap_or_default();
                let fitting = match translation {
                    Some(translation) => translation.fits(&reports),
                    None => reports.first().map(|own| (own, true)),
                };
                match fitting {
                    Some((report, true)) => found = Some(report.clone()),
                    Some((_, false)) => break,
                    None => {}
                }
            }
            if found.is_some() {
                return Ok(found);
            }
        }
        Ok(None)
    }

    /// The other instance's changes up to `read` that this instance may lack, by origin.
    async fn unreceived(
        &mut self,
        routes: &[FailoverRoute],
        read: Scn,
        asked: Micros,
    ) -> Result<Vec<UnreceivedChanges>, FeedError> {
        let own = self.newest(None).await?;
        let mut earliest: BTreeMap<String, Scn> = BTreeMap::new();
        for route in routes {
            let [relayed, all] = route.backward(self.frames.args.tip(), read);
            // What is not known to have arrived counts as missing.
            let relayed = self.translate(relayed).await?.unwrap_or(Scn::ZERO);
            let all = self.translate(all).await?.unwrap_or(Scn::ZERO);
            for missing in route.unreceived(read, ReceivedUpTo { relayed, all }, own.as_ref(), asked) {
                let after = earliest.entry(self.name(missing.origin)).or_insert(missing.after);
                *after = missing.after.min(*after);
            }
        }
        Ok(earliest.into_iter().map(|(origin, after)| UnreceivedChanges::new(origin, after, read)).collect())
    }

    fn refusal(&self, why: Untranslatable, from: &str) -> FeedError {
        let to = &self.view.instance;
        let cannot = format!("{to} cannot continue from this position of {from}");
        let error = match why {
            Untranslatable::NoReport(instance) => FeedErrorKind::TooOld.error(format!(
                "{cannot}, because its history does not show how far {} had replicated by then. The position \
                 is older than that history, or it is from a time when only one site had a feed, a channel \
                 was copying, or heartbeats were off",
                self.name(instance)
            )),
            Untranslatable::NewPrimary(instance) => FeedErrorKind::Lost.error(format!(
                "{cannot}, because {} changed its primary at about that time, and it is not known which \
                 changes were read",
                self.name(instance)
            )),
        };
        error.with_reader_advice(COPY_AGAIN)
    }

    /// The other site may have applied transactions of a former primary that this history does not have.
    fn require_start(&mut self, start: Scn, from: &str) -> Result<(), FeedError> {
        let is_buffered = self.frames.oldest().is_some_and(|oldest| start > oldest);
        let next = if is_buffered && start.log_index > 0 { header_from(&self.frames, start)? } else { None };
        match next {
            Some(next) if next.scn.epoch > start.epoch => {
                Err(self.refusal(Untranslatable::NewPrimary(self.frames.args.id), from))
            }
            _ => Ok(()),
        }
    }
}
