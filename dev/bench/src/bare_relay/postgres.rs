//! The relay's PostgreSQL backend, which stores lines in a table. Each line is also sent as a notification,
//! so followers never read the table.

use std::future::poll_fn;

use anyhow::{Context, Result};
use tokio::{
    runtime::{Builder, Runtime},
    sync::mpsc,
};
use tokio_postgres::{AsyncMessage, Client, NoTls, Statement};

use super::STREAM;

/// Connects to PostgreSQL. Returns the client and a channel that receives the payloads of notifications.
async fn connect(url: &str) -> Result<(Client, mpsc::UnboundedReceiver<String>)> {
    let (client, mut connection) = tokio_postgres::connect(url, NoTls).await?;
    let (sender, notifications) = mpsc::unbounded_channel();
    tokio::spawn(async move {
        while let Some(Ok(message)) = poll_fn(|context| connection.poll_message(context)).await {
            if let AsyncMessage::Notification(notification) = message {
                // Appenders drop the receiver, so ignore send errors.
                let _ = sender.send(notification.payload().to_owned());
            }
        }
    });
    Ok((client, notifications))
}

pub(super) struct Appender {
    runtime: Runtime,
    client: Client,
    insert: Statement,
}

impl Appender {
    pub(super) fn connect(url: &str) -> Result<Self> {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let (client, insert) = runtime.block_on(async {
            let (client, _) = connect(url).await?;
            let insert = format!(
                "WITH stored AS (INSERT INTO {STREAM} (line) SELECT unnest($1::text[]) RETURNING line) SELECT \
                 pg_notify('{STREAM}', line) FROM stored"
            );
            let insert = client.prepare(&insert).await?;
            anyhow::Ok((client, insert))
        })?;
        Ok(Self { runtime, client, insert })
    }
}

impl super::Appender for Appender {
    fn append(&mut self, lines: &[&[u8]]) -> Result<()> {
        let lines = lines.iter().map(|line| std::str::from_utf8(line)).collect::<Result<Vec<_>, _>>()?;
        self.runtime.block_on(self.client.query(&self.insert, &[&lines]))?;
        Ok(())
    }
}

pub(super) struct Follower {
    runtime: Runtime,
    notifications: mpsc::UnboundedReceiver<String>,
    _client: Client,
}

impl Follower {
    pub(super) fn connect(url: &str) -> Result<Self> {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let (client, notifications) = runtime.block_on(async {
            let (client, notifications) = connect(url).await?;
            // The advisory lock keeps concurrent relays from racing to create the table.
            let listen = format!(
                "SELECT pg_advisory_xact_lock(1); CREATE TABLE IF NOT EXISTS {STREAM} (id bigserial PRIMARY KEY, line \
                 text NOT NULL); LISTEN {STREAM}"
            );
            client.batch_execute(&listen).await?;
            anyhow::Ok((client, notifications))
        })?;
        Ok(Self { runtime, notifications, _client: client })
    }
}

impl super::Follower for Follower {
    fn read(&mut self, chunk: &mut Vec<u8>) -> Result<()> {
        let first = self.runtime.block_on(self.notifications.recv()).context("the connection was closed")?;
        chunk.extend_from_slice(first.as_bytes());
        while let Ok(next) = self.notifications.try_recv() {
            chunk.extend_from_slice(next.as_bytes());
        }
        Ok(())
    }
}
