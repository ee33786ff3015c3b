//! This site's copy of a home map: the stored map in the site's instance, and a cache in memory from which
//! routers are answered.

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::sync::{Mutex, watch};
use weft_actors::shared_cell::SharedCell;
use weft_core::cluster::home::{HomeClaim, MapChange, SharedMap, SiteMap};
use weft_mysql::homes::HomeStore;
use weft_mysql::servers::Servers;

use crate::config::{Deployment, HomeOptions};

/// One home map at this site. The errors of its methods are sentences for the operator.
pub struct LocalMap {
    pub options: HomeOptions,
    pub site: String,
    /// The instance's full name.
    pub instance: String,
    pub store: HomeStore,
    /// What was last read from the store. It is kept only while this node serves the instance.
    pub known: watch::Sender<Option<Arc<SiteMap>>>,
    /// Allows one load at a time, so that an older result cannot replace a newer one.
    loading: Mutex<()>,
    /// Why the map has not been stored yet.
    pub not_stored: SharedCell<Option<String>>,
    /// Why the last attempt to close buckets failed.
    pub not_closed: SharedCell<Option<String>>,
    /// What each move to this site is waiting for.
    pub waits_for: SharedCell<BTreeMap<HomeClaim, String>>,
}

/// The maps that the site has, by name. `servers` has each of its instances.
pub fn open_all(
    deployment: &Deployment,
    site: &str,
    servers: &BTreeMap<String, Arc<Servers>>,
) -> BTreeMap<String, LocalMap> {
    let open = |options: &HomeOptions| {
        let instance = options.instances.get(site)?;
        let local = LocalMap {
            options: options.clone(),
            site: site.to_owned(),
            instance: instance.clone(),
            store: HomeStore::new(instance, &options.name, servers.get(instance)?),
            known: watch::Sender::new(None),
            loading: Mutex::new(()),
            not_stored: SharedCell::default(),
            not_closed: SharedCell::default(),
            waits_for: SharedCell::default(),
        };
        Some((options.name.clone(), local))
    };
    deployment.homes.values().filter_map(open).collect()
}

impl LocalMap {
    /// Reads the map from the instance. Returns `None` if it is not stored yet.
    pub async fn load(&self) -> Result<Option<Arc<SiteMap>>, String> {
        let _loading = self.loading.lock().await;
        let stored = self.store.read().await.map_err(|error| error.to_string())?.map(Arc::new);
        stored.iter().try_for_each(|map| self.require_same_rule(&map.shared))?;
        if *self.known.borrow() != stored {
            self.known.send_replace(stored.clone());
        }
        Ok(stored)
    }

    /// Reads the map from the instance, and fails if it is not stored yet.
    pub async fn reload(&self) -> Result<Arc<SiteMap>, String> {
        self.load().await?.ok_or_else(|| {
            let why = self.not_stored.get().unwrap_or_else(|| "try again in a moment".to_owned());
            format!("home map {} is not stored at {} yet: {why}", self.options.name, self.instance)
        })
    }

    /// Returns the copy in memory, or loads the map if there is none.
    pub async fn current(&self) -> Result<Arc<SiteMap>, String> {
        let known = self.known.borrow().clone();
        match known {
            Some(map) => Ok(map),
            None => self.reload().await,
        }
    }

    /// Waits until the copy in memory meets the condition.
    pub async fn until(&self, condition: impl Fn(&SiteMap) -> bool) -> Arc<SiteMap> {
        let mut changes = self.known.subscribe();
        loop {
            let known = changes.borrow_and_update().clone();
            if let Some(map) = known.filter(|map| condition(map)) {
                return map;
            }
            changes.changed().await.expect("the sender is part of this value");
        }
    }

    pub async fn change(&self, change: &MapChange) -> Result<Arc<SiteMap>, String> {
        self.store.change(change, &[]).await.map_err(|error| error.to_string())?;
        self.reload().await
    }

    /// Stores what another site knows. Nothing is written if that is nothing new.
    pub async fn merge(&self, theirs: &SharedMap) -> Result<Arc<SiteMap>, String> {
        self.require_same_rule(theirs)?;
        let known = self.current().await?;
        let mut merged = known.shared.clone();
        merged.merge(theirs);
        if merged == known.shared { Ok(known) } else { self.change(&MapChange::Merge(merged)).await }
    }

    pub fn require_same_rule(&self, stored: &SharedMap) -> Result<(), String> {
        if stored.rule == self.options.rule {
            return Ok(());
        }
        Err(format!(
            "home map {} was stored with other values of by, buckets, bounds or values than site {} has in its \
             configuration. Restore those values, or give the map a name that was never used",
            self.options.name, self.site
        ))
    }
}
