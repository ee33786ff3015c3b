//! Edits one part of a configuration's TOML text, and preserves the rest, including comments. Commands such
//! as `weft channel put` and `weft instance switch` use it.

use std::collections::{BTreeMap, BTreeSet};

use toml_edit::{DocumentMut, Item, TableLike};

use super::line_numbers::syntax_error;
use super::url::ServerUrl;

/// The placeholder for a value that may hold a password. If it is sent back unchanged, the existing value is
/// kept.
pub const HIDDEN: &str = "…";

/// Why a text was not changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum EditError {
    #[error("there is no {what}; the available names are: {known}")]
    NoSuch { what: String, known: String },
    #[error("a channel named {0} already exists; choose another name, or edit that channel")]
    NameTaken(String),
    #[error(
        "config key {0} contains REDACTED, but the rest of its value differs from the running \
         configuration; replace REDACTED with the actual secret"
    )]
    Redacted(String),
    #[error("the settings are not valid: {0}")]
    Settings(String),
    #[error("{0:?} is not the address of a server; write host:port, such as db2.sh:3306")]
    Place(String),
    #[error(
        "Weft cannot edit this part of the configuration automatically, because of the way it is written; \
         edit the configuration file, and run weft apply"
    )]
    Unusual,
}

/// Adds a channel with these settings, or replaces the settings of an existing one.
///
/// # Errors
/// The text cannot be edited.
pub fn set_channel(text: &str, name: &str, mut settings: toml::Table) -> Result<String, EditError> {
    let present = read(text)?;
    keep_hidden(&mut settings, present.get("channels").and_then(|channels| channels.get(name)));
    let mut document = edit(text)?;
    let channels = document.entry("channels").or_insert_with(|| {
        let mut table = toml_edit::Table::new();
        table.set_implicit(true);
        Item::Table(table)
    });
    let mut table = toml_edit::Table::new();
    for (key, value) in &settings {
        let value: toml_edit::Value = value.to_string().parse().map_err(|_| EditError::Unusual)?;
        table.insert(key, toml_edit::value(value));
    }
    channels.as_table_like_mut().ok_or(EditError::Unusual)?.insert(name, Item::Table(table));
    let mut wanted = present;
    let channels = wanted.entry("channels").or_insert_with(|| toml::Table::new().into());
    channels.as_table_mut().ok_or(EditError::Unusual)?.insert(name.to_owned(), settings.into());
    checked(&document, &wanted)
}

/// Reads the settings of a channel. They may use the headers that they have in a whole configuration, such as
/// `[channels.orders.limit]`.
///
/// # Errors
/// The text is not TOML, has settings of another channel, or sets a key twice.
pub fn read_settings(name: &str, text: &str) -> Result<toml::Table, EditError> {
    let mut settings: toml::Table = text.parse().map_err(|error: toml::de::Error| {
        let (line, cause) = syntax_error(text, &error);
        EditError::Settings(format!("line {line}: {cause}"))
    })?;
    let Some(toml::Value::Table(channels)) = settings.get("channels").cloned() else { return Ok(settings) };
    settings.remove("channels");
    for (channel, keys) in channels {
        let (true, toml::Value::Table(keys)) = (channel == name, keys) else {
            return Err(EditError::Settings(format!(
                "they contain channels.{channel}, but this channel is called {name}"
            )));
        };
        for (key, value) in keys {
            if settings.insert(key.clone(), value).is_some() {
                return Err(EditError::Settings(format!("the key {key} is set twice")));
            }
        }
    }
    Ok(settings)
}

/// Adds a channel.
///
/// # Errors
/// The name is taken, or the text cannot be edited.
pub fn add_channel(text: &str, name: &str, settings: toml::Table) -> Result<String, EditError> {
    if channels(text).contains_key(name) {
        return Err(EditError::NameTaken(name.to_owned()));
    }
    set_channel(text, name, settings)
}

/// Sets the key `accept` of these channels.
///
/// # Errors
/// A channel is missing, or the text cannot be edited.
pub fn set_accepted(text: String, codes: &BTreeMap<String, BTreeSet<String>>) -> Result<String, EditError> {
    if codes.is_empty() {
        return Ok(text);
    }
    let mut document = edit(&text)?;
    for (name, codes) in codes {
        let channel = document.get_mut("channels").and_then(|channels| channels.get_mut(name));
        let channel = channel.and_then(Item::as_table_like_mut).ok_or(EditError::Unusual)?;
        channel.insert("accept", toml_edit::value(toml_edit::Array::from_iter(codes)));
    }
    Ok(document.to_string())
}

/// Removes a channel.
///
/// # Errors
/// There is no such channel, or the text cannot be edited.
pub fn remove_channel(text: &str, name: &str) -> Result<String, EditError> {
    remove(text, &["channels", name], &format!("channel {name}"))
}

/// Removes a node.
///
/// # Errors
/// There is no such node, or the text cannot be edited.
pub fn remove_node(text: &str, id: &str) -> Result<String, EditError> {
    let nodes = super::nodes_in(text);
    let Some((site, _)) = nodes.iter().find(|(_, ids)| ids.contains(id)) else {
        let known: Vec<&str> = nodes.values().flatten().map(String::as_str).collect();
        return Err(EditError::NoSuch {
            what: format!("node {id} in the configuration"),
            known: known.join(", "),
        });
    };
    remove(text, &["sites", site, "nodes", id], &format!("node {id}"))
}

/// Makes the server at `to` (`host:port`) the instance's first server, with the same account as the others.
/// If the instance lists several servers, only those in `stay` are kept.
///
/// # Errors
/// There is no such instance, or the text cannot be edited.
pub fn set_first_server(text: &str, instance: &str, to: &str, stay: &[String]) -> Result<String, EditError> {
    let missing = || EditError::NoSuch { what: format!("instance {instance}"), known: instances(text) };
    let (site, short) = instance.split_once('.').ok_or_else(missing)?;
    let mut document = edit(text)?;
    let mut wanted = read(text)?;
    let mut table: &mut dyn TableLike = document.as_table_mut();
    let mut plain = &mut wanted;
    for part in ["sites", site, "instances", short] {
        table = table.get_mut(part).and_then(Item::as_table_like_mut).ok_or_else(missing)?;
        plain = plain.get_mut(part).and_then(toml::Value::as_table_mut).ok_or_else(missing)?;
    }
    let (key, value) = match (plain.get("url"), plain.get("urls").and_then(toml::Value::as_array)) {
        (Some(toml::Value::String(url)), None) => ("url", with_host_port(url, to)?.into()),
        (None, Some(urls)) => {
            let urls: Vec<&str> = urls.iter().filter_map(toml::Value::as_str).collect();
            ("urls", servers_after_switch(&urls, to, stay)?.into())
        }
        _ => return Err(EditError::Unusual),
    };
    let item: toml_edit::Value = toml::Value::to_string(&value).parse().map_err(|_| EditError::Unusual)?;
    let place = table.get_mut(key).and_then(Item::as_value_mut).ok_or(EditError::Unusual)?;
    let around = place.decor().clone();
    *place = item;
    *place.decor_mut() = around;
    plain.insert(key.to_owned(), value);
    checked(&document, &wanted)
}

/// Returns the URL of the server at `to`, followed by the URLs of the servers in `stay`.
fn servers_after_switch(urls: &[&str], to: &str, stay: &[String]) -> Result<Vec<String>, EditError> {
    let place =
        |url: &str| ServerUrl::parse("urls", url).map(|url| url.place()).map_err(|_| EditError::Unusual);
    let first = urls.first().ok_or(EditError::Unusual)?;
    let new = with_host_port(first, to)?;
    let at = place(&new)?;
    let mut servers = Vec::from([new]);
    for url in urls {
        let here = place(url)?;
        if here == at {
            // A server that is already listed keeps its URL, which may have its own account.
            (*url).clone_into(&mut servers[0]);
        } else if stay.contains(&here) {
            servers.push((*url).to_owned());
        }
    }
    Ok(servers)
}

/// Replaces the host and port of a URL, and keeps its account.
fn with_host_port(url: &str, to: &str) -> Result<String, EditError> {
    check_host_port(to)?;
    let (account, _) = url.rsplit_once('@').ok_or(EditError::Unusual)?;
    Ok(format!("{account}@{to}"))
}

/// Checks that `to` can be the host and port of a server's URL, and would not be read as another part of it.
///
/// # Errors
/// `to` is not of the form `host:port`.
pub fn check_host_port(to: &str) -> Result<(), EditError> {
    let is_odd = to.contains(|c: char| c.is_whitespace() || c.is_control() || "@/".contains(c));
    match ServerUrl::parse("url", &format!("mysql://weft@{to}")) {
        Ok(_) if !is_odd => Ok(()),
        _ => Err(EditError::Place(to.to_owned())),
    }
}

fn instances(text: &str) -> String {
    let present = read(text).unwrap_or_default();
    let sites = present.get("sites").and_then(toml::Value::as_table).into_iter().flatten();
    let names = sites.flat_map(|(site, settings)| {
        let instances = settings.get("instances").and_then(toml::Value::as_table);
        instances.into_iter().flat_map(|all| all.keys()).map(move |short| format!("{site}.{short}"))
    });
    names.collect::<Vec<_>>().join(", ")
}

/// The settings of every channel by name, without passwords.
pub fn channels(text: &str) -> toml::Table {
    let present = read(text).unwrap_or_default();
    let mut channels = present.get("channels").and_then(toml::Value::as_table).cloned().unwrap_or_default();
    for (_, settings) in &mut channels {
        if let Some(url) = webhook_url(settings.as_table_mut()) {
            HIDDEN.clone_into(url);
        }
    }
    channels
}

fn webhook_url(settings: Option<&mut toml::Table>) -> Option<&mut String> {
    match settings?.get_mut("webhook")?.get_mut("url")? {
        toml::Value::String(url) => Some(url),
        _ => None,
    }
}

fn keep_hidden(settings: &mut toml::Table, present: Option<&toml::Value>) {
    let mut present = present.and_then(toml::Value::as_table).cloned();
    if let Some(url) = webhook_url(Some(settings)).filter(|url| *url == HIDDEN)
        && let Some(known) = webhook_url(present.as_mut())
    {
        url.clone_from(known);
    }
}

fn remove(text: &str, path: &[&str], what: &str) -> Result<String, EditError> {
    let mut document = edit(text)?;
    let mut wanted = read(text)?;
    let (last, above) = path.split_last().ok_or(EditError::Unusual)?;
    let mut table: &mut dyn TableLike = document.as_table_mut();
    let mut plain = &mut wanted;
    for part in above {
        let missing = || EditError::NoSuch { what: what.to_owned(), known: "none".to_owned() };
        table = table.get_mut(part).and_then(Item::as_table_like_mut).ok_or_else(missing)?;
        plain = plain.get_mut(*part).and_then(toml::Value::as_table_mut).ok_or_else(missing)?;
    }
    if plain.remove(*last).is_none() {
        let known: Vec<&str> = plain.keys().map(String::as_str).collect();
        return Err(EditError::NoSuch { what: what.to_owned(), known: known.join(", ") });
    }
    table.remove(last);
    checked(&document, &wanted)
}

/// Returns the edited text after verifying that it parses to `wanted`, so that an unusual layout cannot cause
/// unintended changes.
fn checked(document: &DocumentMut, wanted: &toml::Table) -> Result<String, EditError> {
    let text = document.to_string();
    let same = without_empty(read(&text)?) == without_empty(wanted.clone());
    if same { Ok(text) } else { Err(EditError::Unusual) }
}

/// Drops empty sections, because an edit may remove them from the text.
fn without_empty(table: toml::Table) -> toml::Table {
    let part = |(key, value)| match value {
        toml::Value::Table(table) => {
            let table = without_empty(table);
            (!table.is_empty()).then_some((key, table.into()))
        }
        value => Some((key, value)),
    };
    table.into_iter().filter_map(part).collect()
}

fn read(text: &str) -> Result<toml::Table, EditError> {
    text.parse().map_err(|_| EditError::Unusual)
}

fn edit(text: &str) -> Result<DocumentMut, EditError> {
    text.parse().map_err(|_| EditError::Unusual)
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "# shops\ncluster = \"shop\"\n\n[sites.sh.nodes.sh-1] # the old one\npeer = \"a:1\"\n\
                        [sites.sh.nodes.sh-2]\npeer = \"b:1\"\n\n[channels.orders]\nfrom = \"a\" # not b\n";

    fn settings(text: &str) -> toml::Table {
        text.parse().expect("sound")
    }

    #[test]
    fn a_channel_is_added_changed_and_removed_and_comments_stay() {
        let more = settings("from = \"x\"\n[[transform]]\ntable = \"a.b\"\nmask = { c = \"null\" }");
        let added = set_channel(TEXT, "more", more).expect("changed");
        assert!(added.starts_with(TEXT), "{added}");
        assert!(added.contains("[channels.more]\nfrom = \"x\"\ntransform = [{"), "{added}");
        let changed = set_channel(&added, "orders", settings("from = \"b\"")).expect("changed");
        assert!(
            changed.contains("[channels.orders]\nfrom = \"b\"\n") && changed.contains("# the old one"),
            "{changed}"
        );
        let removed =
            remove_channel(&remove_channel(&changed, "more").expect("there"), "orders").expect("there");
        assert!(!removed.contains("channels") && removed.starts_with("# shops\n"), "{removed}");
        let first = set_channel(&removed, "orders", settings("from = \"c\"")).expect("changed");
        assert!(first.ends_with("[channels.orders]\nfrom = \"c\"\n"), "{first}");
        let missing = EditError::NoSuch { what: "channel other".to_owned(), known: "orders".to_owned() };
        assert_eq!(remove_channel(TEXT, "other"), Err(missing));
    }

    #[test]
    fn settings_may_use_the_headers_of_a_whole_configuration_and_errors_name_their_line() {
        let plain = settings("from = 'a'\nlimit.rows = 5");
        for text in ["from = 'a'\n[channels.x.limit]\nrows = 5", "[channels.x]\nfrom = 'a'\nlimit.rows = 5"] {
            assert_eq!(read_settings("x", text).as_ref(), Ok(&plain), "{text}");
        }
        for (text, cause) in [
            ("from = 'a'\nto = b", "line 2"),
            ("[channels.y]\nfrom = 'a'", "channels.y"),
            ("from = 'a'\n[channels.x]\nfrom = 'b'", "set twice"),
        ] {
            assert!(read_settings("x", text).is_err_and(|error| error.to_string().contains(cause)), "{text}");
        }
    }

    #[test]
    fn a_new_channel_does_not_replace_one_with_the_same_name() {
        assert_eq!(add_channel(TEXT, "orders", settings("")), Err(EditError::NameTaken("orders".to_owned())));
        assert!(add_channel(TEXT, "crm", settings("from = 'a'")).is_ok());
    }

    #[test]
    fn a_node_is_removed_and_the_others_stay() {
        let removed = remove_node(TEXT, "sh-2").expect("there");
        assert!(
            removed.contains("[sites.sh.nodes.sh-1] # the old one") && !removed.contains("sh-2"),
            "{removed}"
        );
        let last = remove_node(&removed, "sh-1").expect("there");
        assert!(!last.contains("peer") && last.contains("[channels.orders]"), "{last}");
        assert!(remove_node(TEXT, "bj-1").is_err_and(|error| error.to_string().ends_with(": sh-1, sh-2")));
    }

    #[test]
    fn another_server_is_named_and_keeps_the_account() {
        let one = "[sites.sh.instances.main]\nurl = \"mysql://weft:${PW}@db1:3306\" # the first\nbuffer = \"1GiB\"\n";
        let named = set_first_server(one, "sh.main", "db2:3307", &["db1:3306".to_owned()]).expect("changed");
        assert_eq!(named, one.replace("db1:3306", "db2:3307"));
        assert_eq!(set_first_server(&named, "sh.main", "db2:3307", &[]).as_ref(), Ok(&named), "done twice");
        let several =
            "sites.sh.instances.main.urls = [\"mysql://a@db1\", \"mysql://b@db2\", \"mysql://c@db3:3306\"]\n";
        let named = |to: &str, stay: &str| {
            set_first_server(several, "sh.main", to, &[stay.to_owned()]).expect("changed")
        };
        assert!(named("db2:3306", "db3:3306").contains(r#"= ["mysql://b@db2", "mysql://c@db3:3306"]"#));
        assert!(named("db4:3306", "db1:3306").contains(r#"= ["mysql://a@db4:3306", "mysql://a@db1"]"#));
        for (instance, to, said) in [
            ("sh.other", "db2", "there is no instance sh.other; the available names are: sh.main"),
            ("sh.main", "db2:x", "\"db2:x\" is not the address"),
            ("sh.main", "db2/shop", "\"db2/shop\" is not the address"),
            ("sh.main", "weft@db2:3306", "\"weft@db2:3306\" is not the address"),
            ("sh.main", "db 2:3306", "\"db 2:3306\" is not the address"),
        ] {
            let error = set_first_server(one, instance, to, &[]).expect_err(said).to_string();
            assert!(error.starts_with(said), "{error}");
        }
    }

    #[test]
    fn every_way_to_write_a_channel_is_changed_rightly_or_refused() {
        for text in [
            "channels = { orders = { from = \"a\" } }",
            "channels.orders = { from = \"a\" }",
            "channels.orders.from = \"a\"",
            "[channels]\norders = { from = \"a\" }\n[sites.x]\nzone = \"z\"",
            "[channels.orders]\nfrom = \"a\"\n[[channels.orders.transform]]\ntable = \"t\"\n[sites.x]\nzone = \"z\"",
            "a = 1",
        ] {
            match set_channel(text, "orders", settings("from = \"b\"")) {
                Ok(changed) => assert_eq!(
                    read(&changed).expect("sound")["channels"]["orders"]["from"].as_str(),
                    Some("b")
                ),
                Err(error) => assert_eq!(error, EditError::Unusual, "{text}"),
            }
        }
    }

    #[test]
    fn a_webhooks_address_is_not_shown_and_stays_where_it_is_given_back_so() {
        let text = "[channels.orders]\nwebhook = { url = \"http://u:hunter2@h\", retries = 3 }";
        let mut shown = channels(text);
        assert!(!shown.to_string().contains("hunter2"));
        let orders = shown["orders"].as_table_mut().expect("a table").clone();
        assert_eq!(read(&set_channel(text, "orders", orders).expect("changed")), read(text));
    }
}
