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
    /// The ID changes on every promotion to primary. This reveals a process that was demoted, lost entries
    /// and was promoted again.
    pub(crate) replication_id: Arc<str>,
}

/// Prefix of the run IDs that chat nodes generate for servers that do not report their own.
const GENERATED_RUN_ID_PREFIX: &str = "named-";

/// Returns a substitute run ID for a server that does not report its own.
///
/// The ID is stored in the server's script cache, as a script that returns it. The cache is not replicated
/// and is cleared on restart, so it identifies one server process.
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
