//! Validates the reader's settings, builds its HTTP requests, and rotates through the nodes of a site.

use reqwest::header::{ACCEPT, AUTHORIZATION, HeaderMap, HeaderValue};
use reqwest::redirect::Policy;
use reqwest::{Certificate, Client, RequestBuilder, Url};

use crate::error::Error;

/// The settings as the caller gave them.
#[derive(Default)]
pub(crate) struct Settings {
    /// The sites, of which there is at least one. All but the first are failover targets.
    pub sites: Vec<SiteFeed>,
    /// The index of the site that is being read.
    pub site: usize,
    pub token: String,
    pub tables: Option<String>,
    pub ca_pem: Option<Vec<u8>>,
}

/// A feed, and the nodes that serve it.
pub(crate) struct SiteFeed {
    pub nodes: Vec<String>,
    pub name: String,
}

impl SiteFeed {
    pub fn new(nodes: impl IntoIterator<Item = impl AsRef<str>>, name: impl Into<String>) -> Self {
        Self { nodes: nodes.into_iter().map(|node| node.as_ref().to_owned()).collect(), name: name.into() }
    }
}

impl Settings {
    pub fn current(&self) -> &SiteFeed {
        &self.sites[self.site]
    }
}

/// The nodes of a site, and whose turn it is.
pub(crate) struct Nodes {
    client: Client,
    /// The request URL for each node, complete except for `after`. There is at least one.
    urls: Vec<Url>,
    turn: usize,
}

impl TryFrom<&Settings> for Nodes {
    type Error = Error;

    fn try_from(settings: &Settings) -> Result<Self, Error> {
        let empty = [
            ("nodes", settings.sites.iter().any(|site| site.nodes.is_empty())),
            ("name", settings.sites.iter().any(|site| site.name.is_empty())),
            ("tables", settings.tables.as_deref() == Some("")),
        ];
        if let Some((setting, _)) = empty.into_iter().find(|(_, empty)| *empty) {
            return Err(invalid(setting, "must not be empty"));
        }
        // A wrong URL of another site must not stay hidden until the day of the failover.
        for node in settings.sites.iter().flat_map(|site| &site.nodes) {
            url(node, settings)?;
        }
        let urls =
            settings.current().nodes.iter().map(|node| url(node, settings)).collect::<Result<_, _>>()?;
        Ok(Self { client: client(settings)?, urls, turn: 0 })
    }
}

impl Nodes {
    pub fn request(&self, after: &str) -> RequestBuilder {
        self.client.get(self.urls[self.turn].clone()).query(&[("after", after)])
    }

    /// Moves to the next node, and returns the address of the previous one.
    pub fn rotate(&mut self) -> String {
        let left = self.urls[self.turn].origin().ascii_serialization();
        self.turn = (self.turn + 1) % self.urls.len();
        left
    }
}

pub(crate) fn invalid(setting: &'static str, detail: impl ToString) -> Error {
    Error::Invalid { setting, detail: detail.to_string() }
}

fn url(node: &str, settings: &Settings) -> Result<Url, Error> {
    // The error does not quote the URL, because an invalid one may contain a password.
    let wrong = || {
        invalid(
            "nodes",
            "each URL must be http://HOST:PORT or https://HOST:PORT, without a user name or query string",
        )
    };
    let mut url = Url::parse(node).map_err(|_| wrong())?;
    let has_user = !url.username().is_empty() || url.password().is_some();
    if !matches!(url.scheme(), "http" | "https") || has_user || url.query().or(url.fragment()).is_some() {
        return Err(wrong());
    }
    let path = ["v1", "feeds", &settings.current().name, "changes"];
    url.path_segments_mut().map_err(|()| wrong())?.pop_if_empty().extend(path);
    if let Some(tables) = &settings.tables {
        url.query_pairs_mut().append_pair("tables", tables);
    }
    if settings.sites.len() > 1 {
        url.query_pairs_mut().append_pair("failover", "true");
    }
    Ok(url)
}

fn client(settings: &Settings) -> Result<Client, Error> {
    let mut headers = HeaderMap::from_iter([(ACCEPT, HeaderValue::from_static("application/x-ndjson"))]);
    if !settings.token.is_empty() {
        let mut bearer = HeaderValue::try_from(format!("Bearer {}", settings.token)).map_err(|_| {
            invalid(
                "token",
                "contains a line break or another character that is not allowed in an HTTP header",
            )
        })?;
        bearer.set_sensitive(true);
        headers.insert(AUTHORIZATION, bearer);
    }
    // The token must go only to the named nodes. Connections are not pooled, because an idle one may lead to
    // a node that has died.
    let mut builder = Client::builder()
        .default_headers(headers)
        .no_proxy()
        .redirect(Policy::none())
        .pool_max_idle_per_host(0);
    if let Some(pem) = &settings.ca_pem {
        let authorities = Certificate::from_pem_bundle(pem).unwrap_or_default();
        if authorities.is_empty() {
            return Err(invalid("ca", "contains no certificate in PEM format"));
        }
        builder = builder.tls_built_in_root_certs(false);
        for authority in authorities {
            builder = builder.add_root_certificate(authority);
        }
    }
    builder.build().map_err(|error| invalid("ca", error))
}
