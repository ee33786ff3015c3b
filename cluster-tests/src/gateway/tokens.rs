//! Signs the JSON Web Tokens of test clients.

use std::time::{SystemTime, UNIX_EPOCH};

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use jsonwebtoken::{EncodingKey, Header};
use serde_json::{Value, json};

/// The HS256 key of all test applications.
pub(super) const SECRET: &str = "the key that signs the tokens of the gateway's tests";

/// Returns the key set that accepts the tokens of [`token`].
pub(super) fn key_set() -> String {
    let key = BASE64_URL_SAFE_NO_PAD.encode(SECRET);
    json!({ "keys": [{ "kty": "oct", "kid": "test", "alg": "HS256", "k": key }] }).to_string()
}

/// Returns the current time as the claim `exp` counts it.
pub fn unix_seconds() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).expect("the clock is set").as_secs()
}

/// Returns a signed token. Unless the claims say otherwise, it is for the application `shop` and lasts an hour.
pub fn token(mut claims: Value) -> String {
    let members = claims.as_object_mut().expect("claims are an object");
    members.entry("aud").or_insert_with(|| json!("shop"));
    members.entry("exp").or_insert_with(|| json!(unix_seconds() + 3600));
    let header = Header { kid: Some("test".to_owned()), ..Header::default() };
    let key = EncodingKey::from_secret(SECRET.as_bytes()).expect("the secret is long enough");
    jsonwebtoken::encode(&header, &claims, &key).expect("HS256 signs any claims")
}
