//! Lists the differences between two configurations key by key, without showing secrets. `weft apply` prints
//! this list.

use std::collections::{BTreeMap, BTreeSet};

/// Lines that say what `new` adds (`+`), removes (`-`) and changes (`~`) of `old`, in the order of their keys.
/// Addresses of servers may have passwords in them and are not shown. A node that is removed is one line.
pub fn difference(old: &str, new: &str) -> Vec<String> {
    let nodes = nodes_in(new);
    let removed = nodes_in(old).into_iter().flat_map(|(site, ids)| {
        let left = nodes.get(&site).cloned().unwrap_or_default();
        Vec::from_iter(ids.difference(&left).map(|id| format!("sites.{site}.nodes.{id}")))
    });
    let removed: Vec<String> = removed.collect();
    let (old, new) = (flat(old), flat(new));
    let mut keys: Vec<&String> = old.keys().chain(new.keys()).collect();
    keys.sort_unstable();
    keys.dedup();
    let line = |key: &String| match (old.get(key), new.get(key)) {
        (None, Some(added)) => Some(format!("+ {key}{}", shown(key, added))),
        (Some(removed), None) => Some(format!("- {key}{}", shown(key, removed))),
        (Some(from), Some(to)) if from != to && is_secret(key) => Some(format!("~ {key}")),
        (Some(from), Some(to)) if from != to => Some(format!("~ {key} = {from} -> {to}")),
        _ => None,
    };
    let of_removed = |key: &str| {
        let mut removed = removed.iter();
        removed.find(|node| key.strip_prefix(node.as_str()).is_some_and(|rest| rest.starts_with('.')))
    };
    let line = |key: &String| of_removed(key).map_or_else(|| line(key), |node| Some(format!("- {node}")));
    let mut lines: Vec<String> = keys.into_iter().filter_map(line).collect();
    lines.dedup();
    lines
}

/// Ids of the nodes that a configuration names, by site. A text that is not TOML names none.
pub fn nodes_in(text: &str) -> BTreeMap<String, BTreeSet<String>> {
    let table = text.parse::<toml::Table>().unwrap_or_default();
    let sites = table.get("sites").and_then(toml::Value::as_table).into_iter().flatten();
    let nodes = |site: &toml::Value| {
        let nodes = site.get("nodes").and_then(toml::Value::as_table);
        nodes.into_iter().flat_map(|nodes| nodes.keys().cloned()).collect()
    };
    sites.map(|(name, site)| (name.clone(), nodes(site))).collect()
}

fn is_secret(key: &str) -> bool {
    let last = key.rsplit('.').next().unwrap_or_default();
    ["url", "urls", "hash"].contains(&last)
        || key.starts_with("tracing.headers.")
        || ["alerts.webhook", "alerts.secret", "alerts.heartbeat", "alerts.email.password"].contains(&key)
}

fn shown(key: &str, value: &str) -> String {
    if is_secret(key) { String::new() } else { format!(" = {value}") }
}

/// Every value by its full key. A text that is not TOML has none.
fn flat(text: &str) -> BTreeMap<String, String> {
    let mut all = BTreeMap::new();
    if let Ok(table) = text.parse::<toml::Table>() {
        flatten("", &toml::Value::Table(table), &mut all);
    }
    all
}

fn flatten(path: &str, value: &toml::Value, all: &mut BTreeMap<String, String>) {
    match value {
        toml::Value::Table(table) => {
            for (key, value) in table {
                let path = if path.is_empty() { key.clone() } else { format!("{path}.{key}") };
                flatten(&path, value, all);
            }
        }
        // The entries of a list such as `admin.tokens` are keyed by their names.
        toml::Value::Array(several)
            if several.iter().all(|one| one.get("name").is_some()) && !several.is_empty() =>
        {
            for one in several {
                let name = one.get("name").and_then(toml::Value::as_str).unwrap_or_default();
                flatten(&format!("{path}.{name}"), one, all);
            }
        }
        value => {
            all.insert(path.to_owned(), value.to_string());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_are_found_without_the_rest_being_checked() {
        let text =
            "[sites.sh.nodes.sh-1]\npeer = \"${NOT_SET}\"\n[sites.sh.nodes.sh-2]\n[sites.bj.instances.main]";
        let nodes = nodes_in(text);
        assert_eq!(nodes["sh"], BTreeSet::from(["sh-1".to_owned(), "sh-2".to_owned()]));
        assert!(nodes["bj"].is_empty());
        assert!(nodes_in("]").is_empty());
    }

    #[test]
    fn what_is_added_removed_and_changed_is_said_by_key_without_passwords() {
        let old = "cluster = \"shop\"\n[sites.sh.instances.main]\nurl = \"mysql://w:old@h\"\nbuffer = \"1GiB\"\n\
                   [channels.a]\nshards = 8";
        let new = "cluster = \"shop\"\n[sites.sh.instances.main]\nurl = \"mysql://w:new@h\"\n\
                   [sites.sh.instances.more]\nurl = \"mysql://w:x@i\"\n[channels.a]\nshards = 4";
        assert_eq!(
            difference(old, new),
            [
                "~ channels.a.shards = 8 -> 4",
                "- sites.sh.instances.main.buffer = \"1GiB\"",
                "~ sites.sh.instances.main.url",
                "+ sites.sh.instances.more.url",
            ]
        );
        assert_eq!(difference(new, new), [] as [String; 0]);
    }

    #[test]
    fn headers_that_may_be_secret_are_not_shown() {
        let with = |key: &str| format!("[tracing]\none_in = 5\nheaders = {{ x-key = \"{key}\" }}");
        assert_eq!(difference(&with("hunter2"), &with("hunter3")), ["~ tracing.headers.x-key"]);
        assert_eq!(difference("", &with("hunter2")), ["+ tracing.headers.x-key", "+ tracing.one_in = 5"]);
    }

    #[test]
    fn tokens_are_distinguished_by_their_names_and_no_hash_is_shown() {
        let tokens = |list: &str| format!("[admin]\ntokens = [{list}]");
        let (a, b) =
            ("{ name = \"a\", role = \"viewer\", hash = \"1\" }", "{ name = \"b\", role = \"admin\" }");
        let other = a.replace("viewer", "operator").replace('1', "2");
        assert_eq!(
            difference(&tokens(a), &tokens(&format!("{b}, {other}"))),
            [
                "~ admin.tokens.a.hash",
                "~ admin.tokens.a.role = \"viewer\" -> \"operator\"",
                "+ admin.tokens.b.name = \"b\"",
                "+ admin.tokens.b.role = \"admin\"",
            ]
        );
    }

    #[test]
    fn a_removed_node_is_one_line() {
        let left = "[sites.sh.nodes.sh-1]\npeer = \"a:1\"\n";
        let both = format!("{left}[sites.sh.nodes.sh-10]\npeer = \"b:1\"\ndata = \"d\"");
        assert_eq!(difference(&both, left), ["- sites.sh.nodes.sh-10"]);
    }
}
