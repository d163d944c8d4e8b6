//! The relay's JetStream backend, which stores lines in a stream.

use anyhow::{Context as _, Result};
use async_nats::jetstream::{
    self, Context,
    consumer::{DeliverPolicy, push},
    stream::Config,
};
use futures::{FutureExt, StreamExt};
use tokio::runtime::{Builder, Runtime};

use super::STREAM;

pub(super) struct Appender {
    runtime: Runtime,
    context: Context,
}

impl Appender {
    pub(super) fn connect(url: &str) -> Result<Self> {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let context =
            runtime.block_on(async { anyhow::Ok(jetstream::new(async_nats::connect(url).await?)) })?;
        Ok(Self { runtime, context })
    }
}

impl super::Appender for Appender {
    fn append(&mut self, lines: &[&[u8]]) -> Result<()> {
        self.runtime.block_on(async {
            let mut acknowledgements = Vec::with_capacity(lines.len());
            for line in lines {
                acknowledgements.push(self.context.publish(STREAM, line.to_vec().into()).await?);
            }
            for acknowledgement in acknowledgements {
                acknowledgement.await?;
            }
            Ok(())
        })
    }
}

pub(super) struct Follower {
    runtime: Runtime,
    messages: push::Ordered,
}

impl Follower {
    pub(super) fn connect(url: &str) -> Result<Self> {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let messages = runtime.block_on(async {
            let client = async_nats::connect(url).await?;
            let deliver_subject = client.new_inbox();
            let config =
                Config { name: STREAM.to_owned(), subjects: vec![STREAM.to_owned()], ..Config::default() };
            let stream = jetstream::new(client).get_or_create_stream(config).await?;
            let config = push::OrderedConfig {
                deliver_subject,
                deliver_policy: DeliverPolicy::New,
                ..Default::default()
            };
            anyhow::Ok(stream.create_consumer(config).await?.messages().await?)
        })?;
        Ok(Self { runtime, messages })
    }
}

impl super::Follower for Follower {
    fn read(&mut self, chunk: &mut Vec<u8>) -> Result<()> {
        let messages = &mut self.messages;
        self.runtime.block_on(async {
            let mut next = messages.next().await;
            while let Some(message) = next {
                chunk.extend_from_slice(&message?.payload);
                match messages.next().now_or_never() {
                    Some(more) => next = more,
                    None => return Ok(()),
                }
            }
            None.context("the consumer was closed")
        })
    }
}
