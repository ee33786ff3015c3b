//! Decides whether this node reaches another one directly or through a message broker. Like `[tls]`, that is read from the
//! node's own file at startup.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use weft_core::transport::link::broker::address::BrokerAddress;

use crate::config::Deployment;

/// The name and `delay_max` of the broker to each site that has one. It is cheap to clone.
#[derive(Debug, Clone, Default)]
pub struct BrokerRoutes(Arc<BTreeMap<String, (String, Duration)>>);

impl BrokerRoutes {
    /// The routes from the site `own`.
    pub fn new(file: &Deployment, own: &str) -> BrokerRoutes {
        let mut routes = BTreeMap::new();
        for broker in file.brokers_at(own) {
            for site in broker.sites.iter().filter(|site| *site != own) {
                routes.insert(site.clone(), (broker.name.clone(), broker.delay_max));
            }
        }
        BrokerRoutes(Arc::new(routes))
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The name of the broker to a site, or `None` if the site is reached directly.
    pub fn broker_to(&self, site: &str) -> Option<&str> {
        self.0.get(site).map(|(broker, _)| broker.as_str())
    }

    /// The longest round trip to a site behind a broker, or `None` if the site is reached directly.
    pub fn delay_to(&self, site: &str) -> Option<Duration> {
        self.0.get(site).map(|(_, delay_max)| *delay_max)
    }

    /// What a deadline must add for a round trip to any site. It is zero without brokers.
    pub fn delay_max(&self) -> Duration {
        self.0.values().map(|(_, delay_max)| *delay_max).max().unwrap_or_default()
    }

    /// The peer address of a node of `site` whose own address is `direct`.
    pub fn address(&self, node: &str, site: &str, direct: &impl ToString) -> String {
        let brokered = self.broker_to(site).map(|broker| BrokerAddress { broker, node });
        brokered.map_or_else(|| direct.to_string(), |address| address.to_string())
    }
}
