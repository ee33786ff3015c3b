//! Once the sites are at rest, waits for the feeds or the archives to catch up, and shows them to their oracles.

use weft_actors::status::ChannelState;

use super::World;
use crate::sim::coverage::{Situation, saw, saw_if};
use crate::sim::oracle::{Failure, Violation, archive, feeds};
use crate::sim::ports::archive::transaction_events;
use crate::sim::services::sink::is_exactly_once;
use crate::sim::time::now_ms;
use crate::sim::topology::ModelInstanceId;

/// Several times as long as the longest pause between two attempts.
const CATCH_UP_MS: u64 = 30_000;
const LOOK_AGAIN_MS: u64 = 1_000;

impl World {
    pub(super) fn check_feeds(&mut self) -> Result<(), Failure> {
        for place in self.captured_places() {
            let instance = self.sites[place.site].instances[place.group].instance.clone();
            // The feed may have changes that the server has lost.
            if instance.server().is_set_back {
                continue;
            }
            let lacking = self.catch_up(|world| {
                let sink =
                    world.services.sinks.update(|sinks| sinks.get(&place).cloned()).unwrap_or_default();
                feeds::lacking(&sink.messages, is_exactly_once(place), &instance.server().database)
            })?;
            match lacking {
                None => saw(Situation::FeedComplete),
                Some(_) if self.has_feed_lost_history(place) => {}
                Some(what) => {
                    return Err(Failure::new(
                        Violation::FeedDiffers,
                        format!("the feed of {} lacks {what}", instance.name),
                    ));
                }
            }
        }
        Ok(())
    }

    /// Whether the feed reports a stop, and its history may have gone with a former primary.
    fn has_feed_lost_history(&self, place: ModelInstanceId) -> bool {
        let (site, statuses) = (&self.sites[place.site], self.services.feed_statuses.get());
        let status = site
            .serving(place.group)
            .and_then(|(machine, _)| statuses.get(&(machine.name.clone(), place.group)));
        let is_stopped = status.is_some_and(|status| status.get().state == ChannelState::Stopped);
        is_stopped && site.instances[place.group].instance.server().retired.is_some()
    }

    pub(super) fn check_archives(&mut self) -> Result<(), Failure> {
        for place in self.captured_places() {
            let instance = self.sites[place.site].instances[place.group].instance.clone();
            if !archive::can_follow(&instance.server()) {
                continue;
            }
            // Heartbeats go on, so an archive is only required to have what is logged by now.
            let required = transaction_events(place, &instance.server().database).len();
            let difference = self.catch_up(|world| {
                let logged = transaction_events(place, &instance.server().database);
                let mut running =
                    world.sites[place.site].machines.iter().filter(|machine| machine.awake().is_some());
                Ok(running.find_map(|machine| {
                    let what =
                        archive::difference(&machine.disk.instances[place.group].archive, &logged, required)?;
                    Some(format!("the archive of {} at {} {what}", instance.name, machine.name))
                }))
            })?;
            if let Some(what) = difference {
                return Err(Failure::new(Violation::ArchiveDiffers, what));
            }
            saw_if(self.setup.nodes > 1, Situation::ArchiveMirrored);
        }
        Ok(())
    }

    /// The instances whose capture does not wait for an operator.
    fn captured_places(&self) -> Vec<ModelInstanceId> {
        self.places()
            .filter(|place| self.setup.is_source(place.site) && !self.sites[place.site].is_halted())
            .collect()
    }

    /// Lets time pass until `problem` finds none. Returns the last problem if the time runs out.
    fn catch_up(
        &mut self,
        problem: impl Fn(&World) -> Result<Option<String>, Failure>,
    ) -> Result<Option<String>, Failure> {
        let until_ms = now_ms() + CATCH_UP_MS;
        loop {
            let found = problem(self)?;
            if found.is_none() || now_ms() >= until_ms {
                return Ok(found);
            }
            self.pass(LOOK_AGAIN_MS)?;
        }
    }
}
