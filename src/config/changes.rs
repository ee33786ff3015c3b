//! Compares two configurations to find the channels, feeds and applications that the new one adds or changes. It
//! distinguishes a channel that is only tuned from one whose instances, tables or rules change.

use std::collections::{BTreeMap, BTreeSet};

use super::edit::{EditError, set_accepted};
use super::raw::retired::BATCH_WAIT_MAX;

/// Keys of a channel that affect neither which rows are replicated nor what is written.
const TUNING_KEYS: [&str; 14] = [
    "accept",
    "alert_losses",
    "batch_rows_max",
    // Deleting this key after an upgrade must not redefine the channel.
    BATCH_WAIT_MAX,
    "ddl_rows_max",
    "delay",
    "fence_timeout",
    "fuse",
    "in_flight",
    "limit",
    "migration_tables",
    "replica_lag_max",
    "shards",
    "verify",
];

/// How much of a channel changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ChangeExtent {
    Added,
    /// Its instances, tables or rules change.
    Redefined,
    /// Only its speed, guards or monitoring change.
    Tuned,
}

/// What is added or changed. Removals are not listed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Changes {
    pub channels: BTreeMap<String, ChangeExtent>,
    pub feeds: BTreeSet<String>,
    pub apps: BTreeSet<String>,
    /// See [`Deployment::changed_globals`](super::Deployment::changed_globals).
    pub instances: BTreeSet<String>,
}

impl Changes {
    /// Compares the texts of two configurations.
    pub fn between(old: &str, new: &str) -> Changes {
        let (old_channels, old_feeds) = (section(old, "channels"), section(old, "feeds"));
        let channels = section(new, "channels").into_iter().filter_map(|(name, settings)| {
            let extent = match old_channels.get(&name) {
                None => ChangeExtent::Added,
                Some(before) if *before == settings => return None,
                Some(before) if definition(before) == definition(&settings) => ChangeExtent::Tuned,
                Some(_) => ChangeExtent::Redefined,
            };
            Some((name, extent))
        });
        let feeds = section(new, "feeds").into_iter().filter(|(name, now)| old_feeds.get(name) != Some(now));
        let old_apps = section(old, "apps");
        let apps = section(new, "apps").into_iter().filter(|(name, now)| old_apps.get(name) != Some(now));
        Changes {
            apps: apps.map(|(name, _)| name).collect(),
            channels: channels.collect(),
            feeds: feeds.map(|(name, _)| name).collect(),
            instances: BTreeSet::new(),
        }
    }
}

/// The new configuration, in which a channel without an `accept` key keeps the list that it has now, unless the channel
/// is redefined. `--accept` changes the running configuration only, so the operator's file does not have the list.
///
/// # Errors
/// The text cannot be edited.
pub fn keep_accepted(old: &str, new: String) -> Result<String, EditError> {
    let channels = section(&new, "channels");
    let old_channels = section(old, "channels");
    let kept = old_channels.iter().filter_map(|(name, before)| {
        let (codes, now) = (before.get("accept")?.clone().try_into().ok()?, channels.get(name)?);
        (now.get("accept").is_none() && definition(before) == definition(now)).then(|| (name.clone(), codes))
    });
    set_accepted(new, &kept.collect())
}

fn section(text: &str, name: &str) -> toml::Table {
    match text.parse::<toml::Table>().unwrap_or_default().remove(name) {
        Some(toml::Value::Table(section)) => section,
        _ => toml::Table::new(),
    }
}

fn definition(settings: &toml::Value) -> BTreeMap<&str, &toml::Value> {
    let keys = settings.as_table().into_iter().flatten().map(|(key, value)| (key.as_str(), value));
    keys.filter(|(key, _)| !TUNING_KEYS.contains(key)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILE: &str =
        "[channels.orders] # ours\ntables = ['shop.*']\n[[channels.orders.transform]]\ntable = 't'\n";

    #[test]
    fn deleting_a_retired_key_does_not_redefine_a_channel() {
        let stored = FILE.replace("# ours", "\nbatch_wait_max = '0ms'");
        assert_eq!(Changes::between(&stored, FILE).channels["orders"], ChangeExtent::Tuned);
    }

    #[test]
    fn accepted_errors_survive_applying_the_same_file_again_but_not_a_redefinition() {
        let accepted = BTreeMap::from([("orders".to_owned(), BTreeSet::from(["cascade".to_owned()]))]);
        let running = set_accepted(FILE.to_owned(), &accepted).expect("it can be edited");
        assert!(running.contains("accept = [\"cascade\"]") && running.contains("# ours"), "{running}");
        assert_eq!(keep_accepted(&running, FILE.to_owned()).as_ref(), Ok(&running));
        for other in [FILE.replace("shop.*", "crm.*"), FILE.replace("# ours", "\naccept = []")] {
            assert_eq!(keep_accepted(&running, other.clone()), Ok(other));
        }
    }
}
