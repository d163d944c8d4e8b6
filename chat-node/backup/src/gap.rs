//! The gaps of an incomplete backup: messages that are missing because the room's history was damaged.

use chat_state::ids::ShardId;
use jiff::Timestamp;
use serde::{Deserialize, Serialize};

/// Maximum number of gaps listed in a description. The description becomes part of the backup pod's
/// termination message, which Kubernetes truncates to 4 KiB.
const MAX_DESCRIBED_GAPS: usize = 5;

/// The messages that a backup lacks from one damaged chunk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Gap {
    pub shard: u16,
    /// Lower bound of the missing messages' timestamps, in RFC 3339 format.
    pub oldest: String,
    /// Upper bound of the missing messages' timestamps, in RFC 3339 format.
    pub newest: String,
    /// Number of missing blocks, or `None` if the whole chunk is missing.
    pub blocks: Option<usize>,
}

impl Gap {
    pub(crate) fn new(shard: ShardId, gap: chat_history::Gap) -> Self {
        let format =
            |ms: u64| Timestamp::from_millisecond(ms.cast_signed()).unwrap_or(Timestamp::MAX).to_string();
        Self {
            shard: shard.0,
            oldest: format(gap.oldest_ms),
            newest: format(gap.newest_ms),
            blocks: gap.blocks,
        }
    }

    fn describe(&self) -> String {
        let Self { shard, oldest, newest, blocks } = self;
        let amount = match blocks {
            None => "a whole chunk".to_owned(),
            Some(1) => "1 block".to_owned(),
            Some(count) => format!("{count} blocks"),
        };
        format!("{amount} of shard {shard} with messages between {oldest} and {newest}")
    }
}

/// Describes the first gaps, followed by the number of remaining gaps. Returns `None` if there is no gap.
pub fn describe(gaps: &[Gap]) -> Option<String> {
    let mut parts: Vec<_> = gaps.iter().take(MAX_DESCRIBED_GAPS).map(Gap::describe).collect();
    if gaps.len() > parts.len() {
        parts.push(format!("and {} more", gaps.len() - parts.len()));
    }
    (!parts.is_empty()).then(|| parts.join(", "))
}
