//! Backs up and restores the room's stream through the API behind `nats stream backup` and `nats stream restore`.

use bytes::Bytes;
use fixtures::{PROCESS_TIMEOUT, with_timeout};
use futures::StreamExt;
use serde_json::{Value, json};

use super::{ROOM, TestServer};
use crate::names::Names;

pub struct StreamBackup {
    /// The stream's configuration and state.
    description: Value,
    /// The parts of the archive. An empty part marks the end.
    parts: Vec<Bytes>,
}

impl TestServer {
    pub fn back_up_stream(&self) -> StreamBackup {
        self.retry_as_admin(|context| async move {
            let client = context.client();
            let inbox = client.new_inbox();
            let mut subscriber = client.subscribe(inbox.clone()).await.ok()?;
            let subject = format!("STREAM.SNAPSHOT.{}", Names::new(ROOM).stream);
            let response: Value = context.request(subject, &json!({"deliver_subject": inbox})).await.ok()?;
            let description = json!({"config": response.get("config")?, "state": response.get("state")?});
            let mut parts = Vec::new();
            while !parts.last().is_some_and(Bytes::is_empty) {
                let message = with_timeout("the server sends the backup", subscriber.next()).await?;
                if let Some(reply) = message.reply {
                    client.publish(reply, Bytes::new()).await.ok()?;
                }
                parts.push(message.payload);
            }
            Some(StreamBackup { description, parts })
        })
    }

    /// Deletes the room's stream, and restores it from `backup`.
    pub fn restore_stream(&self, backup: &StreamBackup) {
        self.retry_as_admin(|mut context| async move {
            context.set_timeout(PROCESS_TIMEOUT);
            let stream = Names::new(ROOM).stream;
            // An earlier attempt may have deleted the stream.
            let _ = context.delete_stream(&stream).await;
            let response: Value =
                context.request(format!("STREAM.RESTORE.{stream}"), &backup.description).await.ok()?;
            let subject = response.get("deliver_subject")?.as_str()?;
            for part in &backup.parts {
                context.client().request(subject.to_owned(), part.clone()).await.ok()?;
            }
            Some(())
        });
    }
}
