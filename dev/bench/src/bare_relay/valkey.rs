//! The relay's Valkey and Redis backend, which stores lines in a stream.

use anyhow::{Context, Result};
use redis::{Connection, Value};

use super::STREAM;

fn connect(address: &str) -> Result<Connection> {
    let client = redis::Client::open(format!("redis://{address}"))?;
    client.get_connection().context("cannot connect to the store")
}

pub(super) struct Appender(Connection);

impl Appender {
    pub(super) fn connect(address: &str) -> Result<Self> {
        Ok(Self(connect(address)?))
    }
}

impl super::Appender for Appender {
    fn append(&mut self, lines: &[&[u8]]) -> Result<()> {
        let mut pipeline = redis::pipe();
        for line in lines {
            pipeline.cmd("XADD").arg(STREAM).arg("*").arg("p").arg(line);
        }
        let _: Vec<String> = pipeline.query(&mut self.0)?;
        Ok(())
    }
}

pub(super) struct Follower {
    connection: Connection,
    last_id: String,
}

impl Follower {
    pub(super) fn connect(address: &str) -> Result<Self> {
        Ok(Self { connection: connect(address)?, last_id: "$".to_owned() })
    }
}

impl super::Follower for Follower {
    fn read(&mut self, chunk: &mut Vec<u8>) -> Result<()> {
        let reply: Value = redis::cmd("XREAD")
            .arg("COUNT")
            .arg(128)
            .arg("BLOCK")
            .arg(1000)
            .arg("STREAMS")
            .arg(STREAM)
            .arg(&self.last_id)
            .query(&mut self.connection)?;
        read_entries(reply, &mut self.last_id, chunk);
        Ok(())
    }
}

/// Appends the payloads of an `XREAD` reply to `chunk`, and sets `last_id` to the ID of the last entry.
///
/// The reply has the form `[[key, [[id, [name, payload]], …]]]`.
fn read_entries(reply: Value, last_id: &mut String, chunk: &mut Vec<u8>) {
    let Value::Array(streams) = reply else { return };
    for stream in streams {
        let Value::Array(mut pair) = stream else { continue };
        let Some(Value::Array(entries)) = pair.pop() else { continue };
        for entry in entries {
            let Value::Array(entry) = entry else { continue };
            if let [Value::BulkString(id), Value::Array(fields)] = &entry[..] {
                *last_id = String::from_utf8_lossy(id).into_owned();
                if let Some(Value::BulkString(payload)) = fields.get(1) {
                    chunk.extend_from_slice(payload);
                }
            }
        }
    }
}
