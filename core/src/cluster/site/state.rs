//! The Raft state machine of a site: the state that its nodes share, and the commands that change it.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use super::audit::{Audit, Record};
use super::config_version::ConfigVersion;
use super::feed::{FeedChange, FeedState};
use super::member::BootstrapId;
use crate::cluster::site::config_version::Configured;
use crate::common::instance::DirectionName;

/// What the nodes of a site agreed on. Every node applies the same commands in the same order.
///
/// An instance that is not in the configuration any more keeps its entry, which then means nothing.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SiteState {
    /// The assignments, by the instance's full name (`site.instance`).
    pub instances: BTreeMap<String, Assignment>,
    /// Nodes that hand over their instances and get no new ones, as long as other nodes are alive.
    pub draining: BTreeSet<String>,
    /// Directions that an operator stopped.
    pub paused: BTreeSet<DirectionName>,
    /// The newest epoch of any assignment, or 0 if there has been none.
    pub epoch: u64,
    /// The configuration that the site runs, or `None` until one is stored.
    pub config: Option<Configured>,
    /// Nodes of any site that were removed from the configuration. They stay removed until a configuration
    /// lists them again. Those of this site leave its group as soon as they can.
    #[serde(default)]
    pub removed: BTreeSet<String>,
    /// This is `None` until the group's first leader has stored it.
    #[serde(default)]
    pub founding: Option<BootstrapId>,
    /// Nodes that an operator has drained. They serve nothing while other nodes can, even after a restart.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub set_aside: BTreeSet<String>,
    /// The audit log.
    #[serde(default, skip_serializing_if = "Audit::is_empty")]
    pub audit: Audit,
    /// The feeds by name. A feed that is removed from the configuration keeps its entry, and resumes there if
    /// it is added again.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub feeds: BTreeMap<String, FeedState>,
}

/// Digest of a configuration file.
pub fn file_digest(text: &str) -> u64 {
    xxh3_64(text.as_bytes())
}

/// Returns whether a starting node runs its own file instead of the site's stored configuration. It does if
/// none is stored. A site's only node also adopts a file that has changed since it last adopted one, because
/// editing the only file and restarting the only node is clearly intended.
pub fn takes_file(agreed: Option<&Configured>, file: &str, alone: bool) -> bool {
    agreed.is_none_or(|agreed| alone && agreed.file != file_digest(file))
}

/// The node that serves an instance.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Assignment {
    pub node: String,
    /// Increases with every assignment at the site, from 1. If two nodes claim an instance, the greater epoch
    /// wins.
    pub epoch: u64,
}

/// A change of the state. Each command is idempotent, so a proposer that missed the reply may repeat it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum SiteCommand {
    /// `node` serves the instance from now on.
    Assign {
        instance: String,
        node: String,
        /// The epoch of the assignment that this one replaces, or 0 for none. A command that was planned on
        /// an older state is refused.
        over: u64,
    },
    /// Stops a direction until it is resumed, across restarts.
    Pause(DirectionName),
    Resume(DirectionName),
    /// The node is about to stop, and should serve nothing while other nodes can.
    Drain {
        node: String,
    },
    Undrain {
        node: String,
    },
    /// An operator wants the node to serve nothing while other nodes can.
    SetAside {
        node: String,
    },
    TakeBack {
        node: String,
    },
    /// Adds to the audit log.
    Note(Record),
    /// Changes the feed with this name.
    Feed(String, FeedChange),
    /// Stores the id of the group's bootstrap. Only the first such command has an effect.
    Found(BootstrapId),
    /// The site runs this configuration from now on.
    Configure {
        text: String,
        /// The digest of the file, if a node adopted its own file.
        file: Option<u64>,
        /// With `None`, the version of the replaced configuration is kept.
        #[serde(default)]
        edition: Option<ConfigVersion>,
        /// The complete new set of removed nodes, including those that were removed before.
        removed: BTreeSet<String>,
        /// Revision that this one replaces, 0 for none.
        over: u64,
    },
}

/// The result of a command.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum CommandVerdict {
    Changed,
    /// The state already had the requested value.
    Unchanged,
    Refused(CommandRefusal),
}

/// Why a command was not carried out.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum CommandRefusal {
    /// The proposer should read the state and decide again.
    #[error(
        "{instance} was reassigned in the meantime (its epoch is {epoch}, not {over}); check `weft \
         status`, and repeat the command if you still need it"
    )]
    Superseded { instance: String, epoch: u64, over: u64 },
    #[error(
        "somebody else changed the configuration in the meantime (its revision is {revision}, not {over}); \
         review the differences again"
    )]
    Reconfigured { revision: u64, over: u64 },
}

impl SiteState {
    /// Carries out a command. A refused one changes nothing.
    pub fn apply(&mut self, command: SiteCommand) -> CommandVerdict {
        let changed = match command {
            SiteCommand::Assign { instance, node, over } => return self.assign(instance, node, over),
            SiteCommand::Configure { text, file, edition, removed, over } => {
                return self.configure((text, file, edition), removed, over);
            }
            SiteCommand::Pause(direction) => self.paused.insert(direction),
            SiteCommand::Resume(direction) => self.paused.remove(&direction),
            SiteCommand::Drain { node } => self.draining.insert(node),
            SiteCommand::Undrain { node } => self.draining.remove(&node),
            SiteCommand::SetAside { node } => self.set_aside.insert(node),
            SiteCommand::TakeBack { node } => self.set_aside.remove(&node),
            SiteCommand::Note(record) => self.audit.note(record),
            SiteCommand::Feed(name, change) => {
                let before = self.feeds.get(&name).cloned().unwrap_or_default();
                let after = before.clone().changed(change, |instance| self.epoch_of(instance));
                let is_changed = after != before;
                self.feeds.extend(is_changed.then_some((name, after)));
                is_changed
            }
            SiteCommand::Found(founding) => {
                let is_first = self.founding.is_none();
                self.founding.get_or_insert(founding);
                is_first
            }
        };
        if changed { CommandVerdict::Changed } else { CommandVerdict::Unchanged }
    }

    /// Returns the epoch of the instance's assignment, or 0 if it has none.
    pub fn epoch_of(&self, instance: &str) -> u64 {
        self.instances.get(instance).map_or(0, |assignment| assignment.epoch)
    }

    /// The instances that the node serves.
    pub fn served_by(&self, node: &str) -> impl Iterator<Item = (&str, &Assignment)> {
        let all = self.instances.iter().map(|(instance, assignment)| (instance.as_str(), assignment));
        all.filter(move |(_, assignment)| assignment.node == node)
    }

    /// Whether the node is to give away what it serves: it is about to stop, was set aside, or was removed.
    pub fn leaves(&self, node: &str) -> bool {
        self.draining.contains(node) || self.leaves_gradually(node)
    }

    /// Returns whether the node is leaving but keeps running, so that it can serve until another node has
    /// caught up.
    pub fn leaves_gradually(&self, node: &str) -> bool {
        let runs_on = self.removed.contains(node) || self.set_aside.contains(node);
        runs_on && !self.draining.contains(node)
    }

    fn configure(
        &mut self,
        (text, file, edition): (String, Option<u64>, Option<ConfigVersion>),
        removed: BTreeSet<String>,
        over: u64,
    ) -> CommandVerdict {
        let present = self.config.as_ref();
        let file = file.or(present.map(|present| present.file)).unwrap_or_default();
        let edition = edition.or(present.and_then(|present| present.edition.clone()));
        let is_same =
            |present: &Configured| (&present.text, present.file, &present.edition) == (&text, file, &edition);
        if present.is_some_and(is_same) && self.removed == removed {
            return CommandVerdict::Unchanged;
        }
        let revision = present.map_or(0, |present| present.revision);
        if revision != over {
            return CommandVerdict::Refused(CommandRefusal::Reconfigured { revision, over });
        }
        self.config = Some(Configured { text, revision: revision + 1, file, edition });
        self.draining.retain(|node| !removed.contains(node));
        self.set_aside.retain(|node| !removed.contains(node));
        self.removed = removed;
        CommandVerdict::Changed
    }

    fn assign(&mut self, instance: String, node: String, over: u64) -> CommandVerdict {
        if self.instances.get(&instance).is_some_and(|present| present.node == node) {
            return CommandVerdict::Unchanged;
        }
        let epoch = self.epoch_of(&instance);
        if epoch != over {
            return CommandVerdict::Refused(CommandRefusal::Superseded { instance, epoch, over });
        }
        self.epoch += 1;
        self.instances.insert(instance, Assignment { node, epoch: self.epoch });
        CommandVerdict::Changed
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn assign(instance: &str, node: &str, over: u64) -> SiteCommand {
        SiteCommand::Assign { instance: instance.into(), node: node.into(), over }
    }

    fn configure(text: &str, removed: &[&str], over: u64) -> SiteCommand {
        let removed = removed.iter().map(|node| (*node).to_owned()).collect();
        configure_all(text.into(), removed, over)
    }

    fn configure_all(text: String, removed: BTreeSet<String>, over: u64) -> SiteCommand {
        SiteCommand::Configure { text, file: None, edition: None, removed, over }
    }

    fn orders() -> DirectionName {
        DirectionName { channel: "orders".into(), from: "sh.main".into(), to: "bj.main".into() }
    }

    #[test]
    fn an_assignment_planned_on_an_older_state_is_refused() {
        let mut state = SiteState::default();
        assert_eq!(state.apply(assign("sh.main", "sh-1", 0)), CommandVerdict::Changed);
        assert_eq!(state.apply(assign("sh.main", "sh-2", 1)), CommandVerdict::Changed);
        let before = state.clone();
        let CommandVerdict::Refused(refusal) = state.apply(assign("sh.main", "sh-3", 1)) else {
            panic!("sh-2 serves it since epoch 2")
        };
        assert!(refusal.to_string().contains("its epoch is 2, not 1"), "{refusal}");
        assert_eq!(state, before);
    }

    #[test]
    fn a_direction_stays_paused_until_it_is_resumed_whatever_is_repeated() {
        let mut state = SiteState::default();
        assert_eq!(state.apply(SiteCommand::Pause(orders())), CommandVerdict::Changed);
        assert_eq!(state.apply(SiteCommand::Pause(orders())), CommandVerdict::Unchanged);
        assert_eq!(state.apply(SiteCommand::Resume(orders())), CommandVerdict::Changed);
        assert_eq!(state.apply(SiteCommand::Resume(orders())), CommandVerdict::Unchanged);
        assert_eq!(state, SiteState::default());
    }

    #[test]
    fn a_state_from_before_there_was_an_audit_log_is_read() {
        let old = r#"{"instances":{},"draining":["sh-1"],"paused":[],"epoch":3,"config":null}"#;
        let state: SiteState = serde_json::from_str(old).expect("it was written so");
        assert!(state.draining.contains("sh-1") && state.audit.is_empty());
        let text = serde_json::to_string(&state).expect("plain data");
        assert!(!text.contains("audit"), "a node of the release before reads it: {text}");
    }

    #[test]
    fn a_configuration_is_replaced_only_by_who_has_seen_it() {
        let configure = |text: &str, over| configure(text, &[], over);
        let mut state = SiteState::default();
        assert_eq!(state.apply(configure("a", 0)), CommandVerdict::Changed);
        assert_eq!(state.apply(configure("a", 0)), CommandVerdict::Unchanged, "it was repeated");
        assert_eq!(state.apply(configure("b", 1)), CommandVerdict::Changed);
        let refused = CommandRefusal::Reconfigured { revision: 2, over: 1 };
        assert_eq!(state.apply(configure("c", 1)), CommandVerdict::Refused(refused));
        assert_eq!(state.config.map(|config| (config.text, config.revision)), Some(("b".to_owned(), 2)));
    }

    #[test]
    fn a_node_alone_takes_a_changed_file_and_others_what_was_agreed() {
        let agreed = Configured { text: "b".into(), revision: 2, file: file_digest("a"), edition: None };
        assert!(takes_file(None, "a", false));
        assert!(!takes_file(Some(&agreed), "a", true), "b was applied since");
        assert!(takes_file(Some(&agreed), "c", true));
        assert!(!takes_file(Some(&agreed), "c", false));
    }

    #[test]
    fn a_node_that_is_removed_leaves_for_good_until_it_is_named_again() {
        let mut state = SiteState::default();
        state.apply(SiteCommand::Drain { node: "sh-1".into() });
        assert_eq!(state.apply(configure("a", &["sh-1"], 0)), CommandVerdict::Changed);
        assert!(state.leaves("sh-1") && state.draining.is_empty(), "{state:?}");
        assert_eq!(state.apply(configure("a", &["sh-1"], 0)), CommandVerdict::Unchanged, "it was repeated");
        assert_eq!(state.apply(configure("b", &[], 1)), CommandVerdict::Changed);
        assert!(!state.leaves("sh-1"));
    }

    fn any_command() -> impl Strategy<Value = SiteCommand> {
        let name = || prop::sample::select(vec!["a", "b", "c"]).prop_map(str::to_owned);
        prop_oneof![
            4 => (name(), name(), 0..12_u64)
                .prop_map(|(instance, node, over)| SiteCommand::Assign { instance, node, over }),
            1 => Just(SiteCommand::Pause(orders())),
            1 => Just(SiteCommand::Resume(orders())),
            1 => name().prop_map(|node| SiteCommand::Drain { node }),
            1 => name().prop_map(|node| SiteCommand::Undrain { node }),
            1 => name().prop_map(|node| SiteCommand::SetAside { node }),
            1 => name().prop_map(|node| SiteCommand::TakeBack { node }),
            1 => (0..4_u64, prop::option::of(name())).prop_map(|(id, outcome)| {
                let [who, node, action, subject, detail] = [const { String::new() }; 5];
                SiteCommand::Note(Record { id, time_ms: 0, who, node, action, subject, detail, outcome, effect: None })
            }),
            1 => (0..3_u64).prop_map(|founding| SiteCommand::Found(BootstrapId(founding))),
            1 => (name(), prop::collection::btree_set(name(), 0..2), 0..4_u64)
                .prop_map(|(text, removed, over)| configure_all(text, removed, over)),
        ]
    }

    proptest! {
        #[test]
        fn epochs_only_rise_and_a_repeated_command_changes_nothing(
            commands in prop::collection::vec(any_command(), 0..40),
        ) {
            let mut state = SiteState::default();
            for command in commands {
                let before = state.clone();
                let verdict = state.apply(command.clone());
                prop_assert_eq!(verdict == CommandVerdict::Changed, state != before);
                for (instance, assignment) in &state.instances {
                    let epoch = before.epoch_of(instance);
                    let same = before.instances.get(instance) == Some(assignment);
                    prop_assert!(same || assignment.epoch > before.epoch.max(epoch));
                }
                let after = state.clone();
                prop_assert_ne!(state.apply(command), CommandVerdict::Changed);
                prop_assert_eq!(&state, &after);
            }
        }
    }
}
