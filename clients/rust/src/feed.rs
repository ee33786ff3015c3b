//! Reading on, from node to node.

use std::mem;
use std::time::Duration;

use tokio::time::Instant;

use crate::answer::Answer;
use crate::error::{Ending, Error};
use crate::nodes::{Nodes, Settings, invalid};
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
    /// Once there is one it stands in for `after`, so that `now` or `copy` is resolved once.
    position: Option<String>,
    told: Option<Told>,
    nodes: Option<Nodes>,
    answer: Option<Answer>,
    retries: Option<Retries>,
    pause: Duration,
}

/// What the caller got last.
struct Told {
    position: String,
    copying: bool,
    at: Instant,
}

impl Feed {
    /// Of the feed `name`, from now on. `nodes` are urls of nodes of one site, which are asked in turn.
    pub fn new(nodes: impl IntoIterator<Item = impl AsRef<str>>, name: impl Into<String>) -> Self {
        let nodes = nodes.into_iter().map(|node| node.as_ref().to_owned()).collect();
        Self {
            settings: Settings { nodes, name: name.into(), ..Settings::default() },
            after: "now".to_owned(),
            give_up_after: Duration::MAX,
            idle: Duration::from_secs(10),
            silence: Duration::from_secs(10),
            position: None,
            told: None,
            nodes: None,
            answer: None,
            retries: None,
            pause: Duration::ZERO,
        }
    }

    /// Where to begin, or to go on after an error: a position, `now`, `oldest`, or `copy` for the existing
    /// rows first.
    pub fn after(self, after: impl Into<String>) -> Self {
        Self { after: after.into(), position: None, told: None, ..self.disconnected() }
    }

    /// Sent as bearer token, unless it is empty.
    pub fn token(mut self, token: impl Into<String>) -> Self {
        self.settings.token = token.into();
        self.disconnected()
    }

    /// Narrows the feed, such as to `["shop.orders", "shop.item*"]`.
    pub fn tables(mut self, tables: impl IntoIterator<Item = impl AsRef<str>>) -> Self {
        let tables: Vec<String> = tables.into_iter().map(|table| table.as_ref().to_owned()).collect();
        self.settings.tables = Some(tables.join(","));
        self.disconnected()
    }

    /// The authorities that are trusted for https, as PEM, in place of the public ones.
    pub fn ca(mut self, pem: impl Into<Vec<u8>>) -> Self {
        self.settings.ca_pem = Some(pem.into());
        self.disconnected()
    }

    /// After failures for so long, the next round of all nodes that fails is the last. By default none is.
    pub fn give_up_after(self, give_up_after: Duration) -> Self {
        Self { give_up_after, ..self }
    }

    /// How often at most a position is given while nothing else moves; 10 s by default.
    pub fn idle(self, idle: Duration) -> Self {
        Self { idle, ..self }
    }

    /// How long a node may send nothing before it is left; 10 s by default. A sound one speaks each second.
    pub fn silence(self, silence: Duration) -> Self {
        Self { silence, ..self.disconnected() }
    }

    /// The next transaction. One without changes comes for the first position, when `copying` turns false,
    /// and at most each [`idle`](Self::idle) while only the position moves. Store their positions like any
    /// other: that of a quiet feed would otherwise grow older than the history.
    ///
    /// Cancel-safe: the next call goes on where a dropped one was.
    ///
    /// # Errors
    ///
    /// Only what no retry mends; retries are logged as warnings. A further call asks again, behind the last
    /// position.
    pub async fn next(&mut self) -> Result<Transaction, Error> {
        loop {
            let answer = match &mut self.answer {
                Some(answer) => answer,
                None => {
                    let answer = self.ask()?;
                    self.answer.insert(answer)
                }
            };
            match answer.next().await {
                Ok(transaction) if self.advance(&transaction) => return Ok(transaction),
                Ok(_) => {}
                Err(ending) => self.pause = self.leave_node(ending).inspect_err(|_| self.retries = None)?,
            }
        }
    }

    fn disconnected(self) -> Self {
        Self { nodes: None, answer: None, retries: None, ..self }
    }

    fn ask(&mut self) -> Result<Answer, Error> {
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
        Ok(Answer::new(request, mem::take(&mut self.pause), self.silence))
    }

    /// Goes behind the transaction, and says whether the caller is to get it.
    fn advance(&mut self, transaction: &Transaction) -> bool {
        let (Transaction { changes, position, copying }, now) = (transaction, Instant::now());
        self.position = Some(position.clone());
        let is_news = |told: &Told| {
            told.copying != *copying || (told.position != *position && now - told.at >= self.idle)
        };
        let tell = !changes.is_empty() || self.told.as_ref().is_none_or(is_news);
        if tell {
            self.told = Some(Told { position: position.clone(), copying: *copying, at: now });
        }
        tell
    }

    /// Gives the pause before the next node is asked.
    fn leave_node(&mut self, ending: Ending) -> Result<Duration, Error> {
        let answer = self.answer.take().expect("only an answer ends");
        let mut failure = match ending {
            Ending::Retry(failure) => failure,
            Ending::Final(error) => return Err(error),
        };
        let node = self.nodes.as_mut().expect("an answer is of a node").rotate();
        tracing::warn!(
            feed = self.settings.name,
            node,
            reason = failure.detail,
            "a node failed to serve the feed"
        );
        if answer.has_served() {
            self.retries = None;
            return Ok(Duration::ZERO);
        }
        if answer.has_begun() {
            failure.status.get_or_insert(200);
        }
        let now = Instant::now();
        let retries = self.retries.get_or_insert_with(|| Retries::new(now));
        if retries.note(node, failure) < self.settings.nodes.len() {
            return Ok(Duration::ZERO);
        }
        retries.end_round(now, self.give_up_after, self.position.as_deref())
    }
}
