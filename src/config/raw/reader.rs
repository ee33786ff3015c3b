//! Reads parsed TOML into the types of the configuration, and describes a mismatch in the configuration's own terms.
//!
//! The deserializer of the `toml` crate reports mismatches as text about Rust types. It also takes a list or a date for a
//! table, and then blames a key that nobody wrote.

use std::fmt::Display;

use serde::de::value::{MapDeserializer, SeqDeserializer, StrDeserializer};
use serde::de::{self, DeserializeOwned, Deserializer, Expected, IntoDeserializer, Unexpected, Visitor};
use toml::de::{DeTable, DeValue};

use crate::config::error::ConfigProblem;

/// Any value in these sections may be a password, a key or a token.
const SECRET_SECTIONS: [&str; 3] = ["admin", "alerts", "tracing"];

/// # Errors
/// A key is unknown or missing, or has a value of the wrong type.
pub(super) fn read<T: DeserializeOwned>(document: DeTable<'_>) -> Result<T, ConfigProblem> {
    let document = DeValue::Table(document);
    let root = TomlReader { key: String::new(), value: &document };
    T::deserialize(root.clone()).map_err(|error| root.problem(error))
}

/// An error that a `Deserialize` implementation raised. It lacks the key, which only the reader of the value
/// knows.
#[derive(Debug, thiserror::Error)]
enum ShapeError {
    #[error("expected {0}")]
    Expected(String),
    #[error("{0} is missing")]
    Missing(&'static str),
    #[error("{name} is unknown")]
    Unknown { name: String, allowed: &'static [&'static str] },
    #[error("{0}")]
    Invalid(String),
    /// The reader of an inner value has already named the key.
    #[error("{0}")]
    Named(ConfigProblem),
}

impl de::Error for ShapeError {
    fn custom<T: Display>(cause: T) -> ShapeError {
        ShapeError::Invalid(cause.to_string())
    }

    fn invalid_type(_: Unexpected<'_>, expected: &dyn Expected) -> ShapeError {
        ShapeError::Expected(expected.to_string())
    }

    fn invalid_value(_: Unexpected<'_>, expected: &dyn Expected) -> ShapeError {
        ShapeError::Expected(expected.to_string())
    }

    fn unknown_variant(_: &str, choices: &'static [&'static str]) -> ShapeError {
        ShapeError::Expected(one_of(choices))
    }

    fn unknown_field(name: &str, allowed: &'static [&'static str]) -> ShapeError {
        ShapeError::Unknown { name: name.to_owned(), allowed }
    }

    fn missing_field(name: &'static str) -> ShapeError {
        ShapeError::Missing(name)
    }
}

fn one_of(choices: &[&str]) -> String {
    let quoted = Vec::from_iter(choices.iter().map(|choice| format!("{choice:?}"))).join(", ");
    if choices.len() == 1 { quoted } else { format!("one of {quoted}") }
}

/// A value with its full key, such as `channels.orders.transform[0].table`.
#[derive(Clone)]
struct TomlReader<'a, 'text> {
    key: String,
    value: &'a DeValue<'text>,
}

impl TomlReader<'_, '_> {
    fn key_of(&self, name: &str) -> String {
        if self.key.is_empty() { name.to_owned() } else { format!("{}.{name}", self.key) }
    }

    fn problem(&self, error: ShapeError) -> ConfigProblem {
        let wrong = |cause: String| ConfigProblem::WrongType { key: self.key.clone(), cause };
        match error {
            ShapeError::Expected(expected) => {
                wrong(format!("expected {expected}, but found {}", self.found()))
            }
            ShapeError::Invalid(cause) => wrong(cause),
            ShapeError::Missing(name) => ConfigProblem::Missing { key: self.key_of(name) },
            ShapeError::Unknown { name, allowed } => {
                ConfigProblem::UnknownKey { key: self.key_of(&name), allowed: allowed.join(", ") }
            }
            ShapeError::Named(problem) => problem,
        }
    }

    fn named(&self, error: ShapeError) -> ShapeError {
        ShapeError::Named(self.problem(error))
    }

    /// Describes the value, without quoting what may be a secret.
    fn found(&self) -> String {
        const HIDDEN: &str = "(not shown, because it may be a secret)";
        let is_secret = self.key.split('.').next().is_some_and(|section| SECRET_SECTIONS.contains(&section));
        match self.value {
            DeValue::String(text) if is_secret || text.contains("://") => format!("a string {HIDDEN}"),
            DeValue::String(text) => format!("the string {text:?}"),
            DeValue::Integer(_) | DeValue::Float(_) if is_secret => format!("a number {HIDDEN}"),
            DeValue::Integer(number) => format!("the number {number}"),
            DeValue::Float(number) => format!("the number {number}"),
            DeValue::Boolean(value) => value.to_string(),
            DeValue::Datetime(_) => "a date or time without quotes".to_owned(),
            DeValue::Array(_) => "a list".to_owned(),
            DeValue::Table(_) => "a table".to_owned(),
        }
    }

    /// Gives the value to the visitor if it has the right type.
    fn visit_if<'de, V: Visitor<'de>>(
        self,
        fits: bool,
        expected: &str,
        visitor: V,
    ) -> Result<V::Value, ShapeError> {
        if fits {
            self.deserialize_any(visitor)
        } else {
            Err(self.named(ShapeError::Expected(expected.to_owned())))
        }
    }
}

impl<'de> IntoDeserializer<'de, ShapeError> for TomlReader<'_, '_> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

impl<'de> Deserializer<'de> for TomlReader<'_, '_> {
    type Error = ShapeError;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ShapeError> {
        let visited: Result<V::Value, ShapeError> = match self.value {
            DeValue::String(text) => visitor.visit_str(text),
            DeValue::Integer(number) => match i64::from_str_radix(number.as_str(), number.radix()) {
                Ok(number) => visitor.visit_i64(number),
                Err(_) => Err(ShapeError::Invalid("the number has too many digits".to_owned())),
            },
            DeValue::Boolean(value) => visitor.visit_bool(*value),
            // No key takes one of these.
            DeValue::Float(_) | DeValue::Datetime(_) => {
                Err(de::Error::invalid_type(Unexpected::Other("value"), &visitor))
            }
            DeValue::Array(items) => {
                let items = items.iter().enumerate().map(|(index, item)| TomlReader {
                    key: format!("{}[{index}]", self.key),
                    value: item.get_ref(),
                });
                visitor.visit_seq(SeqDeserializer::<_, ShapeError>::new(items))
            }
            DeValue::Table(table) => {
                let entries = table.iter().map(|(name, value)| {
                    let name: &str = name.get_ref();
                    (name, TomlReader { key: self.key_of(name), value: value.get_ref() })
                });
                visitor.visit_map(MapDeserializer::<_, ShapeError>::new(entries))
            }
        };
        visited.map_err(|error| self.named(error))
    }

    /// TOML has no null, so a value that is present is set.
    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ShapeError> {
        visitor.visit_some(self)
    }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ShapeError> {
        let fits = self.value.is_bool();
        self.visit_if(fits, "true or false", visitor)
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ShapeError> {
        let fits = self.value.is_str();
        self.visit_if(fits, "a string in quotes", visitor)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ShapeError> {
        let fits = self.value.is_array();
        self.visit_if(fits, "a list in square brackets", visitor)
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ShapeError> {
        let fits = self.value.is_table();
        self.visit_if(fits, "a table", visitor)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        keys: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, ShapeError> {
        let fits = self.value.is_table();
        self.visit_if(fits, &format!("a table (its keys are: {})", keys.join(", ")), visitor)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        choices: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, ShapeError> {
        let chosen = match self.value.as_str() {
            Some(text) => visitor.visit_enum(StrDeserializer::<ShapeError>::new(text)),
            None => Err(ShapeError::Expected(one_of(choices))),
        };
        chosen.map_err(|error| self.named(error))
    }

    serde::forward_to_deserialize_any! {
        i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str bytes byte_buf unit unit_struct newtype_struct tuple
        tuple_struct identifier ignored_any
    }
}
