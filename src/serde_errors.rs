//! Rewords the errors of serde, which describe Rust types, for the person who wrote the input.
//!
//! serde offers its errors only as text, in a few fixed forms. The tests below produce each form with the real parsers, so
//! a new version that changes one is noticed.

/// The format of the input, which decides what its parts are called.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Syntax {
    Toml,
    Json,
    /// The query string of a URL.
    Query,
}

/// What is wrong with one element of the input. The caller knows the element's path, and names it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reworded {
    /// The name of a required field that the element lacks.
    pub missing: Option<String>,
    /// If the element's own name is unknown: the names that are allowed in its place, separated by commas.
    pub allowed: Option<String>,
    /// Such as `expected a table, but found the string "x"`.
    pub text: String,
}

/// Rewords a message of serde, which must not end with a line and column. Messages of Weft's own types are kept.
pub fn reword(message: &str, syntax: Syntax) -> Reworded {
    let plain = |text| Reworded { missing: None, allowed: None, text };
    if let Some(name) = message.strip_prefix("missing field ").map(unquoted) {
        return Reworded { missing: Some(name.to_owned()), ..plain(format!("{name} is missing")) };
    }
    if let Some(name) = message.strip_prefix("duplicate field ").map(unquoted) {
        return plain(format!("{name} is given more than once"));
    }
    if message.starts_with("unknown field ") {
        let names = message.rsplit_once(", expected ").map_or("nothing", |(_, names)| names);
        let allowed = names.trim_start_matches("one of ").replace(" or ", ", ").replace('`', "");
        let text = format!("this name is unknown; the allowed names are: {allowed}");
        return Reworded { allowed: Some(allowed), ..plain(text) };
    }
    plain(mismatch(message, syntax).or_else(|| unparsed(message)).unwrap_or_else(|| message.to_owned()))
}

/// Rewords the messages that say both what was found and what is expected.
fn mismatch(message: &str, syntax: Syntax) -> Option<String> {
    let (head, wanted) = message.rsplit_once(", expected ")?;
    let found = if let Some(value) = head.strip_prefix("unknown variant ") {
        format!("{:?}", unquoted(value))
    } else if let Some(length) = head.strip_prefix("invalid length ") {
        format!("a list of length {length}")
    } else {
        let value = head.strip_prefix("invalid type: ").or_else(|| head.strip_prefix("invalid value: "))?;
        found(value, syntax)
    };
    Some(format!("expected {}, but found {found}", expected(wanted, syntax)))
}

/// Rewords the messages that do not say what was found.
fn unparsed(message: &str) -> Option<String> {
    let text = match message {
        "invalid digit found in string" | "cannot parse integer from empty string" => {
            "expected a whole number of 0 or more"
        }
        "number too large to fit in target type" | "u64 value was too large" => "the number is too large",
        "provided string was not `true` or `false`" => "expected true or false",
        _ if message.starts_with("wanted string or table")
            || message.starts_with("wanted exactly 1 element") =>
        {
            "expected a string in quotes"
        }
        _ if message.starts_with("data did not match any variant") => {
            "the value has none of the allowed forms"
        }
        _ => return None,
    };
    Some(text.to_owned())
}

fn found(value: &str, syntax: Syntax) -> String {
    if let Some(text) = value.strip_prefix("string ") {
        return format!("the string {text}");
    }
    if let Some(number) = value.strip_prefix("integer ").or_else(|| value.strip_prefix("floating point ")) {
        // Very large numbers are followed by their Rust type.
        let number = number.split_once(" as ").map_or(number, |(number, _)| number);
        return format!("the number {}", unquoted(number));
    }
    match value {
        "sequence" => "a list",
        "map" => table(syntax),
        "unit value" => "null",
        _ => value.strip_prefix("boolean ").map_or(value, unquoted),
    }
    .to_owned()
}

fn expected(wanted: &str, syntax: Syntax) -> String {
    match wanted {
        "a boolean" => "true or false",
        "a string" | "path string" => "a string in quotes",
        "a sequence" => "a list in square brackets",
        "a map" => table(syntax),
        "u8" => "a whole number from 0 to 255",
        "u16" => "a whole number from 0 to 65535",
        "u32" => "a whole number from 0 to 4294967295",
        "u64" | "usize" => "a whole number of 0 or more",
        "i32" | "i64" => "a whole number",
        "f32" | "f64" => "a number",
        "any valid TOML value" => "a value",
        _ if wanted.starts_with("a nonzero u") => "a whole number of 1 or more",
        _ if wanted.starts_with("struct ") => table(syntax),
        _ if wanted.starts_with("enum ") => "a string in quotes",
        _ => return wanted.replace('`', "\""),
    }
    .to_owned()
}

fn table(syntax: Syntax) -> &'static str {
    match syntax {
        Syntax::Toml => "a table",
        Syntax::Json | Syntax::Query => "an object",
    }
}

/// Removes one pair of backticks or quotation marks.
fn unquoted(text: &str) -> &str {
    let marks = ['`', '"'];
    text.strip_prefix(marks).and_then(|rest| rest.strip_suffix(marks)).unwrap_or(text)
}

#[cfg(test)]
mod tests {
    use serde::Deserialize;

    use super::*;

    #[derive(Debug, PartialEq, Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Sample {
        name: String,
        port: Option<u16>,
        on: Option<bool>,
        list: Option<Vec<String>>,
        mode: Option<SampleMode>,
        inner: Option<Box<Sample>>,
    }

    #[derive(Debug, PartialEq, Deserialize)]
    #[serde(rename_all = "lowercase")]
    enum SampleMode {
        Fast,
        Safe,
    }

    fn of_toml(text: &str) -> Reworded {
        reword(toml::from_str::<Sample>(text).expect_err("it is wrong").message(), Syntax::Toml)
    }

    #[test]
    fn a_wrong_value_is_described_without_rust_types() {
        for (text, said) in [
            ("name = 7", "expected a string in quotes, but found the number 7"),
            ("name = true", "expected a string in quotes, but found true"),
            ("name = []", "expected a string in quotes, but found a list"),
            ("port = -1", "expected a whole number from 0 to 65535, but found the number -1"),
            ("on = 1.5", "expected true or false, but found the number 1.5"),
            ("list = {}", "expected a list in square brackets, but found a table"),
            ("inner = 'a, expected b'", r#"expected a table, but found the string "a, expected b""#),
            ("mode = 'slow'", r#"expected "fast" or "safe", but found "slow""#),
        ] {
            assert_eq!(of_toml(text).text, said, "{text}");
        }
    }

    #[test]
    fn missing_and_unknown_names_are_told_apart() {
        assert_eq!(of_toml("on = true").missing.as_deref(), Some("name"));
        assert_eq!(of_toml("nmae = 'x'").allowed.as_deref(), Some("name, port, on, list, mode, inner"));
    }

    #[test]
    fn a_message_of_our_own_is_kept() {
        let own = "\"64MB\" is not a size, expected KiB";
        assert_eq!(reword(own, Syntax::Toml).text, own);
    }
}
