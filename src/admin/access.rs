//! Authenticates the caller of an HTTP request by token or client certificate, and checks that it has the
//! role that the route requires. It also rejects requests from foreign web pages. Every route goes through
//! this check.

use std::net::IpAddr;

use actix_web::dev::Payload;
use actix_web::http::StatusCode;
use actix_web::http::header::{AUTHORIZATION, HOST, HeaderName, ORIGIN};
use actix_web::{Error, FromRequest, HttpMessage, HttpRequest, web};
use serde::{Deserialize, Serialize};

use super::AdminState;
use super::problem::Refusal;
use super::tls::CertificateNames;
use crate::config::{Account, Role};

/// The identity and role of the caller.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct Caller {
    /// The caller's name in `admin.tokens`. It is null if the node does not require credentials.
    pub name: Option<String>,
    pub role: Role,
    /// Whether the node requires credentials. If it does not, every user of its machine has the role `admin`.
    pub credentials: bool,
    /// The feeds that the caller's token may read. The role `admin` may read all feeds.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub feeds: Vec<String>,
}

impl Caller {
    /// The caller of a node that requires no credentials.
    fn of_this_machine() -> Caller {
        Caller { name: None, role: Role::Admin, credentials: false, feeds: Vec::new() }
    }

    /// Returns the caller's name for the audit log.
    pub fn who(&self) -> &str {
        self.name.as_deref().unwrap_or("loopback")
    }
}

impl FromRequest for Caller {
    type Error = Error;
    type Future = std::future::Ready<Result<Caller, Error>>;

    fn from_request(request: &HttpRequest, _: &mut Payload) -> Self::Future {
        let known = request.extensions().get::<Caller>().cloned();
        // The caller is unknown only on routes that need no role.
        std::future::ready(known.ok_or_else(|| Denied::NoCredentials.refusal().into()))
    }
}

/// The parts of a request that identify its sender.
struct RequestIdentity<'a> {
    authorization: Option<&'a str>,
    /// The names in the client certificate, which a trusted CA has signed.
    certificate: &'a [String],
    /// The origin of the web page that made the request. Only browsers send it.
    origin: Option<&'a str>,
    /// The host name under which the node was called.
    host: Option<&'a str>,
}

/// Why a request is not served.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Denied {
    NoCredentials,
    UnknownToken,
    /// This prevents DNS rebinding, in which a web page points its own name at this machine to act as the
    /// node's console.
    ForeignHost(String),
    ForeignPage {
        origin: String,
        host: String,
    },
    Role {
        who: String,
        has: Role,
        needs: Role,
    },
    Feed {
        who: String,
        feed: String,
    },
}

impl Denied {
    /// All values of the metric's label `reason`.
    pub const LABELS: [&str; 3] = ["credentials", "page", "role"];

    /// Returns the value of the metric's label `reason`.
    pub fn label(&self) -> &'static str {
        match self {
            Denied::NoCredentials | Denied::UnknownToken => "credentials",
            Denied::ForeignHost(_) | Denied::ForeignPage { .. } => "page",
            Denied::Role { .. } | Denied::Feed { .. } => "role",
        }
    }

    pub(super) fn refusal(&self) -> Refusal {
        let (code, title) = match self {
            Denied::NoCredentials | Denied::UnknownToken => (StatusCode::UNAUTHORIZED, "unauthorized"),
            _ => (StatusCode::FORBIDDEN, "forbidden"),
        };
        let role = if let Denied::Role { has, .. } = self { Some(*has) } else { None };
        Refusal { role, ..Refusal::new(code, title, self.to_string()) }
    }
}

impl std::fmt::Display for Denied {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Denied::NoCredentials => f.write_str(
                "this node requires a token; use --token-file, set WEFT_TOKEN, or send the header Authorization: \
                 Bearer TOKEN",
            ),
            Denied::UnknownToken => {
                f.write_str("the token is not listed in admin.tokens; check whether it was mistyped or has been removed")
            }
            Denied::ForeignHost(host) => write!(
                f,
                "a node without admin.tokens refuses the host name {host:?}, because a malicious web page could use \
                 that name to reach it; use the node's IP address or localhost, or set admin.tokens"
            ),
            Denied::ForeignPage { origin, host } => write!(
                f,
                "the request comes from a web page at {origin:?}, which does not match the requested host {host:?}; \
                 if you use a proxy, make it forward the Host header unchanged"
            ),
            Denied::Feed { who, feed } => {
                write!(f, "{who} may not read the feed {feed}; to allow it, add the feed to the key feeds of that token \
                           in admin.tokens")
            }
            Denied::Role { who, has, needs } => {
                write!(f, "this action requires the role {needs}, but {who} has the role {has}; roles are assigned in \
                           admin.tokens")
            }
        }
    }
}

/// Authorizes a request to a route that requires the role `needs`. `is_local` says whether the node listens
/// only on a loopback address.
fn admit(
    asked: &RequestIdentity<'_>,
    accounts: &[Account],
    is_local: bool,
    needs: Role,
) -> Result<Caller, Denied> {
    let caller = identify(asked, accounts, is_local)?;
    if let Some(host) = asked.host.filter(|host| !caller.credentials && !is_own_name(host)) {
        return Err(Denied::ForeignHost(host.to_owned()));
    }
    let host = asked.host.unwrap_or_default();
    if let Some(origin) = asked.origin.filter(|origin| !is_own_page(origin, host)) {
        return Err(Denied::ForeignPage { origin: origin.to_owned(), host: host.to_owned() });
    }
    match caller.role >= needs {
        true => Ok(caller),
        false => Err(Denied::Role { who: caller.who().to_owned(), has: caller.role, needs }),
    }
}

/// A token takes precedence over a certificate, because a browser presents its certificate automatically.
fn identify(asked: &RequestIdentity<'_>, accounts: &[Account], is_local: bool) -> Result<Caller, Denied> {
    if accounts.is_empty() {
        return if is_local { Ok(Caller::of_this_machine()) } else { Err(Denied::NoCredentials) };
    }
    let known = match asked.authorization.and_then(bearer) {
        Some(token) => {
            let is_its = |account: &&Account| account.hash.as_ref().is_some_and(|hash| hash.is_of(token));
            accounts.iter().find(is_its).ok_or(Denied::UnknownToken)?
        }
        None => {
            let mut names = asked.certificate.iter();
            let known = names.find_map(|name| accounts.iter().find(|account| account.name == *name));
            known.ok_or(Denied::NoCredentials)?
        }
    };
    Ok(Caller {
        name: Some(known.name.clone()),
        role: known.role,
        credentials: true,
        feeds: known.feeds.clone(),
    })
}

/// Returns the bearer token of an `Authorization` header (RFC 6750), or `None` for another scheme, such as a
/// proxy's.
fn bearer(authorization: &str) -> Option<&str> {
    let (scheme, token) = authorization.trim().split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then(|| token.trim())
}

/// Returns whether the host is `localhost` or an IP address, which no foreign web page can rebind.
fn is_own_name(host: &str) -> bool {
    let name = match host.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
        Some((ipv6, _)) => ipv6,
        None => host.split_once(':').map_or(host, |(name, _)| name),
    };
    name.eq_ignore_ascii_case("localhost") || name.parse::<IpAddr>().is_ok()
}

/// Returns whether the page's origin is the requested host. Both headers omit the default port.
fn is_own_page(origin: &str, host: &str) -> bool {
    origin.split_once("://").is_some_and(|(_, place)| place.eq_ignore_ascii_case(host))
}

/// Whether the node can be reached only from its own machine.
#[derive(Debug, Clone, Copy)]
pub(super) struct IsLocal(pub bool);

/// Returns the sender of the request, if it has the required role.
pub(super) fn of_request(request: &HttpRequest, needs: Role) -> Result<Caller, Denied> {
    let header = |name: HeaderName| {
        request.headers().get(name).map(|value| String::from_utf8_lossy(value.as_bytes()).into_owned())
    };
    let (authorization, origin) = (header(AUTHORIZATION), header(ORIGIN));
    // In HTTP/2, the host is part of the URI.
    let host = header(HOST).or_else(|| request.uri().authority().map(ToString::to_string));
    let certificate = request.conn_data::<CertificateNames>();
    let asked = RequestIdentity {
        authorization: authorization.as_deref(),
        certificate: certificate.map_or(&[], |names| &names.0),
        origin: origin.as_deref(),
        host: host.as_deref(),
    };
    let accounts = request.app_data::<web::Data<dyn AdminState>>().map(|state| state.accounts());
    let is_local = request.app_data::<IsLocal>().is_some_and(|is_local| is_local.0);
    // If the accounts are unavailable, access is denied.
    admit(&asked, &accounts.ok_or(Denied::NoCredentials)?, is_local, needs)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::TokenHash;

    fn accounts() -> Vec<Account> {
        let account = |name: &str, role, token: Option<&str>| Account {
            name: name.to_owned(),
            role,
            hash: token.map(TokenHash::of),
            feeds: Vec::new(),
        };
        vec![
            account("prometheus", Role::Viewer, Some("look")),
            account("oncall", Role::Operator, Some("act")),
            account("deploy", Role::Admin, None),
        ]
    }

    const NOTHING: RequestIdentity<'static> =
        RequestIdentity { authorization: None, certificate: &[], origin: None, host: Some("127.0.0.1:7480") };

    fn role(asked: &RequestIdentity<'_>) -> Result<Role, Denied> {
        admit(asked, &accounts(), false, Role::Viewer).map(|caller| caller.role)
    }

    #[test]
    fn a_token_gives_its_role_and_another_one_nothing() {
        let with = |authorization| role(&RequestIdentity { authorization: Some(authorization), ..NOTHING });
        assert_eq!(with("Bearer look"), Ok(Role::Viewer));
        assert_eq!(with("bearer  act "), Ok(Role::Operator));
        assert_eq!(with("Bearer Look"), Err(Denied::UnknownToken));
        assert_eq!(with("Bearer "), Err(Denied::NoCredentials));
        assert_eq!(with("Basic b25jYWxsOmFjdA=="), Err(Denied::NoCredentials));
        assert_eq!(role(&NOTHING), Err(Denied::NoCredentials));
    }

    #[test]
    fn a_certificate_stands_for_the_token_of_its_name() {
        let names = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>();
        let with = |certificate: &[String]| role(&RequestIdentity { certificate, ..NOTHING });
        assert_eq!(with(&names(&["sh-1", "deploy"])), Ok(Role::Admin));
        assert_eq!(with(&names(&["sh-1"])), Err(Denied::NoCredentials));
        let certificate = names(&["deploy"]);
        let both =
            RequestIdentity { authorization: Some("Bearer look"), certificate: &certificate, ..NOTHING };
        assert_eq!(role(&both), Ok(Role::Viewer), "the token was meant");
        let wrong = RequestIdentity { authorization: Some("Bearer odd"), ..both };
        assert_eq!(role(&wrong), Err(Denied::UnknownToken));
    }

    #[test]
    fn a_role_does_not_suffice_for_what_takes_a_greater_one() {
        let asked = RequestIdentity { authorization: Some("Bearer act"), ..NOTHING };
        assert!(admit(&asked, &accounts(), false, Role::Operator).is_ok());
        let denied = admit(&asked, &accounts(), false, Role::Admin).expect_err("an operator");
        assert_eq!(
            denied,
            Denied::Role { who: "oncall".to_owned(), has: Role::Operator, needs: Role::Admin }
        );
    }

    #[test]
    fn without_tokens_only_this_machine_is_served() {
        let caller = admit(&NOTHING, &[], true, Role::Admin).expect("it is here");
        assert_eq!((caller.who(), caller.credentials), ("loopback", false));
        assert_eq!(admit(&NOTHING, &[], false, Role::Viewer), Err(Denied::NoCredentials));
    }

    #[test]
    fn a_name_that_was_led_to_this_machine_is_served_only_with_a_token() {
        let local =
            |host| admit(&RequestIdentity { host: Some(host), ..NOTHING }, &[], true, Role::Viewer).is_ok();
        for own in ["127.0.0.1", "127.0.0.1:7480", "[::1]:7480", "[::1]", "localhost", "LocalHost:7480"] {
            assert!(local(own), "{own}");
        }
        for foreign in
            ["evil.example:7480", "localhost.evil.example", "127.0.0.1.evil.example", "", "[::1.x]"]
        {
            assert!(!local(foreign), "{foreign}");
        }
        let named =
            RequestIdentity { host: Some("weft.example"), authorization: Some("Bearer look"), ..NOTHING };
        assert_eq!(role(&named), Ok(Role::Viewer));
    }

    #[test]
    fn pages_of_others_are_refused_even_with_a_token() {
        let page = |origin, host| {
            let asked = RequestIdentity {
                origin: Some(origin),
                host: Some(host),
                authorization: Some("Bearer act"),
                ..NOTHING
            };
            role(&asked).is_ok()
        };
        assert!(page("http://127.0.0.1:7480", "127.0.0.1:7480"));
        assert!(page("https://weft.example", "Weft.example"));
        for origin in ["http://evil.example", "http://127.0.0.1:7481", "http://127.0.0.1", "null", ""] {
            assert!(!page(origin, "127.0.0.1:7480"), "{origin}");
        }
        let local = RequestIdentity {
            origin: Some("http://evil.example:7480"),
            host: Some("evil.example:7480"),
            ..NOTHING
        };
        assert!(matches!(admit(&local, &[], true, Role::Viewer), Err(Denied::ForeignHost(_))));
    }
}
