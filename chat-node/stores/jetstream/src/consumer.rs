//! A JetStream push consumer that delivers the stream's messages in order and detects gaps.

use std::time::Duration;

use async_nats::{Message, StatusCode, Subscriber};
use bytes::Bytes;
use futures::{FutureExt, StreamExt};
use serde::Deserialize;
use serde_json::json;

use crate::{
    connection::Connection,
    error::{ApiError, RequestFailure},
};

/// Interval at which the server sends heartbeats to an idle consumer.
const IDLE_HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);

/// Time without any message or heartbeat after which the consumer is considered lost. A false positive is
/// harmless, because the reader continues with a new consumer.
const INACTIVITY_TIMEOUT: Duration = Duration::from_secs(3);

/// An ephemeral JetStream push consumer. The server deletes it once it has no subscriber.
pub(crate) struct Consumer {
    subscriber: Subscriber,
    inbox: String,
    /// Number of messages received so far.
    received_count: u64,
    /// Number of matching messages that were in the stream when the consumer was created.
    pub(crate) initial_pending_count: u64,
}

pub(crate) struct DeliveredMessage {
    pub(crate) message: Message,
    pub(crate) sequence: u64,
    pub(crate) time_ns: i64,
    /// Number of matching messages that follow this message in the stream.
    pub(crate) pending_count: u64,
}

#[derive(Deserialize)]
struct CreateConsumerResponse {
    #[serde(default)]
    num_pending: u64,
}

impl Consumer {
    /// Creates a consumer for the messages that match `filter`, starting at `first_sequence`. If
    /// `headers_only` is set, the server omits the payloads.
    pub(crate) async fn open(
        connection: &Connection,
        stream: &str,
        filter: &str,
        first_sequence: u64,
        headers_only: bool,
    ) -> Result<Self, ApiError> {
        // A cluster may place the consumer on any server. For several minutes that includes servers that were
        // killed, in which case no response arrives. Each attempt uses its own inbox, so that the servers
        // delete the surplus consumers.
        connection.run_hedged(|| Self::create(connection, stream, filter, first_sequence, headers_only)).await
    }

    async fn create(
        connection: &Connection,
        stream: &str,
        filter: &str,
        first_sequence: u64,
        headers_only: bool,
    ) -> Result<Self, ApiError> {
        let inbox = connection.new_inbox();
        let subscriber = connection.subscribe(inbox.clone()).await?;
        let nanoseconds = |duration: Duration| u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX);
        let body = json!({
            "stream_name": stream,
            "config": {
                "deliver_subject": inbox,
                "deliver_policy": "by_start_sequence",
                "opt_start_seq": first_sequence.max(1),
                "ack_policy": "none",
                "replay_policy": "instant",
                "filter_subject": filter,
                "flow_control": true,
                "idle_heartbeat": nanoseconds(IDLE_HEARTBEAT_INTERVAL),
                "headers_only": headers_only,
                "mem_storage": true,
                "num_replicas": 1,
            },
        });
        let CreateConsumerResponse { num_pending } =
            connection.call_api_once(&format!("CONSUMER.CREATE.{stream}"), &body).await?;
        Ok(Self { subscriber, inbox, received_count: 0, initial_pending_count: num_pending })
    }

    /// Waits for the next message.
    pub(crate) async fn next(&mut self, connection: &Connection) -> Result<DeliveredMessage, ApiError> {
        loop {
            let next = tokio::time::timeout(INACTIVITY_TIMEOUT, self.subscriber.next());
            let message = connection.run_until_failure(&self.inbox, next).await?;
            let Ok(Some(message)) = message else {
                return Err(ApiError::NoResponse(RequestFailure::ConsumerGone.into()));
            };
            if let Some(delivered) = self.on_message(connection, message).await? {
                return Ok(delivered);
            }
        }
    }

    /// Returns the next message if it has already arrived, without waiting for the server.
    pub(crate) async fn try_next(
        &mut self,
        connection: &Connection,
    ) -> Result<Option<DeliveredMessage>, ApiError> {
        while let Some(Some(message)) = self.subscriber.next().now_or_never() {
            if let Some(delivered) = self.on_message(connection, message).await? {
                return Ok(Some(delivered));
            }
        }
        Ok(None)
    }

    async fn on_message(
        &mut self,
        connection: &Connection,
        message: Message,
    ) -> Result<Option<DeliveredMessage>, ApiError> {
        if message.status == Some(StatusCode::IDLE_HEARTBEAT) {
            // Flow control: the server sends more messages only after this client has replied. The subject to
            // reply to is the message's reply subject, or is repeated in a heartbeat header.
            let stalled = message.headers.as_ref().and_then(|headers| headers.get("Nats-Consumer-Stalled"));
            let reply_to = message.reply.as_ref().map(ToString::to_string);
            if let Some(reply_to) = reply_to.or_else(|| stalled.map(ToString::to_string)) {
                connection.send(reply_to, Bytes::new()).await?;
            }
            return Ok(None);
        }
        let metadata = message.reply.as_ref().and_then(|reply| DeliveryMetadata::parse(reply));
        let Some(DeliveryMetadata { sequence, consumer_sequence, time_ns, pending: pending_count }) =
            metadata
        else {
            return Err(ApiError::NoResponse(RequestFailure::NoSequenceNumber.into()));
        };
        self.received_count += 1;
        if consumer_sequence != self.received_count {
            return Err(ApiError::NoResponse(RequestFailure::ConsumerGap.into()));
        }
        Ok(Some(DeliveredMessage { message, sequence, time_ns, pending_count }))
    }
}

/// Metadata of a delivered message, parsed from its reply subject:
/// `$JS.ACK.[domain.account.]stream.consumer.deliveries.sequence.delivery.time.pending`.
#[derive(Debug, PartialEq, Eq)]
struct DeliveryMetadata {
    sequence: u64,
    /// The consumer sequence number, which counts the messages that this consumer has delivered.
    consumer_sequence: u64,
    time_ns: i64,
    pending: u64,
}

impl DeliveryMetadata {
    fn parse(reply: &str) -> Option<Self> {
        let tokens: Vec<_> = reply.strip_prefix("$JS.ACK.")?.split('.').collect();
        let numbers = match tokens.len() {
            7 => &tokens[3..],
            9.. => &tokens[5..],
            _ => return None,
        };
        Some(Self {
            sequence: numbers[0].parse().ok()?,
            consumer_sequence: numbers[1].parse().ok()?,
            time_ns: numbers[2].parse().ok()?,
            pending: numbers[3].parse().ok()?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::DeliveryMetadata;

    #[test]
    fn delivery_metadata_is_parsed_in_both_formats() {
        let expected =
            Some(DeliveryMetadata { sequence: 42, consumer_sequence: 7, time_ns: 1_700, pending: 3 });
        assert_eq!(DeliveryMetadata::parse("$JS.ACK.stream.consumer.1.42.7.1700.3"), expected);
        assert_eq!(DeliveryMetadata::parse("$JS.ACK._.hash.stream.consumer.1.42.7.1700.3.token"), expected);
        assert_eq!(DeliveryMetadata::parse("_INBOX.a.b"), None);
    }
}
