//! The RabbitMQ sink. It delivers at least once, as persistent messages on one channel with publisher
//! confirms. The broker returns a message that no queue accepts.
//!
//! The first message of a routing key is confirmed before anything else is sent. A table without a queue
//! therefore costs one message per attempt, and a queue that is bound in the middle of a batch does not get
//! later changes before earlier ones.

pub(crate) mod reactor;

use std::collections::{HashMap, HashSet, VecDeque};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use lapin::options::{BasicPublishOptions, ConfirmSelectOptions, ExchangeDeclareOptions};
use lapin::types::FieldTable;
use lapin::uri::AMQPUri;
use lapin::{
    BasicProperties, Channel, Confirmation, Connection, ConnectionProperties, ErrorKind, ExchangeKind,
    PublisherConfirm,
};
use weft_actors::shared_cell::SharedCell;

use crate::error::{Broker, SinkError};
use crate::socket::{self, ShutdownOnDrop};
use crate::url::SinkUrl;
use crate::{Message, Publisher, SinkOptions, timeout_for};

/// The limit on unconfirmed messages. It is enough to keep the broker busy while it syncs its disk.
const UNCONFIRMED_MAX: usize = 2_000;
const BLOCK_NOTICED_WITHIN: Duration = Duration::from_secs(1);
/// The size limit of a name or an id. This and the numbers below are from AMQP 0-9-1.
const SHORT_STRING_BYTES_MAX: usize = 255;
const PERSISTENT: u8 = 2;
pub(crate) const REPLY_SUCCESS: u16 = 200;
pub(crate) const ACCESS_REFUSED: u16 = 403;
const NOT_FOUND: u16 = 404;
pub(crate) const PRECONDITION_FAILED: u16 = 406;
pub(crate) const NOT_ALLOWED: u16 = 530;

pub(crate) struct RabbitMqPublisher {
    exchange: Exchange,
    channel: Channel,
    /// This is `None` only while the publisher is being dropped.
    line: Option<(Connection, ShutdownOnDrop)>,
    /// A batch was begun and not confirmed.
    unfinished: bool,
    /// The routing keys whose last message was accepted by a queue.
    routed: HashSet<Arc<str>>,
    /// The messages of the last batch that must be sent again, if the broker rejected some.
    unsent: Option<Vec<Message>>,
    hindrance: SharedCell<Option<SinkError>>,
    timeout: Duration,
}

/// The broker's confirms and rejections so far for one batch.
struct BatchOutcome<'a> {
    messages: &'a [Message],
    /// The pending confirms, each with its message's index and its timeout.
    unconfirmed: VecDeque<(usize, PublisherConfirm, Duration)>,
    /// For each routing key, the index of its first rejected message.
    turned_down: HashMap<&'a str, usize>,
    /// The error for the first rejected message.
    error: Option<SinkError>,
}

impl BatchOutcome<'_> {
    fn turn_down(&mut self, index: usize, error: SinkError) {
        let first = self.turned_down.entry(&self.messages[index].topic).or_insert(index);
        *first = index.min(*first);
        self.error.get_or_insert(error);
    }

    /// Returns the messages to send again after the first `sent` were sent. These include accepted messages
    /// that follow a rejected one with the same routing key, because the rejected one would otherwise end up
    /// as the last change of its row.
    fn unsent(&self, sent: usize) -> Vec<Message> {
        let is_left = |(index, message): &(usize, &Message)| {
            *index >= self.turned_down.get(&*message.topic).copied().unwrap_or(sent)
        };
        self.messages.iter().enumerate().filter(is_left).map(|(_, message)| message.clone()).collect()
    }
}

/// The exchange that receives the messages, with what error messages need to describe it.
struct Exchange {
    broker: Broker,
    virtual_host: String,
    name: String,
}

/// Parts that the URL omits have RabbitMQ's defaults: the user guest and the virtual host /.
pub(crate) fn login_of(url: &SinkUrl) -> AMQPUri {
    let mut login = AMQPUri::default();
    let user = &mut login.authority.userinfo;
    user.username = url.user.clone().unwrap_or(user.username.clone());
    user.password = url.password.clone().unwrap_or(user.password.clone());
    if !url.path.is_empty() {
        login.vhost.clone_from(&url.path);
    }
    login
}

impl RabbitMqPublisher {
    pub async fn connect(url: &SinkUrl, options: &SinkOptions, timeout: Duration) -> Result<Self, SinkError> {
        let login = login_of(url);
        let broker = Broker::at(url);
        if options.exchange.len().max(login.vhost.len()) > SHORT_STRING_BYTES_MAX {
            return Err(broker.stopped(
                "allows names of at most 255 bytes: shorten the name of the exchange or virtual host",
            ));
        }
        let exchange = Exchange {
            broker: broker.clone(),
            virtual_host: login.vhost.clone(),
            name: options.exchange.clone(),
        };
        let (socket, hangup) = broker.within(timeout, socket::open(url, options, &broker)).await??;
        let opening = async {
            let name = format!("weft {} {}", options.cluster, options.feed);
            let properties = ConnectionProperties::default().with_connection_name(name.into());
            let connection = reactor::log_in(socket, login, properties).await?;
            let channel = connection.create_channel().await?;
            channel.confirm_select(ConfirmSelectOptions::default()).await?;
            // The default exchange always exists, and must not be declared.
            if !exchange.name.is_empty() {
                let only_ask = ExchangeDeclareOptions { passive: true, ..ExchangeDeclareOptions::default() };
                let name = exchange.name.as_str().into();
                channel.exchange_declare(name, ExchangeKind::Topic, only_ask, FieldTable::default()).await?;
            }
            Ok((connection, channel))
        };
        let (connection, channel) =
            broker.within(timeout, opening).await?.map_err(|error| exchange.failure(&error, &[]))?;
        Ok(RabbitMqPublisher {
            exchange,
            channel,
            line: Some((connection, hangup)),
            unfinished: false,
            routed: HashSet::new(),
            unsent: None,
            hindrance: SharedCell::default(),
            timeout,
        })
    }

    async fn send_all(&mut self, messages: &[Message]) -> Result<(), SinkError> {
        self.unsent = None;
        self.exchange.check_names(messages)?;
        self.unfinished = true;
        let (unconfirmed, turned_down) = Default::default();
        let mut outcome = BatchOutcome { messages, unconfirmed, turned_down, error: None };
        let mut sent = 0;
        while outcome.error.is_none()
            && let Some(message) = messages.get(sent)
        {
            sent += 1;
            let Some(value) = &message.value else { continue };
            let timeout = timeout_for(self.timeout, value.len());
            match self.within(timeout, self.send(message, value)).await? {
                Ok(confirm) => outcome.unconfirmed.push_back((sent - 1, confirm, timeout)),
                Err(error) => {
                    // This error says only that the channel is closed. The confirm of an earlier message has
                    // the cause.
                    self.confirm_until(0, &mut outcome).await?;
                    return Err(self.exchange.failure(&error, messages));
                }
            }
            let is_first = self.routed.insert(message.topic.clone());
            self.confirm_until(if is_first { 0 } else { UNCONFIRMED_MAX }, &mut outcome).await?;
        }
        self.confirm_until(0, &mut outcome).await?;
        self.unfinished = false;
        let Some(error) = outcome.error.take() else { return Ok(()) };
        self.routed.retain(|routing_key| !outcome.turned_down.contains_key(&**routing_key));
        self.unsent = Some(outcome.unsent(sent));
        Err(error)
    }

    async fn send(&self, message: &Message, value: &[u8]) -> lapin::Result<PublisherConfirm> {
        let properties = BasicProperties::default()
            .with_delivery_mode(PERSISTENT)
            .with_content_type("application/json".into())
            .with_message_id(message.id.as_str().into());
        let mandatory = BasicPublishOptions { mandatory: true, immediate: false };
        let (exchange, routing_key) = (self.exchange.name.as_str().into(), (*message.topic).into());
        self.channel.basic_publish(exchange, routing_key, mandatory, value, properties).await
    }

    /// Waits for the oldest confirms, until at most `left` are pending.
    async fn confirm_until(&self, left: usize, outcome: &mut BatchOutcome<'_>) -> Result<(), SinkError> {
        let messages = outcome.messages;
        while outcome.unconfirmed.len() > left
            && let Some((index, confirm, timeout)) = outcome.unconfirmed.pop_front()
        {
            let confirmation = self.within(timeout, confirm).await?;
            let (is_taken, returned) =
                match confirmation.map_err(|error| self.exchange.failure(&error, messages))? {
                    Confirmation::Ack(returned) => (true, returned),
                    Confirmation::Nack(returned) => (false, returned),
                    Confirmation::NotRequested => (false, None),
                };
            // The returned message is not always the one for this confirm, because one reply may confirm
            // many.
            if let Some(returned) = returned {
                let routing_key = returned.delivery.routing_key.as_str();
                let error = self.exchange.unrouted(routing_key);
                let id = returned.delivery.properties.message_id().as_ref().map_or("", |id| id.as_str());
                let found = messages.iter().position(|message| message.id == id);
                outcome.turn_down(found.ok_or_else(|| error.clone())?, error);
            }
            if !is_taken {
                let why =
                    "did not accept a message: check whether a queue is full or its RabbitMQ node is down";
                outcome.turn_down(index, self.exchange.broker.unreachable(why));
            }
        }
        Ok(())
    }

    /// Time in which the broker blocks publishers does not count. A blocked broker does not notice that a connection is
    /// closed, so each new connection would stay open beside the old ones.
    async fn within<T>(&self, timeout: Duration, work: impl Future<Output = T>) -> Result<T, SinkError> {
        let (broker, mut work, mut waited) = (&self.exchange.broker, pin!(work), Duration::ZERO);
        loop {
            if let Ok(done) = tokio::time::timeout(BLOCK_NOTICED_WITHIN, &mut work).await {
                return Ok(done);
            }
            waited += BLOCK_NOTICED_WITHIN;
            if self.line.as_ref().is_some_and(|(connection, _)| connection.status().blocked()) {
                waited = Duration::ZERO;
                self.hindrance.set(Some(broker.unreachable(
                    "is blocking publishers because it is short of memory or disk space: check \
                     `rabbitmq-diagnostics alarms`",
                )));
            } else if waited >= timeout {
                return Err(broker.silent(timeout));
            }
        }
    }

    /// Publishes a message in a transaction that is rolled back. The broker checks the permission, and no queue gets it.
    async fn publish_and_roll_back(&self, routing_keys: &[Arc<str>]) -> Result<(), SinkError> {
        let Some((connection, _)) = &self.line else { return Ok(()) };
        let trying = async {
            let channel = connection.create_channel().await?;
            channel.tx_select().await?;
            for key in routing_keys.iter().filter(|key| key.len() <= SHORT_STRING_BYTES_MAX) {
                let (exchange, options) =
                    (self.exchange.name.as_str().into(), BasicPublishOptions::default());
                channel
                    .basic_publish(exchange, (**key).into(), options, &[], BasicProperties::default())
                    .await?;
                channel.tx_rollback().await?;
            }
            Ok::<_, lapin::Error>(())
        };
        let tried = self.exchange.broker.within(self.timeout, trying).await?;
        tried.map_err(|error| self.exchange.failure(&error, &[]))
    }
}

impl Publisher for RabbitMqPublisher {
    fn recover(&mut self) -> BoxFuture<'_, Result<Option<String>, SinkError>> {
        Box::pin(async { Ok(None) })
    }

    fn publish<'a>(
        &'a mut self,
        messages: &'a [Message],
        _: &'a str,
    ) -> BoxFuture<'a, Result<(), SinkError>> {
        Box::pin(self.send_all(messages))
    }

    fn take_unsent(&mut self) -> Option<Vec<Message>> {
        self.unsent.take()
    }

    fn hindrance(&self) -> SharedCell<Option<SinkError>> {
        self.hindrance.clone()
    }

    fn check_access<'a>(&'a mut self, topics: &'a [Arc<str>]) -> BoxFuture<'a, Result<(), SinkError>> {
        Box::pin(self.publish_and_roll_back(topics))
    }
}

impl Drop for RabbitMqPublisher {
    /// Closes the connection cleanly, so that the broker logs no warning. During an unfinished batch, it cuts
    /// the connection at once.
    fn drop(&mut self) {
        if let Some((connection, hangup)) = self.line.take()
            && !self.unfinished
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            runtime.spawn(async move {
                let closing = connection.close(REPLY_SUCCESS, "done".into());
                let _ = tokio::time::timeout(Duration::from_secs(1), closing).await;
                drop(hangup);
            });
        }
    }
}

impl Exchange {
    fn check_names(&self, messages: &[Message]) -> Result<(), SinkError> {
        for (index, Message { topic, id, .. }) in messages.iter().enumerate() {
            if topic.len() > SHORT_STRING_BYTES_MAX {
                return Err(self
                    .broker
                    .stopped(format!("allows routing keys of at most 255 bytes: shorten {topic}")));
            }
            if id.len() > SHORT_STRING_BYTES_MAX {
                return Err(self.broker.refused(
                    Some(index),
                    "allows message ids of at most 255 bytes, and the id of this message is longer",
                ));
            }
        }
        Ok(())
    }

    fn unrouted(&self, routing_key: &str) -> SinkError {
        let Exchange { broker, virtual_host, name } = self;
        let declare = format!("rabbitmqadmin -V {virtual_host} declare");
        broker.stopped(if name.is_empty() {
            format!(
                "has no queue for the routing key {routing_key} of the default exchange: create it with \
                 `{declare} queue name={routing_key} durable=true`"
            )
        } else {
            format!(
                "has no queue for the routing key {routing_key} of the exchange {name}: bind one with \
                 `{declare} binding source={name} destination=QUEUE routing_key={routing_key}`"
            )
        })
    }

    fn failure(&self, error: &lapin::Error, messages: &[Message]) -> SinkError {
        let Exchange { broker, virtual_host, name } = self;
        let ErrorKind::ProtocolError(answer) = error.kind() else { return broker.lost(error) };
        let text = answer.get_message().as_str();
        let said = broker.quote(text);
        match answer.get_id() {
            NOT_FOUND => broker.stopped(format!(
                "has no exchange {name}: create it with `rabbitmqadmin -V {virtual_host} declare exchange \
                 name={name} type=topic durable=true`"
            )),
            ACCESS_REFUSED if text.contains("Login was refused") => broker.wrong_login(text),
            ACCESS_REFUSED | NOT_ALLOWED => broker.stopped(format!(
                "denied access ({said}): check that the virtual host {virtual_host} exists, and that the \
                 user may write to the exchange (`rabbitmqctl set_permissions`)"
            )),
            PRECONDITION_FAILED if let Some(bytes) = size_refused(text) => {
                let is_it =
                    |message: &Message| message.value.as_ref().is_some_and(|value| value.len() == bytes);
                let why = format!("rejected a message ({said}): raise max_message_size in rabbitmq.conf");
                broker.refused(messages.iter().position(is_it), why)
            }
            PRECONDITION_FAILED => {
                broker.refused(None, format!("rejected a message ({said}): check the broker's log"))
            }
            _ => broker.unreachable(format!(
                "closed the connection ({said}): check the broker's log if this keeps happening"
            )),
        }
    }
}

/// The first number in "message size 9 is larger than configured max size 8".
fn size_refused(text: &str) -> Option<usize> {
    text.split_once("message size ")?.1.split(' ').next()?.parse().ok()
}
