//! Identifies a server process and its history, to notice that another one answers, which may have
//! lost entries.

use std::{
    collections::hash_map::RandomState,
    hash::{BuildHasher, Hasher},
    sync::Arc,
};

use chat_entry::ids::ShardId;
use redis::RedisError;

use crate::{keys::Keys, scripts::Script, transport::Connection};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Identity {
    /// Identifies the server process; a restarted server has another one.
    pub(crate) run: Arc<str>,
    /// The server's replication id, which changes with each promotion: a process may be demoted, lose
    /// entries, and be promoted again. Empty if the server does not tell.
    pub(crate) history: Arc<str>,
}

/// Begins the names that this program gives to processes.
const NAME: &str = "named-";

/// Identifies the process of a server that hides its run id. A server knows a script until it restarts
/// and does not pass it on to replicas, so a script that returns the name of the process marks it.
pub(crate) async fn name_process(connection: &mut Connection, keys: &Keys) -> Result<Arc<str>, RedisError> {
    let script = |name: &str| Script::new(&format!("return '{name}'"));
    let named: Option<String> =
        redis::cmd("HGET").arg(keys.head(ShardId::DIRECTORY)).arg("run").query_async(connection).await?;
    if let Some(name) = named.filter(|name| name.starts_with(NAME))
        && script(&name).is_known(connection).await?
    {
        return Ok(name.into());
    }
    let random = || RandomState::new().build_hasher().finish();
    let name = format!("{NAME}{:016x}{:016x}", random(), random());
    let _: String = script(&name).call().invoke_async(connection).await?;
    Ok(name.into())
}
