//! Identifies a server process and its replication history, in order to detect restarts and failovers that
//! may have lost entries.

use std::{
    collections::hash_map::RandomState,
    hash::{BuildHasher, Hasher},
    sync::Arc,
};

use chat_entry::ids::ShardId;
use redis::RedisError;

use crate::{keys::Keys, scripts::Script, transport::Connection};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ServerIdentity {
    /// ID of the server process. It changes when the server restarts.
    pub(crate) run_id: Arc<str>,
    /// The server's replication ID, or an empty string if the server does not report it.
    ///
    /// The ID changes on every promotion to primary. It therefore detects a server that was demoted, lost
    /// entries and was promoted again, all without restarting.
    pub(crate) replication_id: Arc<str>,
}

/// Prefix of the IDs that chat nodes generate for Valkey servers that do not report a `run_id`.
const GENERATED_RUN_ID_PREFIX: &str = "named-";

/// Returns a generated ID for the server process, for servers that do not report a `run_id`.
///
/// The ID is stored in the server's script cache, as a script that returns the ID. That cache is not
/// replicated and is cleared on restart, so a restart or failover results in a new ID.
pub(crate) async fn get_or_create_run_id(
    connection: &mut Connection,
    keys: &Keys,
) -> Result<Arc<str>, RedisError> {
    let script = |name: &str| Script::new(&format!("return '{name}'"));
    let named: Option<String> =
        redis::cmd("HGET").arg(keys.head(ShardId::DIRECTORY)).arg("run").query_async(connection).await?;
    if let Some(name) = named.filter(|name| name.starts_with(GENERATED_RUN_ID_PREFIX))
        && script(&name).is_cached(connection).await?
    {
        return Ok(name.into());
    }
    let random = || RandomState::new().build_hasher().finish();
    let name = format!("{GENERATED_RUN_ID_PREFIX}{:016x}{:016x}", random(), random());
    let _: String = script(&name).call().invoke_async(connection).await?;
    Ok(name.into())
}
