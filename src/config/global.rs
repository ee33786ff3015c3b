//! Validates `[sites.SITE.instances.NAME.global]`, which makes an instance the merged binlog of other instances.

use std::time::Duration;

use weft_core::common::tables::TableName;
use weft_core::outputs::global::route::{GlobalRoute, GlobalRoutes};

use super::channel::tables;
use super::error::{ConfigProblem, known};
use super::raw::RawInstance;
use super::raw::global::{RawGlobal, RawRoute};
use super::units::{Count, Span, within};

/// Every barrier round waits for all members.
const MEMBERS_MAX: usize = 256;
/// The longest name of a schema or table that servers accept, in characters.
const IDENTIFIER_MAX: usize = 64;

/// The validated section.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GlobalOptions {
    /// Full names of instances of the same site, in the file's order. There is at least one.
    pub members: Vec<String>,
    pub routes: GlobalRoutes,
    /// The server id in the log's events, and MariaDB's GTID domain.
    pub server_id: u32,
    pub barrier_interval: Duration,
}

impl GlobalOptions {
    /// `instance_key` is the key of the instance's section. Returns `None` for an ordinary instance.
    pub(super) fn check(
        instance_key: &str,
        raw: &RawInstance,
    ) -> Result<Option<GlobalOptions>, ConfigProblem> {
        let Some(global) = &raw.global else { return Ok(None) };
        refuse_keys_of_servers(instance_key, raw)?;
        if raw.binlog.is_none() {
            return Err(ConfigProblem::Missing { key: format!("{instance_key}.binlog") });
        }
        let of = |name: &str| format!("{instance_key}.global.{name}");
        let (id, interval) = (global.server_id, global.barrier_interval);
        let server_id = within(&of("server_id"), Some(id), id, Count(1), Count(u32::MAX.into()))?;
        let interval =
            within(&of("barrier_interval"), interval, Span::ms(100), Span::ms(10), Span::secs(10))?;
        let route = |(at, raw): (usize, &RawRoute)| route(&of(&format!("route[{at}]")), raw, global);
        Ok(Some(GlobalOptions {
            members: members(&of("members"), &global.members)?,
            routes: GlobalRoutes {
                tables: tables(&of("tables"), &global.tables)?,
                list: global.route.iter().enumerate().map(route).collect::<Result<_, _>>()?,
            },
            server_id: u32::try_from(server_id.0).expect("the range was checked"),
            barrier_interval: interval.0,
        }))
    }

    pub fn has_member(&self, instance: &str) -> bool {
        self.members.iter().any(|member| member == instance)
    }
}

fn refuse_keys_of_servers(key: &str, raw: &RawInstance) -> Result<(), ConfigProblem> {
    let given = [
        ("url", raw.url.is_some()),
        ("urls", raw.urls.is_some()),
        ("password_file", raw.password_file.is_some()),
        ("apply", raw.apply.is_some()),
        ("tls", raw.tls.is_some()),
        ("heartbeat", raw.heartbeat.is_some()),
    ];
    let Some((name, _)) = given.into_iter().find(|(_, is_given)| *is_given) else { return Ok(()) };
    Err(ConfigProblem::Clash {
        key: format!("{key}.{name}"),
        other: format!("{key}.global"),
        what: "a global instance has no database server of its own".to_owned(),
        fix: format!("remove {name}, and set it in the members' sections"),
    })
}

fn members(key: &str, names: &[String]) -> Result<Vec<String>, ConfigProblem> {
    let twice = names.iter().enumerate().find(|(at, name)| names[..*at].contains(name));
    let cause = match twice {
        _ if names.is_empty() || names.len() > MEMBERS_MAX => format!("it has {} members", names.len()),
        Some((_, name)) => format!("it lists {name} twice"),
        None => return Ok(names.to_vec()),
    };
    let allowed = format!("1 to {MEMBERS_MAX} different instances, such as [\"sh.s1\", \"sh.s2\"]");
    Err(ConfigProblem::Malformed { key: key.to_owned(), cause, allowed })
}

fn route(key: &str, raw: &RawRoute, global: &RawGlobal) -> Result<GlobalRoute, ConfigProblem> {
    if raw.to.is_none() && raw.only_from.is_none() {
        return Err(ConfigProblem::Malformed {
            key: key.to_owned(),
            cause: "the route changes nothing".to_owned(),
            allowed: "the key to, the key only_from, or both".to_owned(),
        });
    }
    if let Some(name) = raw.only_from.as_ref().filter(|name| !global.members.contains(name)) {
        let (key, known) = (format!("{key}.only_from"), known(&global.members));
        return Err(ConfigProblem::NoSuch { key, name: name.clone(), known });
    }
    Ok(GlobalRoute {
        tables: tables(&format!("{key}.tables"), &raw.tables)?,
        to: raw.to.as_deref().map(|to| merged_name(&format!("{key}.to"), to)).transpose()?,
        only_from: raw.only_from.clone(),
    })
}

fn merged_name(key: &str, text: &str) -> Result<TableName, ConfigProblem> {
    let is_name = |name: &str| {
        let is_odd = |c: char| c.is_control() || matches!(c, '*' | '?' | '`' | '.');
        (1..=IDENTIFIER_MAX).contains(&name.chars().count()) && !name.contains(is_odd) && !name.ends_with(' ')
    };
    let parts =
        text.split_once('.').filter(|(schema, table)| is_name(schema) && (*table == "*" || is_name(table)));
    let name = parts.map(|(schema, table)| TableName::new(schema, table)).filter(|name| !name.is_internal());
    name.ok_or_else(|| ConfigProblem::Malformed {
        key: key.to_owned(),
        cause: format!("{text:?} is not the name of an application's table"),
        allowed: "a full name such as \"shop.orders\", or \"shop.*\" to change only the schema".to_owned(),
    })
}
