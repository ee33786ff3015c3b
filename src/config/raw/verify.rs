//! Deserializes a channel's `verify` key, which is either `"off"` or a table with the limits of the
//! continuous comparison.

use std::fmt;

use serde::Deserialize;
use serde::de::value::MapAccessDeserializer;
use serde::de::{self, Deserializer, MapAccess, Visitor};

use crate::config::units::{Percent, Span};

#[derive(Debug)]
pub enum RawVerify {
    Off,
    On(RawRounds),
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RawRounds {
    pub load: Option<Percent>,
    pub every: Option<Span>,
}

impl<'de> Deserialize<'de> for RawVerify {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<RawVerify, D::Error> {
        struct Verify;
        impl<'de> Visitor<'de> for Verify {
            type Value = RawVerify;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("\"off\" or a table (its keys are: load, every)")
            }

            fn visit_str<E: de::Error>(self, text: &str) -> Result<RawVerify, E> {
                match text {
                    "off" => Ok(RawVerify::Off),
                    _ => Err(E::invalid_value(de::Unexpected::Str(text), &self)),
                }
            }

            fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<RawVerify, A::Error> {
                Deserialize::deserialize(MapAccessDeserializer::new(map)).map(RawVerify::On)
            }
        }
        deserializer.deserialize_any(Verify)
    }
}
