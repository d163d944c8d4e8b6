//! Lua scripts that the server runs atomically. They are embedded in the binary, so chat nodes of different
//! versions can share a store.

use std::sync::LazyLock;

use redis::{FromRedisValue, RedisError, ToRedisArgs};

use crate::transport::Connection;

/// Version of the format of keys and entries. A store with an unknown version is rejected.
pub(crate) const FORMAT_VERSION: u64 = 1;
/// Format version of a shard whose active snapshot is split across several keys.
pub(crate) const FORMAT_VERSION_WITH_PIECES: u64 = 2;

macro_rules! script {
    ($name:ident, $file:literal) => {
        pub(crate) static $name: LazyLock<Script> =
            LazyLock::new(|| Script::new(include_str!(concat!("scripts/", $file, ".lua"))));
    };
}

script!(CREATE, "create");
script!(APPEND, "append");
script!(UPLOAD, "upload");
script!(EXTEND, "extend");
script!(READ, "read");
script!(SAVE, "save");
script!(LEAVE, "leave");
script!(LINEAGE, "lineage");
script!(END_LINEAGE, "end_lineage");
script!(HEARTBEAT, "heartbeat");

pub(crate) struct Script {
    source: String,
    hash: String,
}

impl Script {
    pub(crate) fn new(source: &str) -> Self {
        Self { source: source.to_owned(), hash: redis::Script::new(source).get_hash().to_owned() }
    }

    pub(crate) fn call(&self) -> ScriptCall<'_> {
        ScriptCall { script: self, keys: Vec::new(), arguments: Vec::new() }
    }

    pub(crate) fn key(&self, key: String) -> ScriptCall<'_> {
        let mut call = self.call();
        call.key(key);
        call
    }

    /// Returns whether this script is in the server's script cache.
    ///
    /// The check uses `EVALSHA`, so it executes the script if the script is cached.
    pub(crate) async fn is_cached(&self, connection: &mut Connection) -> Result<bool, RedisError> {
        match self.call().run::<redis::Value>("EVALSHA", &self.hash, connection).await {
            Ok(_) => Ok(true),
            Err(error) if error.code() == Some("NOSCRIPT") => Ok(false),
            Err(error) => Err(error),
        }
    }
}

/// A script invocation with its keys and arguments.
pub(crate) struct ScriptCall<'a> {
    script: &'a Script,
    keys: Vec<String>,
    arguments: Vec<Vec<u8>>,
}

impl ScriptCall<'_> {
    pub(crate) fn key(&mut self, key: String) -> &mut Self {
        self.keys.push(key);
        self
    }

    pub(crate) fn arg(&mut self, argument: impl ToRedisArgs) -> &mut Self {
        self.arguments.extend(argument.to_redis_args());
        self
    }

    /// Runs the script with `EVALSHA`, and falls back to `EVAL` if the server has not cached it.
    ///
    /// This avoids the `SCRIPT` command, which some hosted services forbid.
    pub(crate) async fn invoke_async<T: FromRedisValue>(
        &self,
        connection: &mut Connection,
    ) -> Result<T, RedisError> {
        match self.run("EVALSHA", &self.script.hash, connection).await {
            Err(error) if error.code() == Some("NOSCRIPT") => {
                self.run("EVAL", &self.script.source, connection).await
            }
            result => result,
        }
    }

    async fn run<T: FromRedisValue>(
        &self,
        command: &str,
        script: &str,
        connection: &mut Connection,
    ) -> Result<T, RedisError> {
        let mut command = redis::cmd(command);
        command.arg(script).arg(self.keys.len()).arg(&self.keys).arg(&self.arguments);
        command.query_async(connection).await
    }
}
