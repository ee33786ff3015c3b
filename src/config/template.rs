//! Configuration strings that refer to environment variables as `${NAME}`, and the handling of secrets: a
//! wrapper that is never printed, and the reading of password files.

use std::fmt;
use std::io::Read;
use std::path::Path;

use super::error::ConfigProblem;

/// A string of the configuration in which `${NAME}` stands for an environment variable. It is
/// resolved only where it is used, so that a node needs no secret of another site.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Template {
    key: String,
    parts: Vec<TemplatePart>,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum TemplatePart {
    Literal(String),
    Variable(String),
}

/// Looks an environment variable up.
pub type Lookup<'a> = &'a dyn Fn(&str) -> Option<String>;

/// The environment of this process.
pub fn process_environment(name: &str) -> Option<String> {
    std::env::var(name).ok()
}

impl Template {
    /// Reads `text`, the value of `key`. Only `${` is special.
    pub(super) fn parse(key: &str, text: &str) -> Result<Template, ConfigProblem> {
        let malformed = |cause: &str| ConfigProblem::Malformed {
            key: key.to_owned(),
            cause: cause.to_owned(),
            allowed: "${NAME}, where NAME has only letters, digits and _, and does not start with a digit"
                .to_owned(),
        };
        let mut parts = Vec::new();
        let mut rest = text;
        while let Some(start) = rest.find("${") {
            if start > 0 {
                parts.push(TemplatePart::Literal(rest[..start].to_owned()));
            }
            let after = &rest[start + 2..];
            let end = after.find('}').ok_or_else(|| malformed("it has \"${\" without a closing \"}\""))?;
            let name = &after[..end];
            let valid = !name.is_empty() && name.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'_');
            if !valid || name.as_bytes()[0].is_ascii_digit() {
                return Err(malformed("it has an invalid variable name"));
            }
            parts.push(TemplatePart::Variable(name.to_owned()));
            rest = &after[end + 1..];
        }
        if !rest.is_empty() {
            parts.push(TemplatePart::Literal(rest.to_owned()));
        }
        Ok(Template { key: key.to_owned(), parts })
    }

    /// The text with every literal part changed by `change`; variables are taken as they are.
    pub(super) fn map_literals(
        mut self,
        change: impl Fn(&str) -> Result<String, ConfigProblem>,
    ) -> Result<Self, ConfigProblem> {
        for part in &mut self.parts {
            if let TemplatePart::Literal(text) = part {
                *text = change(text)?;
            }
        }
        Ok(self)
    }

    /// The text, if no variable is in it.
    pub(super) fn literal(&self) -> Option<&str> {
        match self.parts.as_slice() {
            [] => Some(""),
            [TemplatePart::Literal(text)] => Some(text),
            _ => None,
        }
    }

    /// The text with the variables' values in it.
    ///
    /// # Errors
    /// A variable that is not set.
    pub fn resolve(&self, lookup: Lookup<'_>) -> Result<String, ConfigProblem> {
        let mut text = String::new();
        for part in &self.parts {
            match part {
                TemplatePart::Literal(literal) => text.push_str(literal),
                TemplatePart::Variable(name) => text.push_str(&lookup(name).ok_or_else(|| {
                    ConfigProblem::VariableNotSet { key: self.key.clone(), name: name.clone() }
                })?),
            }
        }
        Ok(text)
    }

    /// The key that the text is the value of.
    pub(super) fn key(&self) -> &str {
        &self.key
    }
}

impl fmt::Display for Template {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.parts.iter().try_for_each(|part| match part {
            TemplatePart::Literal(text) => f.write_str(text),
            TemplatePart::Variable(name) => write!(f, "${{{name}}}"),
        })
    }
}

impl fmt::Debug for Template {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.to_string())
    }
}

/// A value that is never printed.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct Secret<T>(T);

impl<T> Secret<T> {
    pub fn new(value: T) -> Secret<T> {
        Secret(value)
    }

    pub fn reveal(&self) -> &T {
        &self.0
    }
}

impl<T> fmt::Debug for Secret<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("\"…\"")
    }
}

/// Longest secret file in bytes; more is not a password.
const SECRET_BYTES_MAX: u64 = 64 << 10;

/// The file's text without what editors put around it: a byte order mark, a line end.
pub(super) fn read_secret(key: &str, path: &Path) -> Result<String, ConfigProblem> {
    let unreadable =
        |cause: String| ConfigProblem::FileUnreadable { key: key.to_owned(), path: path.to_owned(), cause };
    let file = std::fs::File::open(path).map_err(|error| unreadable(error.to_string()))?;
    let mut text = String::new();
    file.take(SECRET_BYTES_MAX).read_to_string(&mut text).map_err(|error| unreadable(error.to_string()))?;
    let text = text.strip_prefix('\u{feff}').unwrap_or(&text);
    let text = text.strip_suffix('\n').unwrap_or(text);
    Ok(text.strip_suffix('\r').unwrap_or(text).to_owned())
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn variables_are_put_in_and_a_missing_one_is_named_with_its_key() {
        let template = Template::parse("a.b", "x$${ONE}y${TWO}").unwrap();
        let set = |name: &str| Some(format!("<{name}>"));
        assert_eq!(template.resolve(&set).unwrap(), "x$<ONE>y<TWO>");
        let one = |name: &str| (name == "ONE").then(|| "1".to_owned());
        assert_eq!(
            template.resolve(&one).unwrap_err(),
            ConfigProblem::VariableNotSet { key: "a.b".to_owned(), name: "TWO".to_owned() }
        );
    }

    #[test]
    fn odd_variables_are_refused() {
        for text in ["${", "${}", "${A B}", "a${1}", "${A", "${Ä}"] {
            assert!(Template::parse("k", text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_secret_is_not_printed() {
        assert_eq!(format!("{:?}", Secret::new("hunter2")), "\"…\"");
    }
}
