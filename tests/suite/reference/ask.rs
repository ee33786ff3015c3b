//! Discovers the configuration's keys and their types by probing the parser, whose errors list what it would
//! accept.

use std::path::Path;

use toml::{Table, Value};
use weft::config::raw::RawDeployment;
use weft::config::{ConfigProblem, Deployment};

use crate::config::TWO_SITES;

/// What a key takes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Shape {
    /// Any text, as far as its form goes.
    Text,
    /// One of these texts.
    Choice(Vec<String>),
    /// In the program's words.
    Other(String),
    /// Keys of its own.
    Table,
    List(Box<Shape>),
    /// By names that the user gives.
    Named(Box<Shape>),
}

/// A table of the file and its keys, each with whether it must be there.
#[derive(Debug)]
pub struct Section {
    /// Names that the user gives are `NAME`; a list ends with `[]`.
    pub path: String,
    pub keys: Vec<(String, Shape, bool)>,
}

/// No key and no value is called so.
const ODD: &str = "?";

/// All sections, each before those inside it.
pub fn sections() -> Vec<Section> {
    let mut found = Vec::new();
    section("", &mut found);
    found
}

fn section(path: &str, found: &mut Vec<Section>) {
    let names = keys_of(path);
    let shapes: Vec<Shape> = names.iter().map(|name| shape(&join(path, name))).collect();
    let keyed: Vec<(String, Shape)> = names.into_iter().zip(shapes).collect();
    let required = required(path, &keyed);
    let keys = keyed.iter().map(|(name, shape)| (name.clone(), shape.clone(), required.contains(name)));
    found.push(Section { path: path.to_owned(), keys: keys.collect() });
    for (name, shape) in &keyed {
        let path = join(path, name);
        match shape {
            Shape::Table => section(&path, found),
            Shape::List(of) if **of == Shape::Table => section(&format!("{path}[]"), found),
            Shape::Named(of) if **of == Shape::Table => section(&format!("{path}.NAME"), found),
            _ => {}
        }
    }
}

pub fn join(path: &str, name: &str) -> String {
    if path.is_empty() { name.to_owned() } else { format!("{path}.{name}") }
}

/// A file that has this value at the path, and nothing else.
fn alone(path: &str, value: Value) -> Table {
    let mut value = value;
    for part in path.split('.').rev().filter(|part| !part.is_empty()) {
        let (name, listed) = part.strip_suffix("[]").map_or((part, false), |name| (name, true));
        let inside = if listed { Value::Array(vec![value]) } else { value };
        value = Value::Table(Table::from_iter([(name.to_owned(), inside)]));
    }
    value.try_into().expect("a path begins with a key")
}

/// Why the file with this value alone has the wrong form; None: the value is not to blame.
fn objection(path: &str, value: Value) -> Option<ConfigProblem> {
    let text = toml::to_string(&alone(path, value)).expect("TOML");
    RawDeployment::parse(&text).err().filter(|problem| !matches!(problem, ConfigProblem::Missing { .. }))
}

fn keys_of(path: &str) -> Vec<String> {
    match objection(&join(path, ODD), Value::Boolean(true)) {
        Some(ConfigProblem::UnknownKey { allowed, .. }) => listed(&allowed),
        other => panic!("{path} does not say which keys it has: {other:?}"),
    }
}

/// `a, b, c`, `a or b`, or `a`, in quotes or not.
fn listed(words: &str) -> Vec<String> {
    let words = words.trim_start_matches("one of ").replace(" or ", ", ");
    words.split(", ").map(|word| word.trim_matches('"').to_owned()).collect()
}

fn shape(path: &str) -> Shape {
    let Some(problem) = objection(path, Value::String(ODD.to_owned())) else { return Shape::Text };
    let ConfigProblem::WrongType { cause, .. } = &problem else { panic!("{path}: {problem}") };
    let expected = cause.strip_prefix("expected ").and_then(|rest| rest.split_once(", but found "));
    let (words, _) = expected.unwrap_or_else(|| panic!("{path}: {problem}"));
    match words {
        "true or false" => Shape::Other("`true`, `false`".to_owned()),
        "a list in square brackets" => Shape::List(Box::new(shape(&format!("{path}[]")))),
        "a table" => Shape::Named(Box::new(shape(&format!("{path}.NAME")))),
        _ if words.contains("a table (its keys are: ") => Shape::Table,
        _ if words.starts_with("one of ") || !words.contains(' ') => Shape::Choice(listed(words)),
        _ => Shape::Other(words.to_owned()),
    }
}

/// The keys without which the section is refused.
fn required(path: &str, keys: &[(String, Shape)]) -> Vec<String> {
    let mut given = Table::new();
    loop {
        let text = toml::to_string(&alone(path, Value::Table(given.clone()))).expect("TOML");
        let missing = match RawDeployment::parse(&text) {
            Err(ConfigProblem::Missing { key }) => key,
            Err(other) => panic!("{path}: {other}"),
            Ok(_) => break,
        };
        let name = missing.rsplit('.').next().unwrap_or_default().to_owned();
        // Another section's key, as the file has no more than this one.
        let Some((_, shape)) = keys.iter().find(|(key, _)| *key == name && !given.contains_key(key)) else {
            break;
        };
        let value = match shape {
            Shape::Choice(texts) => Value::String(texts[0].clone()),
            Shape::List(_) => Value::Array(Vec::new()),
            Shape::Named(_) => Value::Table(Table::new()),
            Shape::Other(words) if words.contains("number") => Value::Integer(1),
            _ => Value::String(ODD.to_owned()),
        };
        given.insert(name, value);
    }
    given.into_iter().map(|(name, _)| name).collect()
}

/// `two-sites.toml` as the program understands it, with the value of one key exchanged.
pub fn with(path: &str, value: Value) -> Result<Deployment, ConfigProblem> {
    let mut file: Table = TWO_SITES.parse().expect("TOML");
    let path = path.replace("sites.NAME", "sites.sh").replace("instances.NAME", "instances.main");
    let path = path.replace("nodes.NAME", "nodes.sh-1").replace("channels.NAME", "channels.orders");
    if path.contains(".webhook") {
        let rule = "conflict = 'webhook'\nwebhook = { url = 'http://127.0.0.1:9000/' }".parse::<Table>();
        let channel = file["channels"]["orders"].as_table_mut().expect("a table");
        channel.extend(rule.expect("TOML"));
    }
    let path = path.replace("instances.main.global", "instances.all.global");
    if path.contains(".all.global") {
        let all =
            "all = { binlog = {}, global = { members = ['sh.main'], tables = ['a.*'], server_id = 7 } }";
        let instances = file["sites"]["sh"]["instances"].as_table_mut().expect("a table");
        instances.extend(all.parse::<Table>().expect("TOML"));
    }
    if path.starts_with("brokers.") {
        let broker = "token_file = 'token'\nbrokers.NAME = { url = 'nats://mq', sites = ['sh', 'bj'] }";
        file.extend(broker.parse::<Table>().expect("TOML"));
    }
    if path.starts_with("homes.") {
        let map = "homes.NAME = { channel = 'orders', tables = { 'shop.t' = 'id' }, by = 'modulo', buckets = 2, \
                   initial = { sh = '0-1' } }";
        file.extend(map.parse::<Table>().expect("TOML"));
    }
    if path.starts_with("tracing.") {
        let traced = "tracing = { url = 'http://127.0.0.1:4318' }".parse::<Table>();
        file.extend(traced.expect("TOML"));
    }
    if path.starts_with("sinks.") || path.starts_with("feeds.") {
        let feed =
            "sinks.NAME.url = 'kafka://k'\nfeeds.NAME = { from = 'sh.main', tables = ['a.*'], to = 'NAME' }";
        file.extend(feed.parse::<Table>().expect("TOML"));
    }
    if path.starts_with("apps.") {
        let app =
            "apps.NAME = { instances = ['sh.main'], tables.'a.t' = { columns = ['id'], read = 'public' } }";
        file.extend(app.parse::<Table>().expect("TOML"));
    }
    let (parents, name) = path.rsplit_once('.').unwrap_or(("", &path));
    let mut table = &mut file;
    for parent in parents.split('.').filter(|part| !part.is_empty()) {
        let inside = table.entry(parent).or_insert_with(|| Value::Table(Table::new()));
        table = inside.as_table_mut().expect("a table");
    }
    table.insert(name.to_owned(), value);
    Deployment::parse(Path::new("weft.toml"), &toml::to_string(&file).expect("TOML"))
}
