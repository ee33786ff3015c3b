//! The outbound HTTP client. Commands and trace export use it directly, and all webhooks add a few settings.

use std::time::Duration;

use reqwest::header::{AUTHORIZATION, HeaderMap, HeaderValue};
use reqwest::{Certificate, Client, ClientBuilder, Proxy, Response, redirect};
use rustls::{ClientConfig, RootCertStore};

use crate::error::{Broker, SinkError};
use crate::options::SinkOptions;
use crate::url::SinkUrl;
use crate::{proxy, tls};

/// Starts a client that trusts only the given CAs, or the public CAs if None. The caller adds its time limits.
pub fn http_client(only_cas: Option<Vec<Certificate>>) -> ClientBuilder {
    // Requests go to the address that the user gave, even if the environment names a proxy.
    let client = Client::builder().no_proxy();
    match only_cas {
        Some(cas) => {
            cas.into_iter().fold(client.tls_built_in_root_certs(false), ClientBuilder::add_root_certificate)
        }
        None => client,
    }
}

/// Starts the client for the webhook of an alert or a conflict rule. It trusts these private CAs, the public ones and those
/// of the system.
pub fn webhook_client(private_cas: RootCertStore) -> ClientBuilder {
    posting(tls::trusting(private_cas).with_no_client_auth())
}

/// Starts a client with the CAs, the client certificate and the proxy of a sink.
pub(crate) fn sink_client(options: &SinkOptions, broker: &Broker) -> Result<ClientBuilder, SinkError> {
    let client = posting(tls::config(options, broker)?);
    let Some(url) = proxy::of_sink(options)? else { return Ok(client) };
    let proxy = Proxy::all(format!("http://{}", url.address())).map_err(|error| broker.lost(error))?;
    Ok(client.proxy(match &url.user {
        Some(user) => proxy.basic_auth(user, url.password.as_deref().unwrap_or_default()),
        None => proxy,
    }))
}

fn posting(tls: ClientConfig) -> ClientBuilder {
    http_client(None)
        .use_preconfigured_tls(tls)
        // A redirect would turn the POST into a GET, whose 200 acknowledges nothing.
        .redirect(redirect::Policy::none())
        .user_agent(concat!("weft/", env!("CARGO_PKG_VERSION")))
}

/// Returns the header `Authorization` for the URL's login, if it has one, and hides its secret in the broker's errors.
pub(crate) fn login_headers(url: &SinkUrl, broker: &mut Broker) -> Result<HeaderMap, SinkError> {
    let mut headers = HeaderMap::new();
    if let Some((scheme, credentials)) = url.authorization() {
        broker.hide(&credentials);
        let mut value = HeaderValue::from_str(&format!("{scheme} {credentials}")).map_err(|_| {
            broker.stopped(
                "cannot be sent the token, because it is not valid in an HTTP header: remove the line break from \
                 the sink's password",
            )
        })?;
        value.set_sensitive(true);
        headers.insert(AUTHORIZATION, value);
    }
    Ok(headers)
}

/// Reads the start of a response's body, for at most `patience`.
pub(crate) async fn start_of_body(response: &mut Response, bytes_max: usize, patience: Duration) -> String {
    let mut start = Vec::new();
    let reading = async {
        while start.len() < bytes_max
            && let Ok(Some(chunk)) = response.chunk().await
        {
            start.extend_from_slice(&chunk);
        }
    };
    let _ = tokio::time::timeout(patience, reading).await;
    String::from_utf8_lossy(&start).into_owned()
}
