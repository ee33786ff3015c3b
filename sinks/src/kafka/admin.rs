//! Creates Kafka topics, and asks which operations the user may perform on them. All functions in this module block.

use std::ffi::CString;
use std::time::Duration;

use rdkafka::admin::{AdminClient, AdminOptions, NewTopic, TopicReplication};
use rdkafka::bindings as sys;
use rdkafka::client::Client;
use rdkafka::error::RDKafkaErrorCode as Code;

use super::client::{KafkaSettings, Listener, POSITIONS_TOPIC_SETTINGS};
use crate::TopicLayout;
use crate::error::SinkError;

/// Asks for the broker's default in place of a number of partitions or replicas.
const BROKER_DEFAULT: i32 = -1;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Creation {
    Create,
    /// The broker only says whether it would create the topic.
    OnlyValidate,
}

/// It is no error if another client has just created the topic.
pub(super) fn create_topic(
    settings: &KafkaSettings,
    topic: &str,
    layout: TopicLayout,
    creation: Creation,
) -> Result<(), SinkError> {
    let broker = &settings.broker;
    let admin: AdminClient<Listener> = (settings.of_admin().create_with_context(Listener::new(broker)))
        .map_err(|error| settings.failure_of(&error, topic))?;
    let replication = TopicReplication::Fixed(layout.replication_factor.unwrap_or(BROKER_DEFAULT));
    let new = if topic == settings.positions_topic {
        POSITIONS_TOPIC_SETTINGS
            .iter()
            .fold(NewTopic::new(topic, 1, replication), |new, (key, value)| new.set(key, value))
    } else {
        NewTopic::new(topic, layout.partitions.unwrap_or(BROKER_DEFAULT), replication)
    };
    let options = AdminOptions::new()
        .request_timeout(Some(settings.timeout))
        .operation_timeout(Some(settings.timeout / 2))
        .validate_only(creation == Creation::OnlyValidate);
    let results = futures::executor::block_on(admin.create_topics([&new], &options));
    let failed =
        results.map_err(|error| settings.failure_of(&error, topic))?.into_iter().find_map(Result::err);
    let (code, advice) = match failed.map(|(_, code)| code) {
        None | Some(Code::TopicAlreadyExists) => return Ok(()),
        Some(code @ (Code::TopicAuthorizationFailed | Code::ClusterAuthorizationFailed)) => {
            (code, "use kafka-acls.sh to grant the sink's user Create on the topic")
        }
        Some(
            code @ (Code::InvalidReplicationFactor
            | Code::InvalidPartitions
            | Code::PolicyViolation
            | Code::InvalidConfig),
        ) => (code, "set the sink's create_topics to numbers that the cluster allows"),
        Some(code) => return Err(settings.failure(code, code, topic)),
    };
    Err(broker.stopped(format!("refused to create the topic {topic} ({code}): {advice}")))
}

/// Returns whether the user may write to the topic, or `None` if the broker does not say. The crate `rdkafka` has no safe
/// function for this request.
pub(super) fn may_write(client: &Client<Listener>, topic: &str, timeout: Duration) -> Option<bool> {
    let name = CString::new(topic).ok()?;
    let (handle, mut names) = (client.native_ptr(), [name.as_ptr()]);
    // SAFETY: The client outlives this block. librdkafka copies the names and the options before its functions return. Each
    // object is destroyed once, after its last use, and a request may outlive the queue for its reply.
    unsafe {
        let topics = sys::rd_kafka_TopicCollection_of_topic_names(names.as_mut_ptr(), names.len());
        let options = sys::rd_kafka_AdminOptions_new(
            handle,
            sys::rd_kafka_admin_op_t::RD_KAFKA_ADMIN_OP_DESCRIBETOPICS,
        );
        // This fails only for options of another request, so there is no error to destroy.
        sys::rd_kafka_AdminOptions_set_include_authorized_operations(options, 1);
        let queue = sys::rd_kafka_queue_new(handle);
        sys::rd_kafka_DescribeTopics(handle, topics, options, queue);
        sys::rd_kafka_AdminOptions_destroy(options);
        sys::rd_kafka_TopicCollection_destroy(topics);
        let event = sys::rd_kafka_queue_poll(queue, i32::try_from(timeout.as_millis()).unwrap_or(i32::MAX));
        let mut allowed = None;
        if !event.is_null() {
            allowed = lists_write(event);
            sys::rd_kafka_event_destroy(event);
        }
        sys::rd_kafka_queue_destroy(queue);
        allowed
    }
}

/// # Safety
/// `event` must be a live event.
unsafe fn lists_write(event: *mut sys::rd_kafka_event_t) -> Option<bool> {
    use sys::rd_kafka_AclOperation_t::{RD_KAFKA_ACL_OPERATION_ALL, RD_KAFKA_ACL_OPERATION_WRITE};
    // SAFETY: All pointers belong to the event, and are read only within the counts that librdkafka has returned.
    unsafe {
        let (result, mut count) = (sys::rd_kafka_event_DescribeTopics_result(event), 0);
        if result.is_null()
            || sys::rd_kafka_event_error(event) != sys::rd_kafka_resp_err_t::RD_KAFKA_RESP_ERR_NO_ERROR
        {
            return None;
        }
        let topics = sys::rd_kafka_DescribeTopics_result_topics(result, &raw mut count);
        if count == 0 {
            return None;
        }
        let operations = sys::rd_kafka_TopicDescription_authorized_operations(*topics, &raw mut count);
        // A broker that tells the operations always includes Describe, without which it would not show the topic.
        if operations.is_null() || count == 0 {
            return None;
        }
        // They are read as numbers, because a later broker may know more operations than the enum has.
        let operations = std::slice::from_raw_parts(operations.cast::<u32>(), count);
        let writing = [RD_KAFKA_ACL_OPERATION_WRITE as u32, RD_KAFKA_ACL_OPERATION_ALL as u32];
        Some(operations.iter().any(|operation| writing.contains(operation)))
    }
}
