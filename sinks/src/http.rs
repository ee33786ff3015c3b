//! The HTTP client of all webhooks: those of sinks, of alerts and of conflict rules.

use reqwest::{Client, ClientBuilder, redirect};
use rustls::RootCertStore;

use crate::socket;

/// Starts a client that trusts the public CAs and these private ones. The caller adds its time limits.
pub fn webhook_client(private_cas: RootCertStore) -> ClientBuilder {
    Client::builder()
        .use_preconfigured_tls(socket::tls_config(private_cas))
        // A redirect would turn the POST into a GET, whose 200 acknowledges nothing.
        .redirect(redirect::Policy::none())
        // Requests go where the configuration says, whatever the node's environment has.
        .no_proxy()
        .user_agent(concat!("weft/", env!("CARGO_PKG_VERSION")))
}
