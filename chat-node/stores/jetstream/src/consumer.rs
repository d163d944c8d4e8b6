//! Reads messages of the stream in order, without gaps.

use std::time::Duration;

use async_nats::{Message, StatusCode, Subscriber};
use bytes::Bytes;
use futures::{FutureExt, StreamExt};
use serde::Deserialize;
use serde_json::json;

use crate::{
    connection::{Connection, repeatedly},
    error::ApiError,
};

/// Interval at which the server reports that it has nothing new.
const IDLE_HEARTBEAT: Duration = Duration::from_secs(1);

/// Time without any message after which the consumer counts as lost. A wrong guess does no harm: the
/// reader continues with a new one.
const SILENCE_LIMIT: Duration = Duration::from_secs(3);

/// A consumer that the server forgets once nobody subscribes to it.
pub(crate) struct Consumer {
    subscriber: Subscriber,
    inbox: String,
    /// Messages received so far.
    received: u64,
    /// Messages that existed when the consumer was created.
    pub(crate) pending: u64,
}

pub(crate) struct Delivered {
    pub(crate) message: Message,
    pub(crate) sequence: u64,
    pub(crate) time_ns: i64,
    /// Matching messages that are already behind this one.
    pub(crate) pending: u64,
}

#[derive(Deserialize)]
struct Created {
    #[serde(default)]
    num_pending: u64,
}

impl Consumer {
    /// Reads the messages whose subjects match, from this sequence on. Without their payloads if
    /// `headers_only`.
    pub(crate) async fn open(
        connection: &Connection,
        stream: &str,
        filter: &str,
        first: u64,
        headers_only: bool,
    ) -> Result<Self, ApiError> {
        // A cluster places a consumer on any server, for minutes also on one that was killed, and then nobody
        // answers. Each attempt has its own inbox, so that the servers forget the spare consumers.
        repeatedly(|| Self::create(connection, stream, filter, first, headers_only)).await
    }

    async fn create(
        connection: &Connection,
        stream: &str,
        filter: &str,
        first: u64,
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
                "opt_start_seq": first.max(1),
                "ack_policy": "none",
                "replay_policy": "instant",
                "filter_subject": filter,
                "flow_control": true,
                "idle_heartbeat": nanoseconds(IDLE_HEARTBEAT),
                "headers_only": headers_only,
                "mem_storage": true,
                "num_replicas": 1,
            },
        });
        let Created { num_pending } =
            connection.api_once(&format!("CONSUMER.CREATE.{stream}"), &body).await?;
        Ok(Self { subscriber, inbox, received: 0, pending: num_pending })
    }

    /// Waits for the next message.
    pub(crate) async fn next(&mut self, connection: &Connection) -> Result<Delivered, ApiError> {
        loop {
            let next = tokio::time::timeout(SILENCE_LIMIT, self.subscriber.next());
            let message = connection.or_failed(&self.inbox, next).await?;
            let Ok(Some(message)) = message else {
                return Err(ApiError::NoAnswer("the stream's consumer is gone".to_owned()));
            };
            if let Some(delivered) = self.on_message(connection, message).await? {
                return Ok(delivered);
            }
        }
    }

    /// Returns the next message if it is here already.
    pub(crate) async fn next_now(&mut self, connection: &Connection) -> Result<Option<Delivered>, ApiError> {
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
    ) -> Result<Option<Delivered>, ApiError> {
        if message.status == Some(StatusCode::IDLE_HEARTBEAT) {
            // The server sends more once it knows that this node keeps up. It asks by the reply
            // subject, or again by a header of its heartbeats.
            let stalled = message.headers.as_ref().and_then(|headers| headers.get("Nats-Consumer-Stalled"));
            let ask = message.reply.as_ref().map(ToString::to_string);
            if let Some(ask) = ask.or_else(|| stalled.map(ToString::to_string)) {
                connection.send(ask, Bytes::new()).await?;
            }
            return Ok(None);
        }
        let place = message.reply.as_ref().and_then(|reply| Place::parse(reply));
        let Some(Place { sequence, delivery, time_ns, pending }) = place else {
            return Err(ApiError::NoAnswer("a message without its place in the stream arrived".to_owned()));
        };
        self.received += 1;
        if delivery != self.received {
            return Err(ApiError::NoAnswer("the stream's consumer has a gap".to_owned()));
        }
        Ok(Some(Delivered { message, sequence, time_ns, pending }))
    }
}

/// The place of a delivered message, from its reply subject:
/// `$JS.ACK.[domain.account.]stream.consumer.deliveries.sequence.delivery.time.pending`.
#[derive(Debug, PartialEq, Eq)]
struct Place {
    sequence: u64,
    /// Number of the delivery by this consumer.
    delivery: u64,
    time_ns: i64,
    pending: u64,
}

impl Place {
    fn parse(reply: &str) -> Option<Self> {
        let tokens: Vec<_> = reply.strip_prefix("$JS.ACK.")?.split('.').collect();
        let numbers = match tokens.len() {
            7 => &tokens[3..],
            9.. => &tokens[5..],
            _ => return None,
        };
        Some(Self {
            sequence: numbers[0].parse().ok()?,
            delivery: numbers[1].parse().ok()?,
            time_ns: numbers[2].parse().ok()?,
            pending: numbers[3].parse().ok()?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::Place;

    #[test]
    fn places_are_parsed_in_both_formats() {
        let expected = Some(Place { sequence: 42, delivery: 7, time_ns: 1_700, pending: 3 });
        assert_eq!(Place::parse("$JS.ACK.stream.consumer.1.42.7.1700.3"), expected);
        assert_eq!(Place::parse("$JS.ACK._.hash.stream.consumer.1.42.7.1700.3.token"), expected);
        assert_eq!(Place::parse("_INBOX.a.b"), None);
    }
}
