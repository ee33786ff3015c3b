//! The server's side of SASL PLAIN and SCRAM, for tests. Sources: RFC 4616 and RFC 5802.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hmac::{Hmac, Mac};
use sha2::{Digest, Sha256, Sha512};

const SALT: &[u8] = b"salt of the tests";
const ITERATIONS: u32 = 4_096;

/// One client's login.
pub(super) struct SaslExchange<'a> {
    pub mechanism: &'a str,
    pub user: &'a str,
    pub password: &'a str,
    /// The first messages of both sides, once they have been exchanged.
    pub first: Option<String>,
    pub is_done: bool,
}

impl SaslExchange<'_> {
    /// Returns the reply to the client's message, or `None` if the login has failed.
    pub fn reply_to(&mut self, message: &str) -> Option<String> {
        if self.mechanism == "PLAIN" {
            self.is_done = message.ends_with(&format!("\0{}\0{}", self.user, self.password));
            return self.is_done.then(String::new);
        }
        let Some(first) = &self.first else {
            let bare = message.strip_prefix("n,,")?;
            let nonce = bare.strip_prefix(&format!("n={},r=", self.user))?;
            let reply = format!("r={nonce}server,s={},i={ITERATIONS}", STANDARD.encode(SALT));
            self.first = Some(format!("{bare},{reply}"));
            return Some(reply);
        };
        let (last, proof) = message.rsplit_once(",p=")?;
        let (signed, salted) = (format!("{first},{last}"), self.salted_password());
        let client_key = self.hmac(&salted, b"Client Key");
        let expected = xor(&client_key, &self.hmac(&self.hash(&client_key), signed.as_bytes()));
        let signature = self.hmac(&self.hmac(&salted, b"Server Key"), signed.as_bytes());
        self.is_done = STANDARD.encode(expected) == proof;
        self.is_done.then(|| format!("v={}", STANDARD.encode(signature)))
    }

    fn salted_password(&self) -> Vec<u8> {
        let mut round = self.hmac(self.password.as_bytes(), &[SALT, &[0, 0, 0, 1]].concat());
        let mut sum = round.clone();
        for _ in 1..ITERATIONS {
            round = self.hmac(self.password.as_bytes(), &round);
            sum = xor(&sum, &round);
        }
        sum
    }

    fn hash(&self, bytes: &[u8]) -> Vec<u8> {
        if self.mechanism.ends_with("512") {
            Sha512::digest(bytes).to_vec()
        } else {
            Sha256::digest(bytes).to_vec()
        }
    }

    fn hmac(&self, key: &[u8], bytes: &[u8]) -> Vec<u8> {
        const ANY: &str = "HMAC accepts keys of any length";
        if self.mechanism.ends_with("512") {
            Hmac::<Sha512>::new_from_slice(key)
                .expect(ANY)
                .chain_update(bytes)
                .finalize()
                .into_bytes()
                .to_vec()
        } else {
            Hmac::<Sha256>::new_from_slice(key)
                .expect(ANY)
                .chain_update(bytes)
                .finalize()
                .into_bytes()
                .to_vec()
        }
    }
}

fn xor(left: &[u8], right: &[u8]) -> Vec<u8> {
    left.iter().zip(right).map(|(left, right)| left ^ right).collect()
}
