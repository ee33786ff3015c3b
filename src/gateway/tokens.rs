//! Verifies the JSON Web Tokens of an application's clients.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::{Header, Validation};
use serde_json::{Map, Value};
use weft_core::outputs::gateway::claims::Claims;

use super::keys::{KeySet, KeyStore, SigningKey};
use super::problem::{GatewayProblem, ProblemCode};
use crate::config::{ConfigProblem, TokenSettings};

const TOKEN_BYTES_MAX: usize = 16 << 10;
/// The total size of the tokens whose verification is remembered.
const REMEMBERED_BYTES_MAX: usize = 8 << 20;
/// A later `exp` is treated as this time (the year 2100), so that deadlines can be computed from it.
const EXPIRY_MAX_S: f64 = 4_102_444_800.0;

/// Who sent a request.
#[derive(Debug, Clone, Default)]
pub struct AppCaller {
    /// Empty if the request has no token.
    pub claims: Arc<Claims>,
    /// `None` if the request has no token.
    pub expires: Option<SystemTime>,
}

/// Verifies the tokens of one application.
pub struct TokenVerifier {
    settings: TokenSettings,
    keys: Arc<KeyStore>,
    /// A client sends the same token with every poll, and checking a signature costs more than answering the poll.
    remembered: Mutex<VerifiedTokens>,
}

#[derive(Default)]
struct VerifiedTokens {
    /// The keys that verified them.
    keys: Option<Arc<KeySet>>,
    callers: HashMap<Box<str>, AppCaller>,
    bytes: usize,
}

impl VerifiedTokens {
    fn are_of(&self, keys: &Arc<KeySet>) -> bool {
        self.keys.as_ref().is_some_and(|own| Arc::ptr_eq(own, keys))
    }
}

impl TokenVerifier {
    /// # Errors
    /// The file with the keys or the CAs is missing or invalid.
    pub fn open(app: &str, settings: TokenSettings) -> Result<TokenVerifier, ConfigProblem> {
        Ok(TokenVerifier {
            keys: KeyStore::open(app, &settings.keys)?,
            settings,
            remembered: Mutex::default(),
        })
    }

    pub fn settings(&self) -> &TokenSettings {
        &self.settings
    }

    /// Whether any keys have been loaded.
    pub fn has_keys(&self) -> bool {
        self.keys.current().is_some()
    }

    /// Follows the rotation of the keys. It never returns.
    pub async fn keep_current(&self) {
        self.keys.keep_current().await;
    }

    /// # Errors
    /// The token is not valid now, or the keys could not be loaded yet.
    pub async fn verify(&self, token: &str) -> Result<AppCaller, GatewayProblem> {
        if token.len() > TOKEN_BYTES_MAX {
            return Err(refused("the token is longer than 16 KiB"));
        }
        let caller = match self.recall(token) {
            Some(caller) => caller,
            None => self.verify_new(token).await?,
        };
        if caller.expires.is_none_or(|expires| expires <= SystemTime::now()) {
            return Err(expired());
        }
        Ok(caller)
    }

    fn remembered(&self) -> MutexGuard<'_, VerifiedTokens> {
        self.remembered.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn recall(&self, token: &str) -> Option<AppCaller> {
        let (keys, remembered) = (self.keys.current()?, self.remembered());
        remembered.callers.get(token).filter(|_| remembered.are_of(&keys)).cloned()
    }

    async fn verify_new(&self, token: &str) -> Result<AppCaller, GatewayProblem> {
        let header = jsonwebtoken::decode_header(token)
            .map_err(|_| refused("the token is not a signed JSON Web Token"))?;
        let keys = match self.keys.current().filter(|set| set.keys.iter().any(|key| fits(key, &header))) {
            Some(keys) => Some(keys),
            None => self.keys.look_for_new().await,
        };
        let keys = keys.ok_or_else(|| {
            GatewayProblem::new(ProblemCode::Unavailable, "the application's keys could not be loaded yet")
        })?;
        let mut refusal = refused("the token is not signed with one of the application's keys");
        for key in keys.keys.iter().filter(|key| fits(key, &header)) {
            match jsonwebtoken::decode::<Map<String, Value>>(token, &key.key, &self.validation(key)) {
                Ok(decoded) => return Ok(self.remember(token, &keys, decoded.claims)),
                Err(error) => refusal = reason(error.kind()).unwrap_or(refusal),
            }
        }
        Err(refusal)
    }

    /// The library allows a minute for the difference between clocks. That is kept for `nbf` only.
    fn validation(&self, key: &SigningKey) -> Validation {
        let mut validation = Validation::new(key.algorithm);
        validation.validate_nbf = true;
        validation.set_audience(&[&self.settings.audience]);
        validation.set_required_spec_claims(&["exp", "aud"]);
        if let Some(issuer) = &self.settings.issuer {
            validation.set_issuer(&[issuer]);
            validation.required_spec_claims.insert("iss".to_owned());
        }
        validation
    }

    fn remember(&self, token: &str, keys: &Arc<KeySet>, claims: Map<String, Value>) -> AppCaller {
        let seconds = claims.get("exp").and_then(Value::as_f64).unwrap_or_default().clamp(0.0, EXPIRY_MAX_S);
        let expires = Some(UNIX_EPOCH + Duration::from_secs_f64(seconds));
        let caller = AppCaller { claims: Arc::new(Claims::new(claims)), expires };
        let mut remembered = self.remembered();
        if !remembered.are_of(keys) || remembered.bytes > REMEMBERED_BYTES_MAX {
            *remembered = VerifiedTokens { keys: Some(keys.clone()), ..VerifiedTokens::default() };
        }
        remembered.bytes += token.len();
        remembered.callers.insert(token.into(), caller.clone());
        caller
    }
}

/// The key decides the algorithm. Otherwise a token could have a public key used as a shared secret.
fn fits(key: &SigningKey, header: &Header) -> bool {
    key.algorithm == header.alg && (key.id.is_none() || header.kid.is_none() || key.id == header.kid)
}

/// Explains why a token with a valid signature is refused.
fn reason(kind: &ErrorKind) -> Option<GatewayProblem> {
    Some(match kind {
        ErrorKind::ExpiredSignature => expired(),
        ErrorKind::ImmatureSignature => refused("the token is not valid yet"),
        ErrorKind::InvalidAudience => refused("the claim aud of the token is not the application's audience"),
        ErrorKind::InvalidIssuer => refused("the claim iss of the token is not the application's issuer"),
        ErrorKind::MissingRequiredClaim(name) => refused(format!("the token has no valid claim {name}")),
        _ => return None,
    })
}

fn refused(detail: impl Into<String>) -> GatewayProblem {
    GatewayProblem::new(ProblemCode::Unauthorized, detail)
}

fn expired() -> GatewayProblem {
    GatewayProblem::new(ProblemCode::Expired, "the token has expired")
}
