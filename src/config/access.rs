//! Validates `[admin] tokens`: the accounts that may use a node's HTTP API, with their roles and the hashes
//! of their access tokens.

use std::fmt;
use std::str::FromStr;

use sha2::{Digest, Sha256};

use super::error::ConfigProblem;
use super::raw::{RawAdmin, RawToken};
use super::role::Role;

/// Longest name of a token in bytes.
const NAME_BYTES_MAX: usize = 64;
/// The prefix of a hash in the configuration. Another hash function would get another prefix.
const SCHEME: &str = "sha256:";

/// An account that may use the HTTP API.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Account {
    /// The name appears in the audit log. A client certificate for this name can be used instead of the
    /// token.
    pub name: String,
    pub role: Role,
    /// `None` if the account authenticates only with a client certificate.
    pub hash: Option<TokenHash>,
    /// The feeds that the account may read. An admin may read all feeds.
    pub feeds: Vec<String>,
}

/// The SHA-256 hash of a token's text. A fast hash is enough, because tokens are random and cannot be
/// guessed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TokenHash([u8; 32]);

impl TokenHash {
    pub fn of(token: &str) -> TokenHash {
        TokenHash(Sha256::digest(token).into())
    }

    /// Returns whether this is the hash of `token`. The comparison takes constant time.
    pub fn is_of(&self, token: &str) -> bool {
        let other = TokenHash::of(token);
        let differing = self.0.iter().zip(&other.0).fold(0, |all, (own, other)| all | (own ^ other));
        std::hint::black_box(differing) == 0
    }
}

impl fmt::Display for TokenHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{SCHEME}{}", hex::encode(self.0))
    }
}

/// The text is not a token hash in the format that `weft token` prints.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NoHash;

impl FromStr for TokenHash {
    type Err = NoHash;

    fn from_str(text: &str) -> Result<TokenHash, NoHash> {
        let mut hash = [0; 32];
        hex::decode_to_slice(text.strip_prefix(SCHEME).ok_or(NoHash)?, &mut hash).map_err(|_| NoHash)?;
        Ok(TokenHash(hash))
    }
}

/// Checks `[admin] tokens`.
pub(super) fn accounts(raw: &RawAdmin) -> Result<Vec<Account>, ConfigProblem> {
    let by_certificate = raw.tls.as_ref().is_some_and(|tls| tls.ca.is_some());
    let mut accounts: Vec<Account> = Vec::new();
    for (number, token) in raw.tokens.iter().flatten().enumerate() {
        let key = |field: &str| format!("admin.tokens[{number}].{field}");
        let account = account(&key, token, by_certificate)?;
        if let Some(other) = accounts.iter().position(|other| other.name == account.name) {
            return Err(ConfigProblem::Clash {
                key: key("name"),
                other: format!("admin.tokens[{other}].name"),
                what: format!("both tokens have the name {}", account.name),
                fix: "give each token its own name".to_owned(),
            });
        }
        accounts.push(account);
    }
    if !accounts.is_empty() && accounts.iter().all(|account| account.role < Role::Admin) {
        return Err(ConfigProblem::Malformed {
            key: "admin.tokens".to_owned(),
            cause: "no token has the role admin, so nobody could change the configuration again".to_owned(),
            allowed:
                "at least one admin token, which you can create with weft token --name deploy --role admin"
                    .to_owned(),
        });
    }
    Ok(accounts)
}

fn account(
    key: &dyn Fn(&str) -> String,
    token: &RawToken,
    by_certificate: bool,
) -> Result<Account, ConfigProblem> {
    let malformed = |field: &str, cause: &str, allowed: &str| ConfigProblem::Malformed {
        key: key(field),
        cause: cause.to_owned(),
        allowed: allowed.to_owned(),
    };
    let name = &token.name;
    // The audit log uses the name "loopback" for callers that need no credentials.
    if name.trim().is_empty()
        || name.len() > NAME_BYTES_MAX
        || name.contains(char::is_control)
        || name == "loopback"
    {
        let allowed = format!(
            "the name of the token's owner, 1 to {NAME_BYTES_MAX} bytes long and other than \"loopback\""
        );
        return Err(malformed("name", &format!("{name:?} cannot be used as a name"), &allowed));
    }
    let hash = match &token.hash {
        // The error does not quote the value, because the user may have pasted the token itself.
        Some(text) => Some(text.parse().map_err(|NoHash| {
            let cause = format!("it is not {SCHEME} followed by 64 hexadecimal digits");
            malformed(
                "hash",
                &cause,
                &format!("the hash that weft token --name {name} --role {} prints", token.role),
            )
        })?),
        None if by_certificate => None,
        None => return Err(ConfigProblem::Missing { key: key("hash") }),
    };
    let feeds = token.feeds.clone().unwrap_or_default();
    if token.role == Role::Reader && feeds.is_empty() {
        return Err(ConfigProblem::Missing { key: key("feeds") });
    }
    Ok(Account { name: name.clone(), role: token.role, hash, feeds })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hash_is_that_of_its_token_alone_and_reads_as_it_is_written() {
        // As sha256sum gives it.
        let text = "sha256:ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";
        let hash: TokenHash = text.parse().expect("well formed");
        assert!(hash.is_of("abc") && !hash.is_of("abd") && !hash.is_of(""));
        assert_eq!((hash.to_string().as_str(), TokenHash::of("abc")), (text, hash));
        for odd in ["", "abc", &text[7..], &text[..70], &text.replace('b', "g"), "sha256:", "sha256:ä"] {
            assert_eq!(odd.parse::<TokenHash>(), Err(NoHash), "{odd}");
        }
    }

    #[test]
    fn each_role_may_do_what_those_before_it_may() {
        assert!(Role::Viewer < Role::Operator && Role::Operator < Role::Admin);
    }
}
