//! Log entries, the proposals in them, and their encoding.

use serde::{Deserialize, Serialize};

use crate::{
    command::{Command, CommonCommand},
    ids::{Generation, Incarnation, Index, Lineage, Position, SessionId, UserId},
};

/// A log entry: a batch of proposals that were committed together at one index.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Entry {
    pub index: Index,
    /// Unix time in milliseconds, set by the chat node or store that orders the entry.
    ///
    /// Used only for `server-time` and retention. It may decrease between entries, which `apply` corrects.
    pub time_ms: u64,
    pub proposals: Vec<Proposal>,
}

/// A [`Request`] that has been assigned a sequence number and is ready to be appended to the log.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Proposal {
    pub producer: ProducerStamp,
    /// The session that made the request, or `None` for a chat node's background jobs.
    pub origin: Option<Origin>,
    /// Latest position of the directory shard that the proposer had seen. A chat node delivers the result
    /// only after it has reached this position itself.
    pub directory_position: Position,
    pub command: Command,
}

/// A command that this chat node wants to append to a shard's log.
///
/// It becomes a [`Proposal`] when it is assigned a sequence number, at the point where all of the node's
/// requests are merged.
#[derive(Clone, Debug, PartialEq)]
pub struct Request {
    /// The session that made the request. `None` for background jobs and for clients without a session.
    pub origin: Option<Origin>,
    /// Latest position of the directory shard that the requester had seen.
    pub directory_position: Position,
    pub command: Command,
}

impl Proposal {
    /// Creates the proposal that starts a new lineage (generation) of the log. It has incarnation 0 and
    /// sequence number 0, because it is not part of any node's stream.
    pub fn begin_lineage(lineage: Lineage) -> Self {
        Self {
            producer: ProducerStamp { incarnation: Incarnation(0), sequence: 0 },
            origin: None,
            directory_position: Position(0),
            command: Command::Common(CommonCommand::BeginLineage(lineage)),
        }
    }
}

/// Maximum encoded size of an entry, or batch of proposals, that contains only a `BeginLineage` command.
pub const MAX_LINEAGE_ENTRY_BYTES: usize = 64;

/// Returns the lineage of the first `BeginLineage` command in `proposals`, if there is one.
pub fn find_new_lineage(proposals: &[Proposal]) -> Option<Lineage> {
    proposals.iter().find_map(|proposal| match proposal.command {
        Command::Common(CommonCommand::BeginLineage(lineage)) => Some(lineage),
        _ => None,
    })
}

/// Identifies a proposal within the ordered stream from one chat node to one shard. Sequence numbers start at
/// 1 and have no gaps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProducerStamp {
    pub incarnation: Incarnation,
    pub sequence: u64,
}

/// Identifies the user and session that made a request, and the request itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Origin {
    pub user: UserId,
    pub session: SessionId,
    pub generation: Generation,
    /// Request ID with which the session's chat node finds the pending command. Nothing else reads it.
    pub request: u32,
}

/// Format version of encoded entries, stored in their first byte.
const VERSION: u8 = 2;
/// Initial buffer capacity per proposal. Most messages fit, so the buffer rarely has to grow.
const TYPICAL_PROPOSAL_BYTES: usize = 256;

#[derive(Debug, thiserror::Error, PartialEq, Eq)]
pub enum DecodeError {
    #[error(
        "the log has an entry in format {found}, but this binary reads format {VERSION}: start a newer version"
    )]
    Version { found: u8 },
    #[error(
        "the log has an entry that this binary cannot read ({0}): start the version that wrote it, or a newer one"
    )]
    Unreadable(postcard::Error),
    #[error("the log has an empty entry")]
    Empty,
}

impl Entry {
    pub fn forces_snapshot(&self) -> bool {
        self.proposals
            .iter()
            .any(|proposal| matches!(proposal.command, Command::Common(CommonCommand::ForceSnapshot)))
    }

    /// Appends the encoded entry to `out`.
    pub fn encode(&self, out: &mut Vec<u8>) {
        out.push(VERSION);
        postcard::to_io(self, out).expect("writing to memory does not fail");
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        match bytes.split_first() {
            None => Err(DecodeError::Empty),
            Some((&VERSION, rest)) => postcard::from_bytes(rest).map_err(DecodeError::Unreadable),
            Some((&found, _)) => Err(DecodeError::Version { found }),
        }
    }

    /// Encodes a batch of proposals without an index or timestamp, for stores that assign those themselves.
    pub fn encode_proposals(proposals: &[Proposal]) -> Vec<u8> {
        let mut out = Vec::with_capacity(proposals.len() * TYPICAL_PROPOSAL_BYTES);
        out.push(VERSION);
        postcard::to_io(proposals, &mut out).expect("writing to memory does not fail");
        out
    }

    /// Decodes the output of [`Self::encode_proposals`] into an entry with the given index and timestamp.
    pub fn decode_proposals(index: Index, time_ms: u64, bytes: &[u8]) -> Result<Self, DecodeError> {
        match bytes.split_first() {
            None => Err(DecodeError::Empty),
            Some((&VERSION, rest)) => {
                let proposals = postcard::from_bytes(rest).map_err(DecodeError::Unreadable)?;
                Ok(Self { index, time_ms, proposals })
            }
            Some((&found, _)) => Err(DecodeError::Version { found }),
        }
    }
}
