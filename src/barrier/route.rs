//! Finds the paths of directions over which one instance's changes reach another, including paths through
//! relays.

use weft_core::common::instance::DirectionName;

use crate::config::Deployment;

/// Every path from one instance to another. Different tables can take different paths.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Route {
    pub(super) from: String,
    /// There is at least one, and each has at least one direction.
    pub(super) paths: Vec<Vec<DirectionName>>,
}

impl Route {
    /// Returns `None` if nothing is replicated from `from` to `to`. With `channel`, only the paths that use
    /// that channel count.
    pub fn between(deployment: &Deployment, from: &str, to: &str, channel: Option<&str>) -> Option<Route> {
        let mut paths = deployment.paths(from, to);
        paths.retain(|path| channel.is_none_or(|channel| path.iter().any(|hop| hop.channel == channel)));
        (!paths.is_empty()).then(|| Route { from: from.to_owned(), paths })
    }

    /// A direction appears once for each path that uses it.
    pub fn directions(&self) -> impl Iterator<Item = &DirectionName> {
        self.paths.iter().flatten()
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    /// The channels are named c0, c1 and so on. `a=b` is two-way and `a>b` is one-way. A schema can follow, as in `a>b:crm`.
    fn deployment(channels: &str) -> Deployment {
        let mut text = "cluster = 'shop'\n".to_owned();
        for (site, port) in ["a", "b", "c", "d"].into_iter().zip(7001..) {
            text += &format!("[sites.{site}.instances.m]\nurl = 'mysql://weft@127.0.0.1:1{port}'\n");
            text += &format!("[sites.{site}.nodes.{site}]\npeer = '127.0.0.1:{port}'\n");
            text += &format!("admin = '127.0.0.1:2{port}'\ndata = '{site}'\n");
        }
        for (number, channel) in channels.split(' ').enumerate() {
            let (from, to, schema) = (&channel[..1], &channel[2..3], channel.get(4..).unwrap_or("shop"));
            text += &format!("[channels.c{number}]\ntables = ['{schema}.*']\n");
            text += &match channel.contains('=') {
                true => format!("between = ['{from}.m', '{to}.m']\n"),
                false => format!("from = '{from}.m'\nto = '{to}.m'\n"),
            };
        }
        Deployment::parse(Path::new("weft.toml"), &text).expect("it is valid")
    }

    /// The channels of each path from a to c.
    fn paths(channels: &str, only: Option<&str>) -> Vec<String> {
        let route = Route::between(&deployment(channels), "a.m", "c.m", only);
        let names =
            |path: Vec<DirectionName>| Vec::from_iter(path.into_iter().map(|hop| hop.channel)).join(" ");
        route.into_iter().flat_map(|route| route.paths).map(names).collect()
    }

    #[test]
    fn a_route_leads_through_relays_only_where_the_changes_do() {
        assert_eq!(paths("a=b b=c", None), ["c0 c1"]);
        assert_eq!(paths("a>b b>c", None), ["c0 c1"]);
        assert_eq!(paths("a=b b=c a=c", None), ["c2"]);
        assert_eq!(paths("a=b b=c c=d d=a", None), ["c0 c1"]);
        assert_eq!(paths("a=b b=c a>c:crm", None), ["c0 c1", "c2"]);
    }

    #[test]
    fn there_is_no_route_against_a_channel_or_between_different_tables() {
        assert!(paths("c>a", None).is_empty());
        assert!(paths("a=b b=c:crm", None).is_empty());
        assert_eq!(Route::between(&deployment("a=b"), "a.m", "a.m", None), None);
    }

    #[test]
    fn a_channel_narrows_the_route_to_the_paths_that_use_it() {
        assert_eq!(paths("a=b b=c a>c:crm", Some("c1")), ["c0 c1"]);
        assert_eq!(paths("a=b b=c a>c:crm", Some("c2")), ["c2"]);
        assert!(paths("a=b b=c a=c", Some("c0")).is_empty());
    }
}
