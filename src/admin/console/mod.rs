//! Serves the files of the web console at `/`.
//!
//! They are compiled into the program unchanged: plain HTML, CSS and JavaScript modules, with no build step
//! and no external resources. They contain no data, so they need no credentials. The console gets its data
//! from the same routes as any other client.

use actix_web::http::StatusCode;
use actix_web::http::header::{CACHE_CONTROL, ETAG, HeaderName, IF_NONE_MATCH};
use actix_web::{HttpRequest, HttpResponse, web};
use xxhash_rust::xxh3::xxh3_64;

use super::problem::{Refusal, not_served};

/// The content security policy. The console shows database rows, which may contain anything. So it may run,
/// load and request only its own files, text never becomes markup, and no other page can frame it.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
                      base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
                      require-trusted-types-for 'script'; trusted-types 'none'";

/// A file of the console.
struct Asset {
    name: &'static str,
    media_type: &'static str,
    text: &'static str,
}

const HTML: &str = "text/html; charset=utf-8";
const CSS: &str = "text/css; charset=utf-8";
const SCRIPT: &str = "text/javascript; charset=utf-8";
const PICTURE: &str = "image/svg+xml";

macro_rules! assets {
    ($($name:literal: $media_type:ident,)*) => {
        [$(Asset { name: $name, media_type: $media_type, text: include_str!(concat!("assets/", $name)) },)*]
    };
}

const ASSETS: &[Asset] = &assets! {
    "index.html": HTML,
    "icon.svg": PICTURE,
    "base.css": CSS,
    "parts.css": CSS,
    "pages.css": CSS,
    "insights.css": CSS,
    "homes.css": CSS,
    "main.js": SCRIPT,
    "api.js": SCRIPT,
    "dom.js": SCRIPT,
    "live.js": SCRIPT,
    "merged.js": SCRIPT,
    "format.js": SCRIPT,
    "health.js": SCRIPT,
    "parts.js": SCRIPT,
    "copies.js": SCRIPT,
    "held.js": SCRIPT,
    "watched.js": SCRIPT,
    "dialogs.js": SCRIPT,
    "overview.js": SCRIPT,
    "channel.js": SCRIPT,
    "verbs.js": SCRIPT,
    "feed.js": SCRIPT,
    "feed-verbs.js": SCRIPT,
    "repair.js": SCRIPT,
    "settings.js": SCRIPT,
    "configuration.js": SCRIPT,
    "propose.js": SCRIPT,
    "node.js": SCRIPT,
    "instance.js": SCRIPT,
    "global.js": SCRIPT,
    "conflicts.js": SCRIPT,
    "verify.js": SCRIPT,
    "audit.js": SCRIPT,
    "asking.js": SCRIPT,
    "history.js": SCRIPT,
    "timeline.js": SCRIPT,
    "tables.js": SCRIPT,
    "machine.js": SCRIPT,
    "channel-form.js": SCRIPT,
    "patterns.js": SCRIPT,
    "app.js": SCRIPT,
    "homes.js": SCRIPT,
    "switchover.js": SCRIPT,
};

pub(super) async fn index(request: HttpRequest) -> HttpResponse {
    answer(&request, &ASSETS[0])
}

pub(super) async fn file(request: HttpRequest, name: web::Path<String>) -> Result<HttpResponse, Refusal> {
    match ASSETS.iter().find(|asset| asset.name == *name) {
        Some(asset) => Ok(answer(&request, asset)),
        None => Err(not_served(&request)),
    }
}

/// Browsers must revalidate the file each time, so that they never mix the files of two releases.
fn answer(request: &HttpRequest, asset: &Asset) -> HttpResponse {
    let tag = format!("\"{:016x}\"", xxh3_64(asset.text.as_bytes()));
    let known = request.headers().get(IF_NONE_MATCH).is_some_and(|value| value.as_bytes() == tag.as_bytes());
    let mut answer = HttpResponse::build(if known { StatusCode::NOT_MODIFIED } else { StatusCode::OK });
    answer
        .insert_header((ETAG, tag))
        .insert_header((CACHE_CONTROL, "no-cache"))
        .insert_header((HeaderName::from_static("content-security-policy"), POLICY))
        .insert_header((HeaderName::from_static("x-content-type-options"), "nosniff"))
        .insert_header((HeaderName::from_static("referrer-policy"), "no-referrer"))
        .insert_header((HeaderName::from_static("cross-origin-opener-policy"), "same-origin"))
        .content_type(asset.media_type);
    if known { answer.finish() } else { answer.body(asset.text) }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A file that another one refers to is served only if it is in the list of assets.
    #[test]
    fn every_file_that_the_console_asks_for_is_served() {
        for asset in ASSETS {
            let behind = |before: &str| -> Vec<String> {
                let named = asset.text.split(before).skip(1);
                named.map(|rest| rest.chars().take_while(|c| !"\"' ".contains(*c)).collect()).collect()
            };
            for name in [behind("\"./"), behind("\"/console/")].concat() {
                assert!(ASSETS.iter().any(|other| other.name == name), "{} asks for {name}", asset.name);
            }
        }
    }
}
