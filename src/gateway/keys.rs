//! Loads the keys that sign an application's tokens, from a JSON Web Key Set (RFC 7517) in a file or at an HTTPS URL,
//! and keeps them current while the identity provider rotates them.

use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use jsonwebtoken::jwk::Jwk;
use jsonwebtoken::{Algorithm, DecodingKey};
use reqwest::{Client, Url};
use rustls::RootCertStore;
use serde_json::Value;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep};
use weft_actors::task;

use crate::config::{ConfigProblem, KeySetSource, SecurityFile};
use crate::peer::pem;
use crate::peer::reload::Watched;

const SET_BYTES_MAX: usize = 1 << 20;
/// A token that names no key is tried with each of them, so their number is limited.
const KEYS_MAX: usize = 100;
/// RFC 7518, section 3.2, requires this for HS256.
const SECRET_BYTES_MIN: usize = 32;
const FETCH_WITHIN: Duration = Duration::from_secs(5);
/// A key that the provider has withdrawn is accepted for at most this long.
const FETCH_EVERY: Duration = Duration::from_secs(300);
/// The least time between two downloads, however many tokens name unknown keys.
const FETCH_PAUSE: Duration = Duration::from_secs(5);
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// One key, and the only algorithm with which it may be used.
pub(super) struct SigningKey {
    pub id: Option<String>,
    pub algorithm: Algorithm,
    pub key: DecodingKey,
}

/// The usable keys of a set. There is at least one.
pub(super) struct KeySet {
    pub keys: Vec<SigningKey>,
    document: Value,
}

impl KeySet {
    /// Keys that are not for signatures, or of an unknown kind, are skipped.
    fn parse(bytes: &[u8], allows_secrets: bool) -> Result<KeySet, &'static str> {
        let bytes = bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(bytes);
        let document: Value = serde_json::from_slice(bytes).map_err(|_| "it is not valid JSON")?;
        let listed = document["keys"].as_array().ok_or("it has no list named keys")?;
        if listed.len() > KEYS_MAX {
            return Err("it has more than 100 keys");
        }
        let allowed = listed.iter().filter(|key| allows_secrets || key["kty"] != "oct");
        let keys: Vec<SigningKey> = allowed.filter_map(signing_key).collect();
        if keys.is_empty() {
            return Err(
                "it has no RSA, P-256, P-384 or Ed25519 signing key, and no secret of at least 32 bytes",
            );
        }
        Ok(KeySet { keys, document })
    }
}

fn signing_key(written: &Value) -> Option<SigningKey> {
    let usual = match (written["kty"].as_str()?, written["crv"].as_str()) {
        ("RSA", _) => Algorithm::RS256,
        ("EC", Some("P-256")) => Algorithm::ES256,
        ("EC", Some("P-384")) => Algorithm::ES384,
        ("OKP", Some("Ed25519")) => Algorithm::EdDSA,
        ("oct", _) => Algorithm::HS256,
        _ => return None,
    };
    let algorithm = written["alg"].as_str().map_or(Some(usual), |name| name.parse().ok())?;
    let jwk: Jwk = serde_json::from_value(written.clone()).ok()?;
    let key = DecodingKey::from_jwk(&jwk).ok()?;
    let is_weak = usual == Algorithm::HS256 && key.try_get_as_bytes().ok()?.len() < SECRET_BYTES_MIN;
    let is_for_signing = written["use"].as_str().is_none_or(|usage| usage == "sig");
    let is_usable = is_for_signing && !is_weak && algorithm.family() == key.family();
    is_usable.then_some(SigningKey { id: jwk.common.key_id, algorithm, key })
}

/// The current keys of one application.
pub(super) struct KeyStore {
    app: String,
    origin: KeyOrigin,
    /// `None` until the first download succeeds.
    current: RwLock<Option<Arc<KeySet>>>,
}

enum KeyOrigin {
    File(Watched<KeySet>),
    Url { client: Client, url: Url, last: Mutex<Option<LastFetch>> },
}

#[derive(Clone, Copy)]
struct LastFetch {
    ended: Instant,
    has_failed: bool,
}

impl KeyStore {
    /// Reads a file at once. A URL is not requested yet.
    pub fn open(app: &str, source: &KeySetSource) -> Result<Arc<KeyStore>, ConfigProblem> {
        let (origin, current) = match source {
            KeySetSource::File(file) => {
                let own = file.clone();
                let watched = Watched::open("tokens.jwks", vec![file.clone()], move || read(&own))?;
                let keys = watched.get();
                (KeyOrigin::File(watched), Some(keys))
            }
            KeySetSource::Url { url, ca } => {
                let cas = ca.as_ref().map_or(Ok(RootCertStore::empty()), pem::authorities)?;
                let client = weft_sinks::webhook_client(cas).timeout(FETCH_WITHIN).build();
                let client = client.map_err(|error| ConfigProblem::WrongType {
                    key: format!("apps.{app}.tokens.jwks"),
                    cause: format!("no HTTP client can be created for it: {error}"),
                })?;
                (KeyOrigin::Url { client, url: url.clone(), last: Mutex::new(None) }, None)
            }
        };
        Ok(Arc::new(KeyStore { app: app.to_owned(), origin, current: RwLock::new(current) }))
    }

    pub fn current(&self) -> Option<Arc<KeySet>> {
        self.current.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Loads the keys again because a token names an unknown one, unless that has just been done.
    pub async fn look_for_new(self: &Arc<Self>) -> Option<Arc<KeySet>> {
        let store = self.clone();
        // A client that hangs up must not cancel the download for which others wait.
        let _ = task::spawn(async move { store.refresh(FETCH_PAUSE).await }).await;
        self.current()
    }

    /// Notices keys that are added or withdrawn.
    pub async fn keep_current(&self) {
        loop {
            self.refresh(FETCH_EVERY).await;
            sleep(LOOK_EVERY).await;
        }
    }

    /// A download that is younger than `age_max` is not repeated. After a failure, the previous keys stay in use.
    async fn refresh(&self, age_max: Duration) {
        let keys = match &self.origin {
            KeyOrigin::File(watched) => watched.get(),
            KeyOrigin::Url { client, url, last } => {
                let mut last = last.lock().await;
                let is_recent = |last: LastFetch| {
                    last.ended.elapsed() < if last.has_failed { FETCH_PAUSE } else { age_max }
                };
                if last.is_some_and(is_recent) {
                    return;
                }
                let fetched = fetch(client, url).await;
                let before = last.replace(LastFetch { ended: Instant::now(), has_failed: fetched.is_err() });
                match fetched {
                    Ok(keys) => self.replace(Arc::new(keys)),
                    Err(_) if before.is_some_and(|before| before.has_failed) => {}
                    Err(cause) => tracing::warn!(
                        app = self.app,
                        "cannot load the keys at tokens.jwks: {cause}; the node keeps those it has, and tries again"
                    ),
                }
                return;
            }
        };
        self.replace(keys);
    }

    /// An unchanged set is kept, together with what is known about the tokens that it has verified.
    fn replace(&self, keys: Arc<KeySet>) {
        if self.current().is_none_or(|known| !Arc::ptr_eq(&known, &keys) && known.document != keys.document) {
            *self.current.write().unwrap_or_else(PoisonError::into_inner) = Some(keys);
        }
    }
}

fn read(SecurityFile { key, path }: &SecurityFile) -> Result<KeySet, ConfigProblem> {
    let (key, path) = (key.clone(), path.clone());
    match std::fs::read(&path) {
        Err(error) => Err(ConfigProblem::FileUnreadable { key, path, cause: error.to_string() }),
        Ok(bytes) => KeySet::parse(&bytes, true).map_err(|cause| ConfigProblem::FileUnfit {
            key,
            path,
            cause: cause.to_owned(),
            fix: "put a JSON Web Key Set into the file",
        }),
    }
}

/// Secrets are ignored, because others can download the same URL.
async fn fetch(client: &Client, url: &Url) -> Result<KeySet, String> {
    let failed = |error: reqwest::Error| crate::cause::root_cause(&error.without_url());
    let mut response = client.get(url.clone()).send().await.map_err(failed)?;
    if !response.status().is_success() {
        return Err(format!("the server answered with status {}", response.status()));
    }
    let mut bytes = Vec::new();
    while let Some(chunk) = response.chunk().await.map_err(failed)? {
        if bytes.len() + chunk.len() > SET_BYTES_MAX {
            return Err("the response is larger than 1 MiB".to_owned());
        }
        bytes.extend_from_slice(&chunk);
    }
    KeySet::parse(&bytes, false).map_err(str::to_owned)
}
