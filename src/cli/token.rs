//! Implements `weft token`, which generates an access token and the matching entry for `admin.tokens`.

use rustls::crypto::ring;

use super::args::TokenArgs;
use super::out;
use crate::config::TokenHash;
use crate::error::Failure;

/// Every token has this prefix, so that a leaked one can be recognized.
const PREFIX: &str = "weft_";

/// Prints a new random token, and on the next line its entry for the configuration file.
pub fn run(args: &TokenArgs) -> Result<u8, Failure> {
    let mut secret = [0_u8; 32];
    let random = ring::default_provider().secure_random;
    random.fill(&mut secret).map_err(|_| {
        Failure::Failed(
            "cannot create a token, because the operating system's random number generator failed".to_owned(),
        )
    })?;
    let token = format!("{PREFIX}{}", hex::encode(secret));
    let name = toml::Value::String(args.name.clone());
    args.feeds.iter().try_for_each(|feed| super::check_name("feed", feed))?;
    let feeds = if args.feeds.is_empty() { String::new() } else { format!(", feeds = {:?}", args.feeds) };
    let entry =
        format!("{{ name = {name}, role = \"{}\"{feeds}, hash = \"{}\" }}", args.role, TokenHash::of(&token));
    out::raw(&format!("{token}\n{entry}\n"))?;
    Ok(0)
}
