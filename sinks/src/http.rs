//! The outbound HTTP client. Commands and trace export use it directly, and all webhooks add a few settings.

use reqwest::{Certificate, Client, ClientBuilder, redirect};
use rustls::RootCertStore;

use crate::socket;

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

/// Starts the client for a webhook of a sink, an alert or a conflict rule. It trusts the public CAs and these private ones.
pub fn webhook_client(private_cas: RootCertStore) -> ClientBuilder {
    http_client(None)
        .use_preconfigured_tls(socket::tls_config(private_cas))
        // A redirect would turn the POST into a GET, whose 200 acknowledges nothing.
        .redirect(redirect::Policy::none())
        .user_agent(concat!("weft/", env!("CARGO_PKG_VERSION")))
}
