//! Checks global instances against the rest of a deployment and against the running configuration, and looks them up.

use std::collections::BTreeSet;

use super::Deployment;
use crate::config::channel::Channel;
use crate::config::error::{ConfigProblem, known};
use crate::config::global::GlobalOptions;
use crate::config::instance::Instance;
use crate::config::overlap::may_share;
use crate::config::raw::RawDeployment;

impl Deployment {
    /// The options of the instance (full name), if it is a global instance.
    pub fn global(&self, instance: &str) -> Option<&GlobalOptions> {
        self.instances.get(instance)?.global.as_ref()
    }

    /// All global instances, with their options.
    pub fn globals(&self) -> impl Iterator<Item = (&Instance, &GlobalOptions)> {
        self.instances.values().filter_map(|instance| Some((instance, instance.global.as_ref()?)))
    }

    /// The global instances that have this instance (full name) as a member.
    pub fn globals_of<'a>(&'a self, member: &'a str) -> impl Iterator<Item = &'a Instance> {
        self.globals().filter(move |(_, global)| global.has_member(member)).map(|(instance, _)| instance)
    }

    /// The members of a global instance, or else the instance itself. Their servers store Weft's state of the instance.
    pub fn databases_of<'a>(&'a self, instance: &'a Instance) -> Vec<&'a Instance> {
        match &instance.global {
            Some(global) => global.members.iter().map(|member| &self.instances[member]).collect(),
            None => vec![instance],
        }
    }

    pub(super) fn check_globals(&self) -> Result<(), ConfigProblem> {
        for (instance, global) in self.globals() {
            let key = format!("{}.global.members", instance.key());
            global.members.iter().try_for_each(|member| self.check_member(&key, instance, member))?;
            self.refuse_joined_members(&key, global)?;
            self.refuse_feedback(&instance.name, global)?;
            let mut earlier = self.globals().take_while(|(other, _)| other.name != instance.name);
            if let Some((other, _)) = earlier.find(|(_, other)| other.server_id == global.server_id) {
                return Err(ConfigProblem::Clash {
                    key: format!("{}.global.server_id", instance.key()),
                    other: format!("{}.global.server_id", other.key()),
                    what: "both global instances have the same server id".to_owned(),
                    fix: "give each its own".to_owned(),
                });
            }
        }
        let Some((channel, into)) = self.directions().find(|(_, way)| self.global(&way.to).is_some()) else {
            return Ok(());
        };
        Err(ConfigProblem::Unsupported {
            key: format!("channels.{}.{}", channel.name, if channel.is_two_way() { "between" } else { "to" }),
            what: format!("writing to the global instance {}, which has no tables of its own", into.to),
            fix: format!("use {} only as the source of a one-way channel", into.to),
        })
    }

    /// Turns off what needs a database server at the source of a channel, and refuses it if the file asks for it.
    pub(super) fn limit_channels_from_globals(&mut self, raw: &RawDeployment) -> Result<(), ConfigProblem> {
        let instances = &self.instances;
        let reads_global = |channel: &&mut Channel| instances[&channel.directions[0].from].global.is_some();
        for channel in self.channels.values_mut().filter(reads_global) {
            let written = &raw.channels[&channel.name];
            let asked = [
                ("verify", channel.verify.take().is_some() && written.verify.is_some()),
                (
                    "stored_objects",
                    std::mem::take(&mut channel.stored_objects) && written.stored_objects.is_some(),
                ),
            ];
            if let Some((name, _)) = asked.into_iter().find(|(_, is_asked)| *is_asked) {
                return Err(ConfigProblem::Unsupported {
                    key: format!("channels.{}.{name}", channel.name),
                    what: format!("{name} for a channel from a global instance"),
                    fix: "remove the key".to_owned(),
                });
            }
        }
        Ok(())
    }

    /// The global instances that get more members or other tables in `new`, and the members that join them.
    pub fn changed_globals(&self, new: &Deployment) -> BTreeSet<String> {
        let mut changed = BTreeSet::new();
        for (instance, global) in new.globals() {
            let before = self.global(&instance.name);
            let joining = Vec::from_iter(
                global.members.iter().filter(|one| !before.is_some_and(|old| old.has_member(one))),
            );
            if !joining.is_empty() || before.is_some_and(|before| before.routes != global.routes) {
                changed.extend(joining.into_iter().chain([&instance.name]).cloned());
            }
        }
        changed
    }

    fn check_member(&self, key: &str, global: &Instance, member: &str) -> Result<(), ConfigProblem> {
        let Some(instance) = self.instances.get(member) else {
            let fit = self.instances.values().filter(|one| one.site == global.site && one.global.is_none());
            let known = known(fit.map(|one| &one.name));
            return Err(ConfigProblem::NoSuch { key: key.to_owned(), name: member.to_owned(), known });
        };
        let (what, fix) = if instance.global.is_some() {
            (format!("the global instance {member} as a member"), "list its members instead".to_owned())
        } else if instance.site != global.site {
            let site = &global.site;
            (
                format!("the member {member}, which is at another site than {}", global.name),
                format!(
                    "list only instances of site {site}, or replicate {member} to site {site} with a channel"
                ),
            )
        } else {
            return Ok(());
        };
        Err(ConfigProblem::Unsupported { key: key.to_owned(), what, fix })
    }

    /// Refuses two members of which one receives the other's rows, directly or through further instances. Both would
    /// log each change.
    fn refuse_joined_members(&self, key: &str, global: &GlobalOptions) -> Result<(), ConfigProblem> {
        let is_merged =
            |channel: &Channel, at: &str| may_share(&channel.tables_at(at), &global.routes.tables);
        for member in &global.members {
            let mut reached = BTreeSet::from([member.as_str()]);
            let mut open = vec![member.as_str()];
            while let Some(from) = open.pop() {
                for (channel, way) in self.directions().filter(|(_, way)| way.from == from) {
                    if from == member.as_str() && !is_merged(channel, from) || way.to == *member {
                        continue;
                    } else if global.has_member(&way.to) && is_merged(channel, &way.to) {
                        return Err(ConfigProblem::Clash {
                            key: key.to_owned(),
                            other: format!("channels.{}.tables", channel.name),
                            what: format!(
                                "the member {} receives rows of merged tables from the member {member}, so the \
                                 global binlog would contain their changes twice",
                                way.to
                            ),
                            fix: "remove one of the two members, or exclude the channel's tables from global.tables"
                                .to_owned(),
                        });
                    } else if reached.insert(way.to.as_str()) {
                        open.push(way.to.as_str());
                    }
                }
            }
        }
        Ok(())
    }

    /// Refuses a channel that writes merged tables from the log to a member. Their changes would circle for ever.
    fn refuse_feedback(&self, name: &str, global: &GlobalOptions) -> Result<(), ConfigProblem> {
        let mut into_members =
            self.directions().filter(|(_, way)| way.from == name && global.has_member(&way.to));
        let found =
            into_members.find(|(channel, way)| may_share(&channel.tables_at(&way.to), &global.routes.tables));
        let Some((channel, way)) = found else { return Ok(()) };
        Err(ConfigProblem::Unsupported {
            key: format!("channels.{}.to", channel.name),
            what: format!("writing merged tables of {name} back into its member {}", way.to),
            fix: "choose a target that is not a member".to_owned(),
        })
    }

    /// Refuses changes after which a position of a global binlog would mean something else, or changes would be lost.
    pub(super) fn check_global_transition(&self, new: &Deployment) -> Result<(), ConfigProblem> {
        let refuse = |cause: String, fix: String| Err(ConfigProblem::Transition { cause, fix });
        for (name, before) in &self.instances {
            let Some(now) = new.instances.get(name) else { continue };
            let another = || "add an instance with another name".to_owned();
            let (before, now) = match (&before.global, &now.global) {
                (None, None) => continue,
                (Some(before), Some(now)) => (before, now),
                _ => {
                    return refuse(
                        format!("{name} cannot change between a database and a global instance"),
                        another(),
                    );
                }
            };
            if before.server_id != now.server_id {
                let cause = format!(
                    "the server_id of {name} cannot change from {} to {}, because the clients' positions contain it",
                    before.server_id, now.server_id
                );
                return refuse(cause, another());
            }
            if let Some(gone) = before.members.iter().find(|member| !new.instances.contains_key(*member)) {
                return refuse(
                    format!("{gone} cannot be removed while it is a member of {name}"),
                    format!(
                        "first remove it from global.members and apply that, and then remove the instance {gone}"
                    ),
                );
            }
        }
        Ok(())
    }
}
