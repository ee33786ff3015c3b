//! Builds the validated configuration of all sites, and checks its sections against each other.

mod apps;
mod brokers;
mod clashes;
mod deciders;
mod failover;
mod feeds;
mod globals;
mod homes;
mod paths;
mod places;
mod relay;
mod startup_keys;
mod transition;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use weft_core::capture::buffer::row_filter::RowFilter;
use weft_core::common::instance::InstanceId;
use weft_core::common::tables::TableFilter;
use weft_core::transport::link::message::Pull;
use weft_mysql::connect::ApplyAccount;

use super::access::{self, Account};
use super::alerts::AlertOptions;
use super::app::App;
use super::broker::SiteBroker;
use super::channel::{Channel, Direction};
use super::collector::{Collector, Tracing};
use super::error::{ConfigError, ConfigProblem, known};
use super::feed::Feed;
use super::filter_index::FilterIndex;
use super::gateway::GatewayOptions;
use super::home::HomeOptions;
use super::instance::Instance;
use super::line_numbers::line_of;
use super::node::{Node, NodeDefaults};
use super::raw::RawDeployment;
use super::security::{AdminTlsFiles, Security, SecurityFiles};
use super::sink::Sink;
use super::template::{Secret, process_environment};

/// Longest name of a cluster, site, instance, node or channel in bytes.
pub const NAME_BYTES_MAX: usize = 64;

/// The validated configuration of all sites. Every name in it refers to something that exists.
#[derive(Debug, Clone)]
pub struct Deployment {
    /// The file's path, as given on the command line.
    pub file: PathBuf,
    /// The file's text, whose URLs may contain passwords.
    written: Secret<String>,
    pub cluster: String,
    pub sites: Vec<String>,
    /// By full name.
    pub instances: BTreeMap<String, Instance>,
    pub nodes: BTreeMap<String, Node>,
    pub brokers: Vec<SiteBroker>,
    pub channels: BTreeMap<String, Channel>,
    pub homes: BTreeMap<String, HomeOptions>,
    pub feeds: BTreeMap<String, Feed>,
    sinks: BTreeMap<String, Sink>,
    /// The applications of the sync gateway.
    pub apps: BTreeMap<String, App>,
    gateway: GatewayOptions,
    /// The accounts of the HTTP API. If there are none, any caller on the node's own machine has access.
    pub accounts: Vec<Account>,
    /// `None` if the nodes send no alerts.
    pub alerts: Option<AlertOptions>,
    /// None: nothing is traced.
    pub tracing: Option<Tracing>,
    pub(super) security: Security,
    /// An index of the channels by their tables, for each instance (full name).
    sharing: BTreeMap<String, FilterIndex<String>>,
    /// For each channel: see [`Deployment::group`].
    pub(super) groups: BTreeMap<String, Arc<[String]>>,
}

impl Deployment {
    /// Reads and checks a configuration file.
    ///
    /// # Errors
    /// Whatever a person must change in the file first; see [`ConfigProblem`].
    pub fn load(file: &Path) -> Result<Deployment, ConfigError> {
        let fail = |problem| ConfigError { file: file.to_owned(), problem };
        let text = std::fs::read_to_string(file)
            .map_err(|error| fail(ConfigProblem::Unreadable { cause: error.to_string() }))?;
        Deployment::parse(file, &text).map_err(|problem| {
            let line = problem.key().and_then(|key| line_of(&text, key));
            fail(match line {
                Some(line) => ConfigProblem::AtLine { line, problem: Box::new(problem) },
                None => problem,
            })
        })
    }

    /// Checks the text of the file `file`.
    ///
    /// # Errors
    /// See [`Deployment::load`].
    pub fn parse(file: &Path, text: &str) -> Result<Deployment, ConfigProblem> {
        let deployment = Deployment::try_from((file, &RawDeployment::parse(text)?))?;
        Ok(Deployment { written: Secret::new(text.to_owned()), ..deployment })
    }

    /// Returns the file's text. It must not be shown, because its URLs may contain passwords.
    pub fn text(&self) -> &str {
        self.written.reveal()
    }

    /// The node with this id.
    ///
    /// # Errors
    /// There is none.
    pub fn node(&self, id: &str) -> Result<&Node, ConfigError> {
        self.nodes.get(id).ok_or_else(|| ConfigError {
            file: self.file.clone(),
            problem: ConfigProblem::NoSuchNode { name: id.to_owned(), known: known(self.nodes.keys()) },
        })
    }

    /// Returns the files with which nodes authenticate each other.
    ///
    /// # Errors
    /// A variable is not set.
    pub fn security_files(&self) -> Result<SecurityFiles, ConfigError> {
        self.security.files(&self.file).map_err(|problem| ConfigError { file: self.file.clone(), problem })
    }

    /// Returns the TLS files of the HTTP API, or `None` if it does not use TLS.
    ///
    /// # Errors
    /// A variable is not set.
    pub fn admin_tls_files(&self) -> Result<Option<AdminTlsFiles>, ConfigError> {
        let fail = |problem| ConfigError { file: self.file.clone(), problem };
        self.security.admin_files(&self.file).map_err(fail)
    }

    /// Adds a node that has joined the site, unless the file already lists it.
    #[must_use]
    pub fn with_node(mut self, node: &Node) -> Deployment {
        self.nodes.entry(node.id.clone()).or_insert_with(|| node.clone());
        self
    }

    pub fn nodes_of_site<'a>(&'a self, site: &'a str) -> impl Iterator<Item = &'a Node> {
        self.nodes.values().filter(move |node| node.site == site)
    }

    /// The instances of a site that something reads from or writes to.
    pub fn at_work<'a>(&'a self, site: &'a str) -> impl Iterator<Item = &'a Instance> {
        let here = self.instances.values().filter(move |instance| instance.site == site);
        here.filter(move |instance| self.is_source(&instance.name) || self.is_target(&instance.name))
    }

    pub fn directions(&self) -> impl Iterator<Item = (&Channel, &Direction)> {
        self.channels.values().flat_map(|channel| channel.directions.iter().map(move |d| (channel, d)))
    }

    /// The directions whose target is at the site: the ones that its nodes apply.
    pub fn directions_into<'a>(
        &'a self,
        site: &'a str,
    ) -> impl Iterator<Item = (&'a Channel, &'a Direction)> {
        self.directions().filter(move |(_, direction)| self.instances[&direction.to].site == site)
    }

    /// Returns whether a channel, feed or application reads from the instance (full name), its binlog is archived, or it is a
    /// member of a global instance.
    pub fn is_source(&self, instance: &str) -> bool {
        let is_archived = self.instances.get(instance).is_some_and(|instance| instance.binlog.is_some());
        is_archived || self.has_readers(instance) || self.globals_of(instance).next().is_some()
    }

    /// Whether a channel, feed or application reads from the instance (full name).
    pub fn has_readers(&self, instance: &str) -> bool {
        self.is_read_by_channel(instance)
            || self.feeds_from(instance).next().is_some()
            || self.apps_of(instance).next().is_some()
    }

    pub fn is_read_by_channel(&self, instance: &str) -> bool {
        self.directions().any(|(_, direction)| direction.from == instance)
    }

    /// Whether some channel writes to the instance (full name).
    pub fn is_target(&self, instance: &str) -> bool {
        self.directions().any(|(_, direction)| direction.to == instance)
    }

    /// The instance's separate account for writing. None: it has none, or no channel writes to the instance.
    ///
    /// # Errors
    /// A variable that is not set, or a password file that cannot be read.
    pub fn apply_account(&self, instance: &Instance) -> Result<Option<ApplyAccount>, ConfigError> {
        if self.is_target(&instance.name) { instance.apply_account() } else { Ok(None) }
    }

    /// Returns the filter of one direction: the channel's tables, without the rows that reach the same target
    /// from their origin by another route.
    pub fn row_filter(&self, channel: &Channel, direction: &Direction) -> RowFilter {
        let tables = channel.tables_at(&direction.from);
        let of_target = channel.tables_at(&direction.to);
        let both = TableFilter { globs: tables.globs.iter().chain(&of_target.globs).cloned().collect() };
        let others = self.sharing(&direction.to, &both);
        let others = others.flat_map(|other| other.directions.iter().map(move |one| (other, one)));
        let mut direct: Vec<(InstanceId, TableFilter)> = others
            .filter(|(_, other)| other.to == direction.to && other.from != direction.from)
            .map(|(other, into)| (self.instances[&into.from].id, other.tables_at(&direction.to)))
            .collect();
        let routes = self.routes(channel).unwrap_or_default();
        for origin in routes.elsewhere(&direction.from, &direction.to) {
            let rule = (self.instances[origin].id, tables.clone());
            if !direct.contains(&rule) {
                direct.push(rule);
            }
        }
        RowFilter {
            tables: channel.contents_at(&direction.from),
            target: self.instances[&direction.to].id,
            direct,
        }
    }

    /// Returns why `pull` must be refused, or `None` if it is allowed. A target that is configured with other
    /// tables than its source would skip the changes of tables that only one of them lists, and never request
    /// them again.
    pub fn objection(&self, pull: &Pull) -> Option<String> {
        let goes_there = |direction: &Direction| {
            direction.from == pull.source && self.instances[&direction.to].id == pull.filter.target
        };
        let channel = self.channels.get(&pull.channel)?;
        let direction = channel.directions.iter().find(|direction| goes_there(direction))?;
        let globs = |tables: &TableFilter| tables.globs.iter().cloned().collect::<BTreeSet<_>>();
        if globs(&channel.contents_at(&direction.from)) == globs(&pull.filter.tables) {
            return None;
        }
        Some(format!(
            "channel {} has different tables in the configurations of {} and {}; run weft apply, so that \
             both sites use the same configuration",
            pull.channel, direction.from, direction.to
        ))
    }

    /// Returns the resolved trace collector, or `None` if nothing is traced.
    ///
    /// # Errors
    /// A variable is not set, or its value does not make a valid URL or header.
    pub fn collector(&self) -> Result<Option<Collector>, ConfigError> {
        let collector = |tracing: &Tracing| tracing.collector(&self.file, &process_environment);
        let found = self.tracing.as_ref().map(collector).transpose();
        found.map_err(|problem| ConfigError { file: self.file.clone(), problem })
    }
}

impl TryFrom<(&Path, &RawDeployment)> for Deployment {
    type Error = ConfigProblem;

    fn try_from((file, raw): (&Path, &RawDeployment)) -> Result<Deployment, ConfigProblem> {
        check_name("cluster", &raw.cluster)?;
        let mut deployment = Deployment {
            file: file.to_owned(),
            written: Secret::default(),
            cluster: raw.cluster.clone(),
            sites: raw.sites.keys().cloned().collect(),
            instances: BTreeMap::new(),
            nodes: BTreeMap::new(),
            brokers: Vec::new(),
            channels: BTreeMap::new(),
            homes: BTreeMap::new(),
            feeds: BTreeMap::new(),
            sinks: BTreeMap::new(),
            apps: BTreeMap::new(),
            gateway: GatewayOptions::check(&raw.gateway)?,
            accounts: access::accounts(&raw.admin)?,
            alerts: raw.alerts.as_ref().map(AlertOptions::check).transpose()?,
            tracing: raw.tracing.as_ref().map(Tracing::check).transpose()?,
            security: Security::check(raw)?,
            sharing: BTreeMap::new(),
            groups: BTreeMap::new(),
        };
        deployment.add_brokers(raw)?;
        for (site, raw_site) in &raw.sites {
            check_name(&format!("sites.{site}"), site)?;
            for (short, raw_instance) in &raw_site.instances {
                check_name(&format!("sites.{site}.instances.{short}"), short)?;
                if raw_instance.binlog.is_some() && raw_site.nodes.is_empty() {
                    return Err(ConfigProblem::Missing { key: format!("sites.{site}.nodes") });
                }
                deployment.add_instance(Instance::check(file, site, short, raw_instance)?)?;
            }
            for (id, raw_node) in &raw_site.nodes {
                check_name(&format!("sites.{site}.nodes.{id}"), id)?;
                let defaults = NodeDefaults {
                    zone_of_site: raw_site.zone.as_deref(),
                    secured: deployment.security.is_some(),
                    guarded: !deployment.accounts.is_empty(),
                };
                deployment.add_node(Node::check(file, site, id, raw_node, defaults)?)?;
            }
        }
        for (name, raw_channel) in &raw.channels {
            check_name(&format!("channels.{name}"), name)?;
            deployment.add_channel(Channel::check(name, raw_channel)?)?;
        }
        deployment.check_globals()?;
        deployment.limit_channels_from_globals(raw)?;
        deployment.add_feeds(raw)?;
        deployment.add_apps(raw)?;
        deployment.groups = deciders::groups(&deployment);
        clashes::check_one_way_into_two_way(&deployment)?;
        relay::check(&deployment)?;
        deciders::check_groups(&mut deployment)?;
        deployment.add_homes(raw)?;
        Ok(deployment)
    }
}

/// Names appear in urls, file names, labels and lock names.
fn check_name(key: &str, name: &str) -> Result<(), ConfigProblem> {
    let fits = |b: u8| b.is_ascii_alphanumeric() || b == b'-' || b == b'_';
    if !name.is_empty() && name.len() <= NAME_BYTES_MAX && name.bytes().all(fits) {
        return Ok(());
    }
    Err(ConfigProblem::Malformed {
        key: key.to_owned(),
        cause: format!("{name:?} cannot be used as a name"),
        allowed: format!("1 to {NAME_BYTES_MAX} letters, digits, - or _"),
    })
}

impl Deployment {
    fn add_channel(&mut self, new: Channel) -> Result<(), ConfigProblem> {
        for direction in &new.directions {
            for (name, one_way) in [(&direction.from, "from"), (&direction.to, "to")] {
                let field = if new.is_two_way() { "between" } else { one_way };
                let key = format!("channels.{}.{field}", new.name);
                let Some(instance) = self.instances.get(name) else {
                    let known = known(self.instances.keys());
                    return Err(ConfigProblem::NoSuch { key, name: name.clone(), known });
                };
                if self.nodes_of_site(&instance.site).next().is_none() {
                    return Err(ConfigProblem::Missing { key: format!("sites.{}.nodes", instance.site) });
                }
            }
        }
        let mut others: Vec<&Channel> =
            new.instances().flat_map(|instance| self.sharing(instance, &new.tables_at(instance))).collect();
        others.sort_unstable_by_key(|other| &other.name);
        others.dedup_by_key(|other| &other.name);
        others.into_iter().try_for_each(|other| clashes::check_overlap(&new, other))?;
        for instance in new.instances() {
            let there = self.sharing.entry(instance.to_owned()).or_default();
            there.add(new.name.clone(), new.tables_at(instance));
        }
        self.channels.insert(new.name.clone(), new);
        Ok(())
    }

    /// Returns the channels of the instance (full name) that may have a table in common with `tables` at that
    /// instance.
    pub(super) fn sharing<'a>(
        &'a self,
        instance: &str,
        tables: &TableFilter,
    ) -> impl Iterator<Item = &'a Channel> + use<'a> {
        let found = self.sharing.get(instance).map(|there| there.candidates(tables));
        found.into_iter().flatten().map(|(name, _)| &self.channels[name])
    }
}
