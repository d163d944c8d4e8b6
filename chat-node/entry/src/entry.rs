//! Entries and proposals, which the log carries, and their encoding.

use serde::{Deserialize, Serialize};

use crate::{
    command::{Command, CommonCommand},
    ids::{Generation, Incarnation, Index, Lineage, Position, SessionId, UserId},
};

/// Proposals that were ordered together and share one place in the log.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Entry {
    pub index: Index,
    /// Unix time in milliseconds, stamped by whichever node or store orders the entry. Used only
    /// for `server-time` and retention. It may go back; `apply` corrects that.
    pub time_ms: u64,
    pub proposals: Vec<Proposal>,
}

/// A request with its place in the stream of its node, ready for the log.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Proposal {
    pub producer: Stamp,
    /// The session that made the request; none for a node's own background jobs.
    pub origin: Option<Origin>,
    /// Directory position that the proposer had seen. A node delivers the result only after it has
    /// reached this position itself.
    pub directory_position: Position,
    pub command: Command,
}

/// A request to a shard from within this node. It gets its place in the node's stream where all
/// requests of the node meet.
#[derive(Clone, Debug, PartialEq)]
pub struct Request {
    /// None for the node's own background jobs, and for clients without a session.
    pub origin: Option<Origin>,
    /// Directory position that the requester had seen.
    pub directory_position: Position,
    pub command: Command,
}

impl Proposal {
    /// The proposal that begins a lineage. It has no place in the stream of a node.
    pub fn begins_lineage(lineage: Lineage) -> Self {
        Self {
            producer: Stamp { incarnation: Incarnation(0), sequence: 0 },
            origin: None,
            directory_position: Position(0),
            command: Command::Common(CommonCommand::BeginLineage(lineage)),
        }
    }
}

/// Most bytes of an entry, or of its encoded proposals, that does nothing but begin a lineage.
pub const MAX_LINEAGE_BYTES: usize = 64;

/// The lineage that these proposals begin.
pub fn lineage_begun(proposals: &[Proposal]) -> Option<Lineage> {
    proposals.iter().find_map(|proposal| match proposal.command {
        Command::Common(CommonCommand::BeginLineage(lineage)) => Some(lineage),
        _ => None,
    })
}

/// Place in the ordered stream of proposals from one node to one shard. Sequence numbers start at 1
/// and have no gaps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stamp {
    pub incarnation: Incarnation,
    pub sequence: u64,
}

/// The session that made a request, and the number of the request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Origin {
    pub user: UserId,
    pub session: SessionId,
    pub generation: Generation,
    /// Chosen by the session's node to find the waiting command again. Nothing else reads it.
    pub request: u32,
}

/// Version of the encoding, stored in its first byte.
const VERSION: u8 = 2;
/// Space for most messages, so that a buffer need not grow.
const USUAL_PROPOSAL_BYTES: usize = 256;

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
    pub fn has_sweep(&self) -> bool {
        self.proposals
            .iter()
            .any(|proposal| matches!(proposal.command, Command::Common(CommonCommand::Sweep)))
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

    /// Encodes proposals that have no place in the log yet, for a log that adds its own index and
    /// time to make them an entry.
    pub fn encode_proposals(proposals: &[Proposal]) -> Vec<u8> {
        let mut out = Vec::with_capacity(proposals.len() * USUAL_PROPOSAL_BYTES);
        out.push(VERSION);
        postcard::to_io(proposals, &mut out).expect("writing to memory does not fail");
        out
    }

    /// Decodes the entry that such a log made of [`Self::encode_proposals`].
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
