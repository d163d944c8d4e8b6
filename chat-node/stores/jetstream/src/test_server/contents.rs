//! Dumps and restores the room's stream in a text format that works with any server version.
//!
//! The first line contains the stream's configuration. Each further line contains one message: its sequence
//! number, subject and payload. Sequence numbers are preserved, because messages refer to each other by them.
//! Timestamps are not preserved, because the server assigns them.

use std::fmt::Write as _;

use async_nats::jetstream::stream::{Config, LastRawMessageErrorKind};
use base64::{Engine as _, engine::general_purpose::STANDARD};

use super::{ROOM, TestServer};
use crate::names::Names;

impl TestServer {
    /// Returns the sequence number of the last message with the given subject, or 0 if there is none.
    pub fn last_sequence(&self, subject: &str) -> u64 {
        self.retry_as_admin(|context| async move {
            let stream = context.get_stream(Names::new(ROOM).stream).await.ok()?;
            match stream.get_last_raw_message_by_subject(subject).await {
                Ok(message) => Some(message.sequence),
                Err(error) if error.kind() == LastRawMessageErrorKind::NoMessageFound => Some(0),
                Err(_) => None,
            }
        })
    }

    /// Returns the configuration and messages of the room's stream as text that [`Self::load`] can restore.
    pub fn dump(&self) -> String {
        self.retry_as_admin(|context| async move {
            let names = Names::new(ROOM);
            let stream = context.get_stream(&names.stream).await.ok()?;
            let info = stream.cached_info();
            let mut text = serde_json::to_string(&info.config).ok()? + "\n";
            let mut next = info.state.first_sequence;
            while next <= info.state.last_sequence {
                let message =
                    match stream.get_first_raw_message_by_subject(names.all_stored_filter(), next).await {
                        Ok(message) => message,
                        Err(error) if error.kind() == LastRawMessageErrorKind::NoMessageFound => break,
                        Err(_) => return None,
                    };
                let payload = STANDARD.encode(&message.payload);
                writeln!(text, "{} {} {payload}", message.sequence, message.subject).ok()?;
                next = message.sequence + 1;
            }
            Some(text)
        })
    }

    /// Replaces the room's stream with the contents of a dump.
    pub fn load(&self, dump: &str) {
        self.retry_as_admin(|context| async move {
            let names = Names::new(ROOM);
            // The stream may not exist.
            let _ = context.delete_stream(&names.stream).await;
            let mut lines = dump.lines();
            let config: Config = lines
                .next()
                .and_then(|line| serde_json::from_str(line).ok())
                .expect("the configuration of a stream");
            let stream = context.create_stream(config).await.ok()?;
            let mut last = 0;
            for line in lines {
                let mut parts = line.splitn(3, ' ');
                let mut part = || parts.next().expect("a sequence, a subject and a payload");
                let (sequence, subject, payload) = (part(), part(), part());
                let sequence: u64 = sequence.parse().expect("a sequence");
                // Publish placeholders for the sequence numbers of purged messages.
                while last + 1 < sequence {
                    last = context.publish(names.probe_subject(), "".into()).await.ok()?.await.ok()?.sequence;
                }
                let payload = STANDARD.decode(payload).expect("Base64");
                let published = context.publish(subject.to_owned(), payload.into()).await.ok()?;
                last = published.await.ok()?.sequence;
                assert_eq!(last, sequence, "the server counts all messages");
            }
            stream.purge().filter(names.probe_subject()).await.ok().map(drop)
        });
    }
}

pub(super) fn payloads(dump: &str) -> Vec<Vec<u8>> {
    let payloads = dump.lines().skip(1).filter_map(|line| line.splitn(3, ' ').nth(2));
    payloads.map(|payload| STANDARD.decode(payload).expect("Base64")).collect()
}

pub(super) fn with_damaged_chunks(dump: &str) -> String {
    let damage = |line: &str| match line.rsplit_once(' ') {
        Some((start, payload)) if start.contains(".chunk-") && !start.contains(".chunk-0-") => {
            let mut bytes = STANDARD.decode(payload).expect("Base64");
            bytes[10] ^= 1;
            format!("{start} {}\n", STANDARD.encode(bytes))
        }
        _ => format!("{line}\n"),
    };
    dump.lines().map(damage).collect()
}
