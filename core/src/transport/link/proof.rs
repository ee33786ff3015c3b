//! Mutual authentication at the start of a peer connection. Two nodes prove to each other that they know the
//! cluster's token.
//!
//! Each side sends a nonce, and then an HMAC-SHA256 (RFC 2104) over its role, both nonces and the names. A
//! proof can therefore neither be replayed nor be reflected to its sender. The layout is the same in all
//! protocol versions, so incompatible nodes learn of that only after they have authenticated.
//!
//! | Step | From | Bytes | Meaning |
//! |---|---|---|---|
//! | 1 | caller | 0..8 | The preamble of [`codec`](super::codec), with byte 6 set to 1. |
//! | | | 8..40 | A nonce. |
//! | 2 | callee | 0..4 | `WEFT` |
//! | | | 4..36 | A nonce. |
//! | 3 | caller | 0..65 | The cluster's name, as its length, its text and zero padding. |
//! | | | 65..130 | The caller's name in the same form. |
//! | | | 130..162 | The proof. |
//! | 4 | callee | 0..4 | `WEFT` |
//! | | | 4..69 | The callee's name. |
//! | | | 69..101 | The proof. |
//!
//! The caller reveals its names and proof first, because it dials a configured address, whereas anybody may
//! call. The connection then continues like one without a token, from the preamble. The message
//! [`FromServer::Refused`](super::message::FromServer) may replace step 2 or 4, which is unambiguous because
//! no message length reads `WEFT`.

use hmac::{Hmac, Mac};
use sha2::Sha256;

use super::codec::{MAGIC, PREAMBLE_BYTES, preamble};
use crate::transport::link::codec::TokensDiffer;

/// Length of a nonce in bytes.
pub const NONCE_BYTES: usize = 32;
/// The length of the caller's message in step 3.
pub const INTRODUCTION_BYTES: usize = 2 * NAME_BYTES + PROOF_BYTES;
/// The length of the callee's reply in step 4.
pub const ANSWER_BYTES: usize = MAGIC.len() + NAME_BYTES + PROOF_BYTES;
/// Shortest token in bytes.
pub const TOKEN_BYTES_MIN: usize = 16;

/// The size of a name field, which is a length byte and up to 64 bytes of text.
const NAME_BYTES: usize = 65;
const PROOF_BYTES: usize = 32;

/// A random value that is drawn for each connection.
pub type Nonce = [u8; NONCE_BYTES];

/// The tokens of a cluster. There are several during a token rotation. The node authenticates with the first,
/// and accepts all of them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterTokens(Vec<ClusterToken>);

impl ClusterTokens {
    /// Reads one token from each line of a file. Returns `None` if there is no token, or one is shorter than
    /// [`TOKEN_BYTES_MIN`].
    pub fn read(content: &[u8]) -> Option<ClusterTokens> {
        let lines = content.split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii);
        let tokens: Option<Vec<ClusterToken>> =
            lines.filter(|line| !line.is_empty()).map(ClusterToken::read).collect();
        tokens.filter(|tokens| !tokens.is_empty()).map(ClusterTokens)
    }

    /// Returns the token with which this node authenticates.
    pub fn own(&self) -> &ClusterToken {
        &self.0[0]
    }

    /// Returns all accepted tokens, starting with [`ClusterTokens::own`].
    pub fn iter(&self) -> std::slice::Iter<'_, ClusterToken> {
        self.0.iter()
    }
}

/// The secret that all nodes of a cluster share. Never printed.
#[derive(Clone, PartialEq, Eq)]
pub struct ClusterToken(Vec<u8>);

impl std::fmt::Debug for ClusterToken {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Token(…)")
    }
}

impl ClusterToken {
    /// Reads a token from a line, without the surrounding whitespace. Returns `None` if it is shorter than
    /// [`TOKEN_BYTES_MIN`].
    pub fn read(content: &[u8]) -> Option<ClusterToken> {
        let token = content.trim_ascii();
        (token.len() >= TOKEN_BYTES_MIN).then(|| ClusterToken(token.to_vec()))
    }

    /// Derives a key for one purpose. Its signatures reveal nothing about the keys for other purposes.
    pub fn key(&self, purpose: &str) -> [u8; 32] {
        let mut mac = mac_with(&self.0);
        mac.update(purpose.as_bytes());
        mac.finalize().into_bytes().into()
    }
}

/// The authenticated names of the calling node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Caller {
    pub cluster: String,
    pub node: String,
}

/// The inputs to the proofs of one connection.
#[derive(Debug, Clone)]
pub struct Challenge {
    key: [u8; 32],
    calling: Nonce,
    called: Nonce,
    /// The TLS channel binding (RFC 5705), or empty without TLS. It makes a proof invalid if a man in the
    /// middle forwards it to another connection.
    binding: Vec<u8>,
}

impl Challenge {
    pub fn new(token: &ClusterToken, calling: Nonce, called: Nonce, binding: &[u8]) -> Challenge {
        Challenge { key: token.key("weft peer link"), calling, called, binding: binding.to_vec() }
    }

    /// Builds the message of step 3.
    ///
    /// # Panics
    /// A name is longer than 64 bytes, which the configuration does not allow.
    pub fn introduce(&self, caller: &Caller) -> [u8; INTRODUCTION_BYTES] {
        let mut bytes = [0; INTRODUCTION_BYTES];
        put_name(&mut bytes[..NAME_BYTES], &caller.cluster);
        put_name(&mut bytes[NAME_BYTES..2 * NAME_BYTES], &caller.node);
        let proof = self.mac(b"calling", &bytes[..2 * NAME_BYTES]).finalize().into_bytes();
        bytes[2 * NAME_BYTES..].copy_from_slice(&proof);
        bytes
    }

    /// Verifies the message of step 3, and returns the caller.
    ///
    /// # Errors
    /// The proof is invalid.
    pub fn meet(&self, introduction: &[u8; INTRODUCTION_BYTES]) -> Result<Caller, TokensDiffer> {
        let (names, proof) = introduction.split_at(2 * NAME_BYTES);
        self.mac(b"calling", names).verify_slice(proof).map_err(|_| TokensDiffer)?;
        let (cluster, node) = names.split_at(NAME_BYTES);
        Ok(Caller { cluster: read_name(cluster)?, node: read_name(node)? })
    }

    /// Builds the reply of step 4 for the node `own`.
    ///
    /// # Panics
    /// See [`Challenge::introduce`].
    pub fn answer(&self, caller: &Caller, own: &str) -> [u8; ANSWER_BYTES] {
        let mut bytes = [0; ANSWER_BYTES];
        let (magic, rest) = bytes.split_at_mut(MAGIC.len());
        magic.copy_from_slice(&MAGIC);
        put_name(&mut rest[..NAME_BYTES], own);
        let proof = self.answer_mac(caller, &rest[..NAME_BYTES]).finalize().into_bytes();
        rest[NAME_BYTES..].copy_from_slice(&proof);
        bytes
    }

    /// Verifies the reply of step 4, and returns the callee's name.
    ///
    /// # Errors
    /// The proof is invalid.
    pub fn check_answer(&self, caller: &Caller, answer: &[u8; ANSWER_BYTES]) -> Result<String, TokensDiffer> {
        let (name, proof) = answer[MAGIC.len()..].split_at(NAME_BYTES);
        self.answer_mac(caller, name).verify_slice(proof).map_err(|_| TokensDiffer)?;
        read_name(name)
    }

    fn answer_mac(&self, caller: &Caller, name: &[u8]) -> Hmac<Sha256> {
        let mut names = [0; 3 * NAME_BYTES];
        put_name(&mut names[..NAME_BYTES], &caller.cluster);
        put_name(&mut names[NAME_BYTES..2 * NAME_BYTES], &caller.node);
        names[2 * NAME_BYTES..].copy_from_slice(name);
        self.mac(b"called.", &names)
    }

    /// Every input except the binding has a fixed length for each role, so their concatenation is
    /// unambiguous.
    fn mac(&self, role: &[u8; 7], names: &[u8]) -> Hmac<Sha256> {
        let mut mac = mac_with(&self.key);
        for part in [role, &self.calling[..], &self.called[..], names, &self.binding] {
            mac.update(part);
        }
        mac
    }
}

/// Builds the message of step 1.
pub fn opening(protocol: u16, nonce: &Nonce) -> [u8; PREAMBLE_BYTES + NONCE_BYTES] {
    let mut bytes = [0; PREAMBLE_BYTES + NONCE_BYTES];
    bytes[..PREAMBLE_BYTES].copy_from_slice(&preamble(protocol));
    bytes[6] = 1;
    bytes[PREAMBLE_BYTES..].copy_from_slice(nonce);
    bytes
}

/// Whether the preamble is one that a nonce follows.
pub fn is_opening(preamble: &[u8; PREAMBLE_BYTES]) -> bool {
    preamble[..4] == MAGIC && preamble[6] == 1
}

fn mac_with(key: &[u8]) -> Hmac<Sha256> {
    Hmac::new_from_slice(key).expect("HMAC takes keys of any length")
}

fn put_name(to: &mut [u8], name: &str) {
    to[0] = u8::try_from(name.len()).expect("the configuration holds names to 64 bytes");
    to[1..=name.len()].copy_from_slice(name.as_bytes());
}

fn read_name(bytes: &[u8]) -> Result<String, TokensDiffer> {
    let text = bytes.get(1..=usize::from(bytes[0])).ok_or(TokensDiffer)?;
    String::from_utf8(text.to_vec()).map_err(|_| TokensDiffer)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn token(text: &str) -> ClusterToken {
        ClusterToken::read(text.as_bytes()).expect("long enough")
    }

    fn caller() -> Caller {
        Caller { cluster: "shop".into(), node: "bj-1".into() }
    }

    fn challenge(token: &ClusterToken) -> Challenge {
        Challenge::new(token, [1; 32], [2; 32], b"tls")
    }

    #[test]
    fn both_sides_with_one_token_learn_each_others_names() {
        let (here, there) = (challenge(&token("0123456789abcdef\n")), challenge(&token("0123456789abcdef")));
        let met = there.meet(&here.introduce(&caller()));
        assert_eq!(met, Ok(caller()));
        assert_eq!(here.check_answer(&caller(), &there.answer(&caller(), "sh-1")), Ok("sh-1".to_owned()));
    }

    #[test]
    fn a_proof_holds_for_its_token_nonces_connection_and_names_alone() {
        let right = token("0123456789abcdef");
        let introduction = challenge(&right).introduce(&caller());
        let answer = challenge(&right).answer(&caller(), "sh-1");
        for other in [
            Challenge::new(&token("0123456789abcdeF"), [1; 32], [2; 32], b"tls"),
            Challenge::new(&right, [3; 32], [2; 32], b"tls"),
            Challenge::new(&right, [1; 32], [3; 32], b"tls"),
            Challenge::new(&right, [2; 32], [1; 32], b"tls"),
            Challenge::new(&right, [1; 32], [2; 32], b""),
        ] {
            assert_eq!(other.meet(&introduction), Err(TokensDiffer));
            assert_eq!(other.check_answer(&caller(), &answer), Err(TokensDiffer));
        }
        let another = Caller { node: "gz-1".into(), ..caller() };
        assert_eq!(challenge(&right).check_answer(&another, &answer), Err(TokensDiffer));
    }

    #[test]
    fn a_proof_sent_back_to_who_made_it_does_not_hold() {
        let challenge = challenge(&token("0123456789abcdef"));
        let introduction = challenge.introduce(&caller());
        let mut answer = [0; ANSWER_BYTES];
        answer[..4].copy_from_slice(&MAGIC);
        answer[4..].copy_from_slice(&introduction[NAME_BYTES..]);
        assert_eq!(challenge.check_answer(&caller(), &answer), Err(TokensDiffer));
    }

    #[test]
    fn a_token_has_sixteen_bytes_without_the_white_space_around_it() {
        assert_eq!(ClusterToken::read(b" 0123456789abcde \n"), None);
        assert_eq!(ClusterToken::read(b"\t0123456789abcdef\r\n"), Some(token("0123456789abcdef")));
        assert_eq!(format!("{:?}", token("0123456789abcdef")), "Token(…)");
        assert_ne!(token("0123456789abcdef").key("a"), token("0123456789abcdef").key("b"));
    }

    #[test]
    fn a_file_has_a_token_a_line_and_none_that_is_short() {
        let [old, new] = ["0123456789abcdef", "fedcba9876543210"].map(token);
        let tokens = ClusterTokens::read(b"\nfedcba9876543210\r\n 0123456789abcdef").expect("two");
        assert_eq!((tokens.own(), tokens.iter().collect::<Vec<_>>()), (&new, vec![&new, &old]));
        assert_eq!(ClusterTokens::read(b"0123456789abcdef\nshort\n"), None);
        assert_eq!(ClusterTokens::read(b" \n"), None);
    }

    proptest! {
        #[test]
        fn one_flipped_bit_anywhere_is_noticed(at in any::<prop::sample::Index>(), bit in 0..8) {
            let challenge = challenge(&token("0123456789abcdef"));
            let mut introduction = challenge.introduce(&caller());
            introduction[at.index(INTRODUCTION_BYTES)] ^= 1u8 << bit;
            prop_assert_eq!(challenge.meet(&introduction), Err(TokensDiffer));
            let mut answer = challenge.answer(&caller(), "sh-1");
            answer[4 + at.index(ANSWER_BYTES - 4)] ^= 1u8 << bit;
            prop_assert_eq!(challenge.check_answer(&caller(), &answer), Err(TokensDiffer));
        }
    }
}
