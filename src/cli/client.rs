//! The HTTP client with which commands call a node's admin address. It adds the token or client certificate,
//! and turns network, TLS and API errors into messages with advice.

use std::path::{Path, PathBuf};
use std::time::Duration;

use reqwest::header::{AUTHORIZATION, HeaderMap, HeaderValue};
use reqwest::{Certificate, Identity, RequestBuilder, Response, StatusCode};

use serde::de::DeserializeOwned;

use super::args::{AdminArgs, Credentials};
use crate::admin::Problem;
use crate::cause::{of_tls, root_cause};
use crate::error::Failure;

const TIMEOUT: Duration = Duration::from_secs(10);
const ASKED_AGAIN_MAX: usize = 2;
const CERTIFICATE_ADVICE: &str =
    "the certificate in --cert-file must be signed by a CA in admin.tls.ca, and must not have expired";

/// A client of one node.
pub struct AdminClient {
    http: reqwest::Client,
    base: String,
    shows_certificate: bool,
}

impl AdminClient {
    /// Creates a client for the node that the command line names.
    pub fn new(args: &AdminArgs) -> Result<AdminClient, Failure> {
        AdminClient::at(&args.admin, &args.credentials)
    }

    /// `url` as given with `--admin`; `http://` may be left out.
    pub fn at(url: &str, credentials: &Credentials) -> Result<AdminClient, Failure> {
        let base = url.trim_end_matches('/');
        let base = if base.contains("://") { base.to_owned() } else { format!("http://{base}") };
        if !base.starts_with("http://") && !base.starts_with("https://") {
            return Err(Failure::Usage(format!(
                "--admin {url} is not an http:// or https:// address; use the form http://host:port"
            )));
        }
        let only_cas = credentials.ca_file.as_deref().map(authorities).transpose()?;
        let mut http = weft_sinks::http_client(only_cas).timeout(TIMEOUT);
        // Connections are not reused, because a node may close an idle one just as the next request is sent.
        http = http.pool_max_idle_per_host(0);
        if let Some(identity) = identity(credentials)? {
            http = http.identity(identity);
        }
        let headers = token(credentials)?.map(|token| HeaderMap::from_iter([(AUTHORIZATION, token)]));
        let http = http.default_headers(headers.unwrap_or_default()).build();
        let http = http.map_err(|error| match (&credentials.cert_file, root_cause(&error)) {
            (Some(_), cause) => unfit_identity(credentials, &cause),
            (None, cause) => Failure::Failed(format!("cannot create an HTTP client: {cause}")),
        })?;
        let shows_certificate = credentials.cert_file.is_some() && base.starts_with("https://");
        Ok(AdminClient { http, base, shows_certificate })
    }

    pub fn get(&self, path: &str) -> RequestBuilder {
        self.http.get(format!("{}{path}", self.base))
    }

    pub fn put(&self, path: &str) -> RequestBuilder {
        self.http.put(format!("{}{path}", self.base))
    }

    pub fn post(&self, path: &str) -> RequestBuilder {
        self.http.post(format!("{}{path}", self.base))
    }

    pub fn delete(&self, path: &str) -> RequestBuilder {
        self.http.delete(format!("{}{path}", self.base))
    }

    /// Sends the request. A response with any status is `Ok`.
    pub async fn send(&self, request: RequestBuilder) -> Result<Response, Failure> {
        request.send().await.map_err(|error| {
            if error.is_builder() {
                return Failure::Usage(format!(
                    "--admin {} is not a valid address; use the form http://host:port",
                    self.base
                ));
            }
            if error.is_timeout() && !error.is_connect() {
                return Failure::Failed(format!(
                    "{} did not respond in time; the command may still have been carried out, so check weft \
                     status before you repeat it",
                    self.base
                ));
            }
            if let Some(cause) = of_tls(&error) {
                return Failure::Failed(refused_by_tls(&self.base, cause));
            }
            let cause = root_cause(&error);
            // In TLS 1.3 a node refuses a certificate after the client's handshake is over. Its alert is lost if it comes
            // before the request goes out, or is overtaken by a reset.
            if self.shows_certificate && !error.is_connect() {
                return Failure::Failed(format!(
                    "{} closed the connection without a response: {cause}; either the node has stopped, or \
                     it rejected the client certificate: {CERTIFICATE_ADVICE}",
                    self.base
                ));
            }
            if !error.is_connect() {
                return Failure::Failed(format!(
                    "{} closed the connection without a response: {cause}; check the node's log, and that \
                     this is its admin address",
                    self.base
                ));
            }
            Failure::Failed(format!(
                "cannot connect to a node at {}: {cause}; start the node, or give its admin address with \
                 --admin or WEFT_ADMIN",
                self.base
            ))
        })
    }

    /// Sends the request and parses the JSON response.
    ///
    /// # Errors
    /// The node is unreachable, or refuses the request. A refusal carries the node's reason.
    pub async fn ask<T: DeserializeOwned>(&self, request: RequestBuilder) -> Result<T, Failure> {
        let reply = self.send_checked(request).await?;
        let status = reply.status();
        reply.json().await.map_err(|_| Failure::Failed(self.unexpected_response(status)))
    }

    /// Fetches the progress of a job on the node. It retries, because the job continues even if one request
    /// fails.
    pub async fn progress<T: DeserializeOwned>(&self, path: &str) -> Result<T, Failure> {
        for _ in 0..ASKED_AGAIN_MAX {
            if let Ok(reply) = self.ask(self.get(path)).await {
                return Ok(reply);
            }
        }
        self.ask(self.get(path)).await
    }

    /// The message for a response that does not look like a node's.
    pub fn unexpected_response(&self, status: StatusCode) -> String {
        format!(
            "{} returned an unexpected response ({status}); check that --admin is the admin address of a node",
            self.base
        )
    }

    /// Sends the request; only a success is `Ok`.
    pub async fn send_checked(&self, request: RequestBuilder) -> Result<Response, Failure> {
        let reply = self.send(request).await?;
        let status = reply.status();
        if !status.is_success() {
            let reason = match reply.json::<Problem>().await {
                Ok(problem) => problem.detail,
                // This status may also come from a proxy, or from a node of an older release.
                Err(_) if status == StatusCode::PAYLOAD_TOO_LARGE => {
                    format!("{} rejected the request because it is too large ({status})", self.base)
                }
                Err(_) => self.unexpected_response(status),
            };
            return Err(Failure::Failed(reason));
        }
        Ok(reply)
    }

    pub fn base(&self) -> &str {
        &self.base
    }
}

/// Reads the token from `--token-file`, or else from `WEFT_TOKEN`.
fn token(credentials: &Credentials) -> Result<Option<HeaderValue>, Failure> {
    let (token, place) = match &credentials.token_file {
        Some(path) => (read("--token-file", path)?, path.display().to_string()),
        None => match std::env::var("WEFT_TOKEN").ok().filter(|token| !token.is_empty()) {
            Some(token) => (token, "WEFT_TOKEN".to_owned()),
            None => return Ok(None),
        },
    };
    // The file may hold the whole output of `weft token`, and an editor may have added a byte order mark.
    let token = token.trim_start_matches('\u{feff}').trim().lines().next().unwrap_or_default().trim();
    let header = HeaderValue::from_str(&format!("Bearer {token}"));
    let mut header = header.ok().filter(|_| !token.is_empty()).ok_or_else(|| {
        Failure::Usage(format!(
            "{place} does not contain a token; it must contain the first line that weft token printed"
        ))
    })?;
    header.set_sensitive(true);
    Ok(Some(header))
}

/// The certificate that the command line names, with its key.
fn identity(credentials: &Credentials) -> Result<Option<Identity>, Failure> {
    let (certificate, key) = match (&credentials.cert_file, &credentials.key_file) {
        (None, None) => return Ok(None),
        (Some(certificate), Some(key)) => (read("--cert-file", certificate)?, read("--key-file", key)?),
        (Some(_), None) => {
            return Err(Failure::Usage(
                "--cert-file requires the certificate's private key; add --key-file".to_owned(),
            ));
        }
        (None, Some(_)) => {
            return Err(Failure::Usage(
                "--key-file requires the key's certificate; add --cert-file".to_owned(),
            ));
        }
    };
    let both = Identity::from_pem(format!("{certificate}\n{key}").as_bytes());
    both.map(Some).map_err(|error| unfit_identity(credentials, &root_cause(&error)))
}

fn unfit_identity(credentials: &Credentials, cause: &str) -> Failure {
    let name = |file: &Option<PathBuf>| file.as_deref().unwrap_or(Path::new("")).display().to_string();
    let (certificate, key) = (name(&credentials.cert_file), name(&credentials.key_file));
    Failure::Usage(format!(
        "--cert-file {certificate} and --key-file {key} are not a certificate and its private key in PEM \
         format: {cause}"
    ))
}

/// Reads the CA certificates that are trusted for the node.
fn authorities(path: &Path) -> Result<Vec<Certificate>, Failure> {
    let found = Certificate::from_pem_bundle(read("--ca-file", path)?.as_bytes()).unwrap_or_default();
    if found.is_empty() {
        let path = path.display();
        return Err(Failure::Usage(format!("--ca-file {path} contains no certificate in PEM format")));
    }
    Ok(found)
}

fn read(flag: &str, path: &Path) -> Result<String, Failure> {
    let unreadable = |error| Failure::Usage(format!("cannot read {flag} {}: {error}", path.display()));
    std::fs::read_to_string(path).map_err(unreadable)
}

fn refused_by_tls(base: &str, cause: &rustls::Error) -> String {
    match cause {
        rustls::Error::InvalidCertificate(_) => format!(
            "the certificate of {base} is not trusted: {cause}; give the CA that signed it with --ca-file, \
             and use a host name in --admin that the certificate lists"
        ),
        rustls::Error::AlertReceived(_) => {
            format!("{base} rejected the client certificate: {cause}; {CERTIFICATE_ADVICE}")
        }
        _ => format!(
            "the TLS handshake with {base} failed: {cause}; check that this is the admin address of a node \
             that has admin.tls"
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_the_first_line_of_its_file_however_that_was_saved() {
        let file = tempfile::NamedTempFile::new().expect("a temporary file");
        let credentials = Credentials {
            token_file: Some(file.path().into()),
            ca_file: None,
            cert_file: None,
            key_file: None,
        };
        for text in ["abc", "abc\n{ name = \"deploy\" }\n", "\u{feff}abc\r\n"] {
            std::fs::write(file.path(), text).expect("writable");
            assert_eq!(
                token(&credentials).ok().flatten(),
                Some(HeaderValue::from_static("Bearer abc")),
                "{text:?}"
            );
        }
    }
}
