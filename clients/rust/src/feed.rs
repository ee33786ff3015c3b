//! [`Feed`], the client's entry point. It reads a feed's transactions, and resumes at another node or site
//! when one fails.

use std::mem;
use std::time::Duration;

use tokio::time::Instant;

use crate::error::{Error, StreamEnd};
use crate::failover::Failover;
use crate::nodes::{Nodes, Settings, SiteFeed, invalid};
use crate::response::ResponseStream;
use crate::retries::Retries;
use crate::transaction::Transaction;

/// A reader of one feed. Nothing is checked or sent before [`next`](Self::next).
#[must_use]
pub struct Feed {
    settings: Settings,
    after: String,
    give_up_after: Duration,
    idle: Duration,
    silence: Duration,
    /// The last position that was reached. It replaces `after`, so that `now` or `copy` is resolved only
    /// once.
    position: Option<String>,
    last_returned: Option<LastReturned>,
    nodes: Option<Nodes>,
    stream: Option<ResponseStream>,
    retries: Option<Retries>,
    pause: Duration,
    failover_after: Duration,
    /// The notice that came with the last returned transaction.
    failover: Option<Failover>,
    search: SiteSearch,
}

/// The state of the search for a working site, since the last success.
#[derive(Default)]
struct SiteSearch {
    /// When the current site first failed.
    failing_since: Option<Instant>,
    sites_left: usize,
    /// The error of the first site that refused the position.
    refusal: Option<Error>,
}

/// The last position that was returned to the caller.
struct LastReturned {
    position: String,
    copying: bool,
    at: Instant,
}

impl Feed {
    /// Creates a reader of the feed `name` that starts now. `nodes` are the URLs of nodes of one site, which
    /// are tried in turn.
    pub fn new(nodes: impl IntoIterator<Item = impl AsRef<str>>, name: impl Into<String>) -> Self {
        Self {
            settings: Settings { sites: vec![SiteFeed::new(nodes, name)], ..Settings::default() },
            after: "now".to_owned(),
            give_up_after: Duration::MAX,
            idle: Duration::from_secs(10),
            silence: Duration::from_secs(10),
            position: None,
            last_returned: None,
            nodes: None,
            stream: None,
            retries: None,
            pause: Duration::ZERO,
            failover_after: Duration::from_secs(10),
            failover: None,
            search: SiteSearch::default(),
        }
    }

    /// Sets where to start, or where to resume after an error. It is a position, `now`, `oldest`, or `copy`
    /// to get the existing rows first.
    pub fn after(self, after: impl Into<String>) -> Self {
        Self { after: after.into(), position: None, last_returned: None, ..self.disconnected() }
    }

    /// Sets the bearer token. An empty token is not sent.
    pub fn token(mut self, token: impl Into<String>) -> Self {
        self.settings.token = token.into();
        self.disconnected()
    }

    /// Restricts the feed to some tables, such as `["shop.orders", "shop.item*"]`.
    pub fn tables(mut self, tables: impl IntoIterator<Item = impl AsRef<str>>) -> Self {
        let tables: Vec<String> = tables.into_iter().map(|table| table.as_ref().to_owned()).collect();
        self.settings.tables = Some(tables.join(","));
        self.disconnected()
    }

    /// Sets the certificate authorities to trust for HTTPS, as PEM. They replace the public ones.
    pub fn ca(mut self, pem: impl Into<Vec<u8>>) -> Self {
        self.settings.ca_pem = Some(pem.into());
        self.disconnected()
    }

    /// Gives up after failures have lasted this long, at the end of the next round in which all nodes fail.
    /// By default the reader never gives up.
    pub fn give_up_after(self, give_up_after: Duration) -> Self {
        Self { give_up_after, ..self }
    }

    /// Sets the minimum interval between positions that are returned without changes. The default is 10
    /// seconds.
    pub fn idle(self, idle: Duration) -> Self {
        Self { idle, ..self }
    }

    /// Sets how long a node may send nothing before another is tried. The default is 10 seconds. A healthy
    /// node sends a line every second.
    pub fn silence(self, silence: Duration) -> Self {
        Self { silence, ..self.disconnected() }
    }

    /// Adds a site to continue at, with the name of its feed of the same tables. Changes may repeat after a failover: see
    /// [`failed_over`](Self::failed_over).
    pub fn failover(
        mut self,
        nodes: impl IntoIterator<Item = impl AsRef<str>>,
        name: impl Into<String>,
    ) -> Self {
        self.settings.sites.push(SiteFeed::new(nodes, name));
        self.disconnected()
    }

    /// Sets how long all nodes of a site must fail before the next site is tried. The default is 10 seconds.
    pub fn failover_after(self, failover_after: Duration) -> Self {
        Self { failover_after, ..self }
    }

    /// Returns the notice if the transaction that [`next`](Self::next) has just returned is the first one
    /// after a failover. That transaction has no changes.
    pub fn failed_over(&self) -> Option<&Failover> {
        self.failover.as_ref()
    }

    /// Returns the next transaction.
    ///
    /// A transaction without changes is returned for the first position, when `copying` turns false, and at
    /// most once per [`idle`](Self::idle) while only the position advances. Store these positions like any
    /// other, because the position of a quiet feed would otherwise become older than the history.
    ///
    /// This method is cancel-safe. The next call continues where a dropped one stopped.
    ///
    /// # Errors
    ///
    /// Returns only errors that retrying cannot fix. Retries are logged as warnings. Calling it again makes a
    /// new request after the last position.
    pub async fn next(&mut self) -> Result<Transaction, Error> {
        loop {
            let stream = match &mut self.stream {
                Some(stream) => stream,
                None => {
                    let stream = self.ask()?;
                    self.stream.insert(stream)
                }
            };
            let next = stream.next().await;
            self.failover = stream.failover.take();
            match next {
                Ok(transaction) if self.advance(&transaction) => return Ok(transaction),
                Ok(_) => {}
                Err(ending) => self.pause = self.leave_node(ending).inspect_err(|_| self.retries = None)?,
            }
        }
    }

    fn disconnected(self) -> Self {
        Self { nodes: None, stream: None, retries: None, search: SiteSearch::default(), ..self }
    }

    fn ask(&mut self) -> Result<ResponseStream, Error> {
        if self.after.is_empty() {
            return Err(invalid("after", "must not be empty"));
        }
        if self.silence.is_zero() {
            return Err(invalid("silence", "must be greater than 0"));
        }
        let nodes = match &self.nodes {
            Some(nodes) => nodes,
            None => self.nodes.insert(Nodes::try_from(&self.settings)?),
        };
        let request = nodes.request(self.position.as_deref().unwrap_or(&self.after));
        Ok(ResponseStream::new(request, mem::take(&mut self.pause), self.silence))
    }

    /// Advances the position past the transaction, and returns whether the caller should get it.
    fn advance(&mut self, transaction: &Transaction) -> bool {
        let (Transaction { changes, position, copying }, now) = (transaction, Instant::now());
        self.position = Some(position.clone());
        let is_news = |last_returned: &LastReturned| {
            last_returned.copying != *copying
                || (last_returned.position != *position && now - last_returned.at >= self.idle)
        };
        (self.search.sites_left, self.search.refusal) = (0, None);
        if let Some(failover) = &self.failover {
            tracing::warn!(?failover, "the feed continues at another site, and changes may repeat");
        }
        let tell =
            !changes.is_empty() || self.failover.is_some() || self.last_returned.as_ref().is_none_or(is_news);
        if tell {
            self.last_returned =
                Some(LastReturned { position: position.clone(), copying: *copying, at: now });
        }
        tell
    }

    /// Moves to the next node, and returns the pause before it is tried.
    fn leave_node(&mut self, ending: StreamEnd) -> Result<Duration, Error> {
        let stream = self.stream.take().expect("only an answer ends");
        let mut failure = match ending {
            StreamEnd::Retry(failure) => failure,
            StreamEnd::Final(
                error @ (Error::Lost { .. } | Error::TooOld { .. } | Error::Refused { status: 400, .. }),
            ) if !stream.has_begun() => {
                self.search.refusal.get_or_insert(error);
                return self.leave_site().map(|()| Duration::ZERO);
            }
            StreamEnd::Final(error) => return Err(error),
        };
        let node = self.nodes.as_mut().expect("an answer is of a node").rotate();
        tracing::warn!(
            feed = self.settings.current().name,
            node,
            reason = failure.detail,
            "a node failed to serve the feed"
        );
        if stream.has_served() {
            (self.retries, self.search.failing_since) = (None, None);
            return Ok(Duration::ZERO);
        }
        if stream.has_begun() {
            failure.status.get_or_insert(200);
        }
        let now = Instant::now();
        let retries = self.retries.get_or_insert_with(|| Retries::new(now));
        let failing_since = *self.search.failing_since.get_or_insert(now);
        if retries.note(node, failure) < self.settings.current().nodes.len() {
            return Ok(Duration::ZERO);
        }
        let pause = retries.end_round(now, self.give_up_after, self.position.as_deref())?;
        if now - failing_since >= self.failover_after {
            self.leave_site()?;
        }
        Ok(pause)
    }

    /// Moves to the next site, if there is one. A refused position becomes an error once every site has been
    /// tried.
    fn leave_site(&mut self) -> Result<(), Error> {
        let sites = self.settings.sites.len();
        if sites > 1 {
            (self.settings.site, self.nodes) = ((self.settings.site + 1) % sites, None);
            self.retries.iter_mut().for_each(Retries::forget_round);
        }
        (self.search.failing_since, self.search.sites_left) = (None, self.search.sites_left + 1);
        if self.search.sites_left < sites {
            return Ok(());
        }
        mem::take(&mut self.search).refusal.map_or(Ok(()), Err)
    }
}
