//! Encoding of snapshots. Equal states have equal bytes. The first byte is the version, the second
//! the type of the content.

use serde::{Serialize, de::DeserializeOwned};

use crate::{
    common::CommonState,
    ids::{FeatureLevel, MAX_COUNTER, Position, ShardId},
};

const VERSION: u8 = 3;

/// Type of the encoded content.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum Content {
    Directory = 1,
    Channels = 2,
    History = 3,
}

#[derive(Debug, thiserror::Error, PartialEq, Eq)]
pub enum RestoreError {
    #[error("the snapshot is empty: remove it and let the node get the state from another node")]
    Empty,
    #[error("the snapshot has format {found}, but this binary reads format {VERSION}: start a newer version")]
    Version { found: u8 },
    #[error("the snapshot has content of kind {found}, but kind {wanted} is needed")]
    Content { found: u8, wanted: u8 },
    #[error("the snapshot cannot be read ({0}): remove it and let the node get the state from another node")]
    Unreadable(postcard::Error),
    #[error(
        "the snapshot has feature level {found}, but this binary supports only up to {}: start a newer version",
        FeatureLevel::SUPPORTED.0
    )]
    Level { found: u16 },
    #[error(
        "no history chunk has message {position} of shard {shard}: restore the snapshot together with its chunks"
    )]
    MissingMessage { shard: ShardId, position: Position },
    #[error("the snapshot is inconsistent ({0}): remove it and let the node get the state from another node")]
    Contradiction(&'static str),
}

/// With `expected_bytes`, a large buffer is not copied as it grows.
pub(crate) fn encode(content: Content, value: &impl Serialize, expected_bytes: usize) -> Vec<u8> {
    let mut start = Vec::with_capacity(expected_bytes);
    start.extend([VERSION, content as u8]);
    postcard::to_extend(value, start).expect("writing to memory does not fail")
}

/// Appends what a later feature level added to a state. Programs that do not know the level do not
/// read it, so this needs no new version.
pub(crate) fn encode_added(bytes: &mut Vec<u8>, value: &impl Serialize) {
    *bytes = postcard::to_extend(value, std::mem::take(bytes)).expect("writing to memory does not fail");
}

/// Decodes what [`encode_added`] appended, if the state's level has it. What a still later level appended stays in
/// `added`.
pub(crate) fn take_added<T: DeserializeOwned + Default>(
    has_it: bool,
    added: &mut &[u8],
) -> Result<T, RestoreError> {
    if !has_it {
        return Ok(T::default());
    }
    let (taken, rest) = postcard::take_from_bytes(added).map_err(RestoreError::Unreadable)?;
    *added = rest;
    Ok(taken)
}

/// Decodes content that begins with the [`CommonState`] of a shard. Also returns the bytes that
/// [`encode_added`] appended.
pub(crate) fn decode_state<T: DeserializeOwned>(
    wanted: Content,
    bytes: &[u8],
) -> Result<(T, &[u8]), RestoreError> {
    // Check the level first: the rest may contain data of a level that this program does not know.
    let (common, _): (CommonState, _) =
        postcard::take_from_bytes(content(wanted, bytes)?).map_err(RestoreError::Unreadable)?;
    if common.level > FeatureLevel::SUPPORTED {
        return Err(RestoreError::Level { found: common.level.0 });
    }
    if common.lineages.is_empty() {
        return Err(RestoreError::Contradiction("it has no lineage"));
    }
    if common.index.0.max(common.position.0) > MAX_COUNTER {
        return Err(RestoreError::Contradiction("its index or position is out of range"));
    }
    postcard::take_from_bytes(content(wanted, bytes)?).map_err(RestoreError::Unreadable)
}

pub(crate) fn decode<T: DeserializeOwned>(wanted: Content, bytes: &[u8]) -> Result<T, RestoreError> {
    postcard::from_bytes(content(wanted, bytes)?).map_err(RestoreError::Unreadable)
}

fn content(wanted: Content, bytes: &[u8]) -> Result<&[u8], RestoreError> {
    match bytes {
        [] | [_] => Err(RestoreError::Empty),
        [VERSION, found, rest @ ..] if *found == wanted as u8 => Ok(rest),
        [VERSION, found, ..] => Err(RestoreError::Content { found: *found, wanted: wanted as u8 }),
        [found, ..] => Err(RestoreError::Version { found: *found }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::Lineage;

    #[test]
    fn a_snapshot_of_a_newer_level_is_not_called_damaged() {
        let mut common = CommonState::new(ShardId(1), Lineage(0));
        common.level = FeatureLevel(u16::MAX);
        let bytes = encode(Content::Channels, &(common, "data of an unknown level"), 0);
        let restored = decode_state::<(CommonState, [u64; 32])>(Content::Channels, &bytes);
        assert_eq!(restored.err(), Some(RestoreError::Level { found: u16::MAX }));
    }
}
