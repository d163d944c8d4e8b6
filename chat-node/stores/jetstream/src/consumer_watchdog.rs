//! Notices a consumer that delivers nothing, although the stream's leader has further messages of the log. A node that
//! appends notices that by its own entries; one whose users only read needs this.

use std::{sync::Mutex, time::Instant};

use crate::{connection::Connection, connections::Connections, error::ApiError};

#[derive(Default)]
pub(crate) struct ConsumerWatchdog(Mutex<Standstill>);

/// Findings since the reader last counted a message.
#[derive(Clone, Copy, Default)]
struct Standstill {
    counted: u64,
    /// The end of the stream when its leader was asked.
    asked_at: u64,
    /// A message that the consumer has yet to deliver, and since when that is known.
    awaited: Option<(u64, Instant)>,
}

impl ConsumerWatchdog {
    /// Called with each heartbeat, with the end of the stream. Sends no request while the reader makes progress, or
    /// while the stream stays as it is.
    pub(crate) async fn check(
        &self,
        connections: &Connections,
        connection: &Connection,
        end: u64,
    ) -> Result<(), ApiError> {
        let state = || self.0.lock().expect("no thread panics while it holds the watchdog");
        let mut standstill = *state();
        let counted = connections.counted();
        let fresh = Standstill { counted, asked_at: counted, awaited: None };
        match standstill.awaited {
            _ if standstill.counted != counted => standstill = fresh,
            Some((sequence, since)) if since.elapsed() >= connections.options.answer_within => {
                connections.set_overdue(sequence);
                standstill = fresh;
            }
            // The stream also has messages that are not for the consumer, such as the parts of snapshots.
            None if end != standstill.asked_at => {
                let last = connection.last(&connections.names.stream, &connections.names.log()).await?;
                let unread = last.filter(|last| last.sequence > counted);
                standstill.awaited = unread.map(|last| (last.sequence, Instant::now()));
                standstill.asked_at = end;
            }
            _ => {}
        }
        *state() = standstill;
        Ok(())
    }
}
