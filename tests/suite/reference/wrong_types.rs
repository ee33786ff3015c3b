//! Gives every key of the configuration values of every TOML type, and reads the refusals.

use weft::config::ConfigProblem;
use weft::config::raw::RawDeployment;

use super::ask::{Shape, join, sections};

/// No key takes these.
const ALWAYS_WRONG: [&str; 4] = ["1.5", "1979-05-27", "07:32:00", "99999999999999999999"];
/// Some keys take these.
const OTHERS: [&str; 13] = [
    "'text'",
    "7",
    "-1",
    "true",
    "[]",
    "[7]",
    "['text']",
    "[[]]",
    "[{}]",
    "[1979-05-27]",
    "{}",
    "{ x = 7 }",
    "{ x = {} }",
];
/// Names of Rust types, and phrases of serde and toml.
const JARGON: [&str; 17] = [
    "Raw",
    "struct",
    "enum",
    "variant",
    "field",
    "invalid type",
    "invalid value",
    "invalid length",
    "sequence",
    "a map",
    "wanted",
    "u16",
    "u64",
    "i64",
    "i128",
    "__",
    "`",
];

/// A file that has only this value.
fn file(path: &str, value: &str) -> String {
    let mut text = value.to_owned();
    for (depth, part) in path.rsplit('.').enumerate() {
        let inner = if depth == 0 { text } else { format!("{{ {text} }}") };
        text = match part.strip_suffix("[]") {
            Some(name) => format!("{name} = [{inner}]"),
            None => format!("{part} = {inner}"),
        };
    }
    text
}

#[test]
fn a_value_of_the_wrong_type_is_refused_by_its_key_and_without_rust_terms() {
    let mut keys = 0;
    for section in sections() {
        for (name, shape, _) in &section.keys {
            let path = join(&section.path, name);
            for value in ALWAYS_WRONG.into_iter().chain(OTHERS) {
                let text = file(&path, value);
                // Every other file at least lacks the key `cluster`.
                if (path.as_str(), value) == ("cluster", "'text'") {
                    continue;
                }
                let problem = RawDeployment::parse(&text).expect_err("refused");
                let said = problem.to_string();
                assert!(!JARGON.iter().any(|word| said.contains(word)), "{text}: {said}");
                let is_wrong_list = value.starts_with('[') && !matches!(shape, Shape::List(_));
                if ALWAYS_WRONG.contains(&value) || is_wrong_list {
                    let ConfigProblem::WrongType { key, .. } = &problem else { panic!("{text}: {said}") };
                    assert_eq!(*key, path.replace("[]", "[0]"), "{text}: {said}");
                }
            }
            keys += 1;
        }
    }
    assert!(keys > 100, "only {keys} keys were tried");
}
