//! Generates docs/configuration.md from the keys and ranges that the program accepts, so that the page cannot go stale.

mod ask;
mod meaning;
mod sections;
mod wrong_types;

use std::fmt::Write;
use std::path::Path;

use ask::{Section, Shape, join, sections, with};
use toml::Value;
use weft::config::ConfigProblem;

use meaning::KEYS;
use sections::SECTIONS;

/// Set: the page is written, not compared.
const WRITE: &str = "WEFT_WRITE_GUIDE";

const BEGINNING: &str = "\
# Configuration

One TOML file describes the whole deployment, and every node starts from it. Run `weft check --config weft.toml` to find
mistakes before you use the file. To change the configuration of running nodes, see
[Change the configuration](guides/change-the-configuration.md). Weft refuses an unknown key or value, and lists the
allowed ones.

- `${NAME}` in a string is replaced by the environment variable `NAME`. A node looks up only the variables that it uses
  itself, so it does not need the secrets of other sites.
- Relative paths start at the directory of the configuration file. Nodes read all the files that it names, while
  `weft check` reads only the password files.
- Sizes are strings that end in `KiB`, `MiB` or `GiB`, such as `\"64MiB\"`.
- Times are strings that end in `ms`, `s`, `m`, `h` or `d`, such as `\"10s\"`.
- `NAME` in a section title is a name that you choose. It has 1 to 64 letters, digits, `-` or `_`.

The [quick start](quick-start.md) has a short example. [full.toml](../tests/data/full.toml) uses every key.
";

#[test]
fn the_page_of_the_configuration_is_what_the_program_says() {
    assert_page_is_current("docs/configuration.md", &page(), "the_page_of_the_configuration");
}

/// Fails if the file differs from `page`. The message says how to regenerate it by running `test`.
pub fn assert_page_is_current(file: &str, page: &str, test: &str) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(file);
    if std::env::var_os(WRITE).is_some() {
        std::fs::write(&path, page).expect("writable");
        return;
    }
    let written = std::fs::read_to_string(&path).unwrap_or_default();
    let differs =
        page.lines().zip(written.lines().chain(std::iter::repeat(""))).find(|(new, old)| new != old);
    assert!(
        page == written,
        "{file} is out of date; regenerate it with: {WRITE}=1 cargo nextest run --workspace {test}\n{differs:?}"
    );
}

fn page() -> String {
    let mut page = BEGINNING.to_owned();
    let sections = sections();
    for section in &sections {
        write_section(&mut page, section);
    }
    let paths = |section: &Section| {
        section.keys.iter().map(|(name, ..)| join(&section.path, name)).collect::<Vec<_>>()
    };
    let known: Vec<String> = sections.iter().flat_map(paths).collect();
    let gone = KEYS.iter().find(|(path, ..)| !known.iter().any(|key| key == path));
    assert_eq!(gone, None, "the program does not have this key any more: take it out of meaning.rs");
    page
}

fn write_section(page: &mut String, section: &Section) {
    let rows: Vec<String> = section.keys.iter().filter_map(|key| row(section, key)).collect();
    if rows.is_empty() {
        return;
    }
    let path = &section.path;
    let about = SECTIONS.iter().find(|(of, _)| of == path);
    let (_, about) = about.unwrap_or_else(|| panic!("say in SECTIONS of sections.rs what {path} is"));
    let title = match path.strip_suffix("[]") {
        _ if path.is_empty() => "Top of the file".to_owned(),
        Some(list) => format!("`[[{list}]]`"),
        None => format!("`[{path}]`"),
    };
    write!(page, "\n## {title}\n\n{about}\n\n| Key | Value | Default | Description |\n|---|---|---|---|\n")
        .expect("a string takes everything");
    page.extend(rows);
}

/// A line of the table; None: the key has a section of its own.
fn row(section: &Section, (name, shape, required): &(String, Shape, bool)) -> Option<String> {
    let path = join(&section.path, name);
    let value = value(&path, shape)?;
    let entry = KEYS.iter().find(|(of, ..)| *of == path);
    let (_, default, meaning) =
        entry.unwrap_or_else(|| panic!("say in KEYS of meaning.rs what {path} is for"));
    let default = match (required, default.is_empty()) {
        (true, true) => "required".to_owned(),
        (false, true) => String::new(),
        (false, false) => format!("`{default}`"),
        (true, false) => panic!("{path} must be there, so it has no default"),
    };
    Some(format!("| `{name}` | {value} | {default} | {meaning}. |\n"))
}

fn value(path: &str, shape: &Shape) -> Option<String> {
    match shape {
        Shape::Text => Some("string".to_owned()),
        Shape::Choice(texts) => {
            Some(texts.iter().map(|text| format!("`\"{text}\"`")).collect::<Vec<_>>().join(", "))
        }
        Shape::Other(words) => Some(in_range(path, words)),
        Shape::Table => None,
        Shape::List(of) if matches!(&**of, Shape::Other(words) if words.contains("number")) => {
            Some("list, each a whole number".to_owned())
        }
        Shape::List(of) => value(path, of).map(|of| format!("list, each a {of}")),
        Shape::Named(of) => value(path, of).map(|of| format!("table, each value a {of}")),
    }
}

/// The program's words for a size, a time or a number, and from where to where it may go.
fn in_range(path: &str, words: &str) -> String {
    let (kind, outside) = if words.contains("size") {
        ("size", Value::String("0KiB".to_owned()))
    } else if words.contains("time") {
        ("time", Value::String("99999d".to_owned()))
    } else if words.contains("number") {
        ("whole number", Value::Integer(-1))
    } else {
        return words.replace('|', "\\|");
    };
    let off = if words.contains("\"off\"") { "`\"off\"` or " } else { "" };
    match with(path, outside) {
        Err(ConfigProblem::OutOfRange { allowed, .. }) => format!("{off}{kind}, {allowed}"),
        other => panic!("{path} has no range: {:?}", other.err()),
    }
}

/// The value of a line `x = …`.
fn parsed(value: &str) -> Value {
    let table: toml::Table = format!("x = {value}").parse().expect("TOML");
    table["x"].clone()
}

#[test]
fn a_default_that_is_written_out_changes_nothing() {
    for (path, default, _) in KEYS.iter().filter(|(_, default, _)| !default.is_empty()) {
        let written = with(path, parsed(default)).unwrap_or_else(|problem| panic!("{path}: {problem}"));
        // The same section without the key.
        let (beside, value) = match path {
            _ if path.contains(".webhook.") => ("channels.NAME.webhook.url", "\"http://127.0.0.1:9000/\""),
            _ if path.starts_with("brokers.") => ("brokers.NAME.url", "\"nats://mq\""),
            _ if path.starts_with("homes.") => ("homes.NAME.by", "\"modulo\""),
            _ if path.starts_with("tracing.") => ("tracing.url", "\"http://127.0.0.1:4318\""),
            _ if path.starts_with("sinks.") || path.starts_with("feeds.") => ("feeds.NAME.to", "\"NAME\""),
            _ if path.starts_with("apps.") => ("apps.NAME.limits", "{}"),
            _ if path.contains(".fuse.") => ("channels.NAME.fuse", "{}"),
            _ if path.contains(".verify.") => ("channels.NAME.verify", "{}"),
            _ if path.contains(".global.") => ("sites.NAME.instances.NAME.global.server_id", "7"),
            _ if path.contains(".binlog.") => ("sites.NAME.instances.NAME.binlog", "{}"),
            _ => ("cluster", "\"shop\""),
        };
        let left_out = with(beside, parsed(value)).expect("accepted");
        assert_eq!(format!("{written:?}"), format!("{left_out:?}"), "{path} = {default} is not the default");
    }
}
