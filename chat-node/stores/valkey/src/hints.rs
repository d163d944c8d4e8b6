//! Hints as streams that keep one empty entry: one stream for each node, and one for all.
//!
//! Pub/Sub would need further permissions, and a round trip between the hint and the read. Only a node's heartbeats
//! create its stream, which is deleted when the node is removed. So a late append leaves no stream behind.

use std::time::Duration;

use chat_entry::{hint::Hint, ids::Incarnation};
use chat_log::shared::store::StoreError;
use redis::{Cmd, Value};

use crate::{keys::Keys, reader::unexpected};

/// The streams to which an append adds.
pub(crate) fn streams(keys: &Keys, hint: &Hint) -> Vec<String> {
    match hint {
        Hint::Nodes(nodes) => nodes.iter().map(|node| keys.hints_for(*node)).collect(),
        Hint::All => vec![keys.hints_for_all()],
    }
}

/// The two streams that wake a node, each with the id of the last hint that a connection has read.
pub(crate) struct HintCursor([(String, Vec<u8>); 2]);

impl HintCursor {
    pub(crate) fn new(keys: &Keys, node: Incarnation) -> Self {
        Self([keys.hints_for(node), keys.hints_for_all()].map(|key| (key, b"0-0".to_vec())))
    }

    /// The command that waits for a newer hint.
    pub(crate) fn wait(&self, timeout: Duration) -> Cmd {
        let [(own, own_id), (all, all_id)] = &self.0;
        let mut command = redis::cmd("XREAD");
        command.arg("BLOCK").arg(timeout.as_millis().to_string()).arg("STREAMS");
        command.arg(own).arg(all).arg(own_id).arg(all_id);
        command
    }

    /// Takes the answer to [`Self::wait`]: `[[key, [[id, fields]]], …]`. Returns whether it has a hint.
    pub(crate) fn advance(&mut self, answer: &Value) -> Result<bool, StoreError> {
        let streams = answer.as_sequence().ok_or_else(|| unexpected("XREAD"))?;
        for stream in streams {
            self.advance_in(stream).ok_or_else(|| unexpected("XREAD"))?;
        }
        Ok(!streams.is_empty())
    }

    fn advance_in(&mut self, stream: &Value) -> Option<()> {
        let [Value::BulkString(key), Value::Array(hints)] = stream.as_sequence()? else { return None };
        let [Value::BulkString(id), _] = hints.last()?.as_sequence()? else { return None };
        let (_, last) = self.0.iter_mut().find(|(known, _)| known.as_bytes() == key)?;
        last.clone_from(id);
        Some(())
    }
}
