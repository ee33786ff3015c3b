//! Carries the traffic between sites through RabbitMQ. Messages are transient and unconfirmed, because the sender
//! repeats whatever does not arrive.

use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt};
use lapin::options::{
    BasicAckOptions, BasicConsumeOptions, BasicPublishOptions, BasicQosOptions, ConfirmSelectOptions,
    QueueDeclareOptions,
};
use lapin::types::{AMQPValue, FieldTable};
use lapin::{BasicProperties, Channel, Connection, ConnectionProperties, Consumer, ErrorKind};
use tokio::sync::Mutex;
use weft_actors::ports::broker::{BrokerError, BrokerSession, ReceivedMessages};

use super::MESSAGE_LIFETIME;
use super::target::BrokerTarget;
use crate::rabbitmq::{ACCESS_REFUSED, NOT_ALLOWED, PRECONDITION_FAILED, REPLY_SUCCESS, login_of, reactor};
use crate::socket::{self, ShutdownOnDrop};

/// The most messages that the broker sends ahead of their acknowledgement.
const PREFETCH: u16 = 512;
/// A broker that is silent for twice this many seconds counts as lost.
const HEARTBEAT_SECONDS: u16 = 5;

/// A connection on which the node's queue has been declared.
struct OpenChannel {
    channel: Channel,
    connection: Connection,
    _hangup: ShutdownOnDrop,
}

async fn open(target: &BrokerTarget) -> Result<OpenChannel, BrokerError> {
    let opened = socket::open(&target.url, &target.transport, &target.errors).await;
    let (socket, hangup) = opened.map_err(|error| target.error(error))?;
    let mut login = login_of(&target.url);
    login.query.heartbeat = Some(HEARTBEAT_SECONDS);
    if login.vhost.len() > usize::from(u8::MAX) {
        return Err(target.denied("the name of the virtual host is longer than 255 bytes"));
    }
    let opening = async {
        let name = format!("weft {}", target.node);
        let properties = ConnectionProperties::default().with_connection_name(name.into());
        let connection = reactor::log_in(socket, login, properties).await?;
        let channel = connection.create_channel().await?;
        let mut arguments = FieldTable::default();
        arguments.insert("x-message-ttl".into(), AMQPValue::LongInt(MESSAGE_LIFETIME.as_millis() as i32));
        // RabbitMQ is withdrawing queues that are neither durable nor exclusive.
        channel.queue_declare(target.own_queue().into(), QueueDeclareOptions::durable(), arguments).await?;
        Ok::<_, lapin::Error>(OpenChannel { channel, connection, _hangup: hangup })
    };
    opening.await.map_err(|error| failure(target, &error))
}

/// Also sends a message to a queue that does not exist, to test the permission to write.
pub(super) async fn check(target: &BrokerTarget) -> Result<(), BrokerError> {
    let open = open(target).await?;
    let writing = async {
        open.channel.confirm_select(ConfirmSelectOptions::default()).await?;
        let (options, properties) = (BasicPublishOptions::default(), BasicProperties::default());
        open.channel
            .basic_publish("".into(), target.queue_of("").into(), options, &[], properties)
            .await?
            .await?;
        open.connection.close(REPLY_SUCCESS, "done".into()).await
    };
    writing.await.map_err(|error| failure(target, &error))
}

pub(super) async fn connect(target: Arc<BrokerTarget>) -> Result<Box<dyn BrokerSession>, BrokerError> {
    let open = open(&target).await?;
    let consuming = async {
        open.channel.basic_qos(PREFETCH, BasicQosOptions::default()).await?;
        // A node that lost its network would otherwise get half of the messages, until the broker notices.
        let mut arguments = FieldTable::default();
        arguments.insert("x-priority".into(), AMQPValue::LongInt(priority()));
        let options = BasicConsumeOptions::default();
        open.channel.basic_consume(target.own_queue().into(), "".into(), options, arguments).await
    };
    let consumer = consuming.await.map_err(|error| failure(&target, &error))?;
    Ok(Box::new(RabbitMqSession { target, open, consumer: Mutex::new(consumer) }))
}

/// A consumer that starts later has a higher priority. It counts the seconds since 2020.
fn priority() -> i32 {
    const YEAR_2020: u64 = 1_577_836_800;
    let now = std::time::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
    i32::try_from(now.saturating_sub(YEAR_2020)).unwrap_or(i32::MAX)
}

struct RabbitMqSession {
    target: Arc<BrokerTarget>,
    open: OpenChannel,
    consumer: Mutex<Consumer>,
}

impl BrokerSession for RabbitMqSession {
    fn send<'a>(&'a self, to: &'a str, message: Bytes) -> BoxFuture<'a, Result<(), BrokerError>> {
        async move {
            let (options, properties) = (BasicPublishOptions::default(), BasicProperties::default());
            let queue = self.target.queue_of(to).into();
            let sent = self.open.channel.basic_publish("".into(), queue, options, &message, properties).await;
            match sent {
                Ok(_) if self.open.connection.status().blocked() => Err(self
                    .target
                    .lost("it is blocking publishers, because it is short of memory or disk space")),
                Ok(_) => Ok(()),
                Err(error) => Err(failure(&self.target, &error)),
            }
        }
        .boxed()
    }

    fn receive(&self) -> BoxFuture<'_, Result<ReceivedMessages, BrokerError>> {
        async move {
            let mut consumer = self.consumer.lock().await;
            let (mut next, mut messages) = (consumer.next().await, Vec::new());
            loop {
                let delivery =
                    next.ok_or_else(|| self.target.lost("the node's queue or connection was closed"))?;
                let delivery = delivery.map_err(|error| failure(&self.target, &error))?;
                let tag = delivery.delivery_tag;
                messages.push(Bytes::from(delivery.data));
                match consumer.next().now_or_never() {
                    Some(waiting) => next = waiting,
                    None => return Ok(ReceivedMessages { messages, handles: vec![tag.to_string()] }),
                }
            }
        }
        .boxed()
    }

    /// The handle is the tag of the last message, whose acknowledgement covers all before it.
    fn delete(&self, handles: Vec<String>) -> BoxFuture<'_, Result<(), BrokerError>> {
        async move {
            let Some(tag) = handles.last().and_then(|tag| tag.parse::<u64>().ok()) else { return Ok(()) };
            let acknowledged = self.open.channel.basic_ack(tag, BasicAckOptions { multiple: true }).await;
            acknowledged.map_err(|error| failure(&self.target, &error))
        }
        .boxed()
    }
}

fn failure(target: &BrokerTarget, error: &lapin::Error) -> BrokerError {
    let ErrorKind::ProtocolError(reply) = error.kind() else { return target.lost(error) };
    let text = reply.get_message().as_str();
    match reply.get_id() {
        ACCESS_REFUSED if text.contains("Login was refused") => target.wrong_login(),
        ACCESS_REFUSED | NOT_ALLOWED => target.denied(text),
        PRECONDITION_FAILED => target.refused(format!(
            "has a queue {} with other settings ({}): delete that queue, or change {}.prefix",
            target.own_queue(),
            target.errors.quote(text),
            target.options.key
        )),
        _ => target.lost(text),
    }
}
