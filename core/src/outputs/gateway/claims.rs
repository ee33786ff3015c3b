//! The claims of a client's JSON Web Token.

use serde_json::{Map, Value};

/// The claims that change whenever a token is renewed. Rules may not use them.
pub(super) const RENEWED_CLAIMS: [&str; 4] = ["exp", "iat", "nbf", "jti"];

/// The claims of a verified token. The default stands for a client without a token.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Claims(Option<Map<String, Value>>);

impl Claims {
    pub fn new(claims: Map<String, Value>) -> Claims {
        Claims(Some(claims))
    }

    pub fn is_anonymous(&self) -> bool {
        self.0.is_none()
    }

    /// The claim `sub`, by which the limits count a user.
    pub fn subject(&self) -> Option<&str> {
        self.0.as_ref()?.get("sub")?.as_str()
    }

    /// Whether every rule gives the same result for both.
    pub fn grants_the_same_as(&self, other: &Claims) -> bool {
        let is_within = |one: &Claims, other: &Claims| {
            let mut lasting =
                one.0.iter().flatten().filter(|(name, _)| !RENEWED_CLAIMS.contains(&name.as_str()));
            lasting.all(|(name, value)| other.get(std::slice::from_ref(name)) == Some(value))
        };
        self.is_anonymous() == other.is_anonymous() && is_within(self, other) && is_within(other, self)
    }

    /// The claim `$a.b` has the path `["a", "b"]`.
    pub fn get(&self, path: &[String]) -> Option<&Value> {
        let (first, rest) = path.split_first()?;
        rest.iter().try_fold(self.0.as_ref()?.get(first)?, |value, name| value.as_object()?.get(name))
    }
}
