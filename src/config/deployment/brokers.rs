//! Checks the `[brokers.NAME]` sections against each other, and answers which sites communicate through a broker.

use super::{Deployment, check_name};
use crate::config::broker::SiteBroker;
use crate::config::error::ConfigProblem;
use crate::config::raw::RawDeployment;

impl Deployment {
    pub(super) fn add_brokers(&mut self, raw: &RawDeployment) -> Result<(), ConfigProblem> {
        for (name, raw_broker) in &raw.brokers {
            check_name(&format!("brokers.{name}"), name)?;
            if raw.token_file.is_none() {
                return Err(ConfigProblem::Unsupported {
                    key: format!("brokers.{name}"),
                    what: "a message broker without token_file, because the nodes could not keep the broker from \
                           reading and forging rows"
                        .to_owned(),
                    fix: "set token_file, and give all nodes the same file".to_owned(),
                });
            }
            let new = SiteBroker::check(name, raw_broker, raw)?;
            self.brokers.iter().try_for_each(|other| refuse_overlap(&new, other))?;
            self.brokers.push(new);
        }
        Ok(())
    }

    /// The brokers that the nodes of a site use.
    pub fn brokers_at<'a>(&'a self, site: &'a str) -> impl Iterator<Item = &'a SiteBroker> {
        self.brokers.iter().filter(move |broker| broker.sites.contains(site))
    }

    /// Returns whether two sites communicate through a broker.
    pub fn is_brokered(&self, site: &str, other: &str) -> bool {
        self.brokers.iter().any(|broker| broker.joins(site, other))
    }

    /// Returns whether no site connects directly to both of these. They may then use the same private addresses.
    pub(super) fn are_isolated(&self, site: &str, other: &str) -> bool {
        self.sites.iter().all(|from| self.is_brokered(from, site) || self.is_brokered(from, other))
    }
}

fn refuse_overlap(new: &SiteBroker, other: &SiteBroker) -> Result<(), ConfigProblem> {
    let clash = |field: &str, what: String, fix: &str| {
        Err(ConfigProblem::Clash { key: new.key(field), other: other.key(field), what, fix: fix.to_owned() })
    };
    let mut shared = new.sites.intersection(&other.sites);
    if let (Some(first), Some(second)) = (shared.next(), shared.next()) {
        let what = format!("both brokers connect the sites {first} and {second}");
        return clash("sites", what, "list each pair of sites in only one broker");
    }
    match new.shared_queue(other) {
        Some(queue) => {
            clash("prefix", format!("both would use the queue {queue}"), "give them different prefixes")
        }
        None => Ok(()),
    }
}
