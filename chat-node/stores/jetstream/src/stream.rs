//! Creates and checks the stream of a room.

use std::time::Duration;

use async_nats::{
    datetime::DateTime,
    jetstream::stream::{Config, DiscardPolicy, Info, PersistenceMode, RetentionPolicy, StorageType},
};
use chat_log::{log::Durability, shared::opening::OpenError};

use crate::{
    connection::Connection,
    connections::{Creation, Options},
    error::ApiError,
    names::Names,
};

/// The oldest version with all requests that are used: (major, minor).
const OLDEST: (u32, u32) = (2, 9);

/// The oldest version for clusters. Earlier ones lose messages when servers are killed, and do not tell
/// since when a server leads.
const OLDEST_CLUSTER: (u32, u32) = (2, 12);

/// Largest message that a server must accept: the size limit of an append, and the server's default.
const NEEDED_PAYLOAD: usize = 1 << 20;

/// Number of replicas where the cluster allows them.
const REPLICAS: usize = 3;

/// The room's stream, as its leader described it.
pub(crate) struct Stream {
    pub(crate) info: Info,
    /// Changes when another process leads the stream, since that may have lost its end.
    pub(crate) term: String,
}

impl Stream {
    fn new(info: Info, connection: &Connection) -> Self {
        Self { term: term(&info, connection), info }
    }

    /// Whether the term stays the same when the server restarts that has the stream. A cluster elects no
    /// leader for a single replica, and so does not tell since when it leads.
    pub(crate) fn hides_restarts(&self, connection: &Connection) -> bool {
        self.info.config.num_replicas == 1 && connection.server().cluster.is_some()
    }

    /// The durability of an acknowledged entry, and what it does not cover.
    pub(crate) fn durability(&self, flushes_always: bool) -> (Durability, Option<String>) {
        let Config { storage, num_replicas, ref persist_mode, .. } = self.info.config;
        // Such a stream is acknowledged before it is written, whatever the servers are set to.
        let flushes_always = flushes_always && *persist_mode != Some(PersistenceMode::Async);
        let caveat = |text: &str| Some(text.to_owned());
        match (storage, num_replicas, flushes_always) {
            (StorageType::Memory, ..) => (
                Durability::Memory,
                caveat(
                    "the stream is in the servers' memory, so their restart loses everything: create it with \
                     --storage file",
                ),
            ),
            (StorageType::File, 3.., true) => (Durability::QuorumFsync, None),
            (StorageType::File, _, true) => (
                Durability::LocalFsync,
                caveat("the loss of a server's disk may lose messages: use a cluster and 3 replicas"),
            ),
            (StorageType::File, 3.., false) => (
                Durability::BestEffort,
                caveat(
                    "a power failure of most NATS servers at once may lose the last messages: set sync_interval: always \
                     in the jetstream block of each server, then end the URL with ?sync_interval=always",
                ),
            ),
            (StorageType::File, _, false) => (
                Durability::BestEffort,
                caveat(
                    "a power failure of the NATS server may lose the last messages: set sync_interval: always in its \
                     jetstream block, then end the URL with ?sync_interval=always",
                ),
            ),
        }
    }
}

/// Identifies the process that leads the stream, as exactly as the servers tell.
pub(crate) fn term(info: &Info, connection: &Connection) -> String {
    let created = info.created.unix_timestamp_nanos();
    match info.cluster.as_ref().and_then(|cluster| Some((cluster, cluster.leader.as_ref()?))) {
        Some((cluster, leader)) if connection.server().cluster.is_some() => {
            let since = cluster.leader_since.map_or(0, DateTime::unix_timestamp_nanos);
            format!("{created} {leader} {since}")
        }
        _ => format!("{created} {}", connection.server().server_id),
    }
}

/// Checks the server, then finds or creates the stream.
pub(crate) async fn open(
    connection: &Connection,
    names: &Names,
    options: &Options,
    creation: Creation,
) -> Result<Stream, OpenError> {
    check_server(connection)?;
    let info = match connection.stream_info(&names.stream).await {
        Err(error) if error.has_code(ApiError::STREAM_NOT_FOUND) && creation == Creation::Create => {
            create(connection, names, options).await?
        }
        Err(error) if error.has_code(ApiError::STREAM_NOT_FOUND) => {
            return Err(OpenError::Unusable(format!(
                "the stream {} at {} is gone: it was deleted, or the servers came back with another history. The node \
                 restarts with the stream's current data",
                names.stream, connection.address
            )));
        }
        found => found.map_err(|error| explain(error, connection))?,
    };
    let problem = problem(&info.config, names);
    if let Some(problem) = problem {
        return Err(OpenError::Unusable(format!(
            "the stream {} at {} cannot hold the log of this room: {problem}",
            names.stream, connection.address
        )));
    }
    let info = if creation == Creation::Create {
        adapt_replicas(connection, info, options.replicas).await
    } else {
        info
    };
    Ok(Stream::new(info, connection))
}

fn check_server(connection: &Connection) -> Result<(), OpenError> {
    let (server, address) = (connection.server(), &connection.address);
    let mut version = server.version.split('.').map_while(|part| part.parse::<u32>().ok());
    let (oldest, cluster) =
        if server.cluster.is_some() { (OLDEST_CLUSTER, " in a cluster") } else { (OLDEST, "") };
    if let (Some(major), Some(minor)) = (version.next(), version.next())
        && (major, minor) < oldest
    {
        return Err(OpenError::Unusable(format!(
            "the NATS server at {address} has version {}, which is too old: at least {}.{} is required{cluster}",
            server.version, oldest.0, oldest.1
        )));
    }
    if connection.max_payload() < NEEDED_PAYLOAD {
        return Err(OpenError::Unusable(format!(
            "the NATS server at {address} accepts messages of at most {} bytes, which is too small for the log. Set \
             max_payload: 1MB (the default) or more in the configuration of every server",
            connection.max_payload()
        )));
    }
    Ok(())
}

/// Explains the failure of the first requests, which depends on the configuration.
pub(crate) fn explain(error: ApiError, connection: &Connection) -> OpenError {
    /// JetStream is not enabled on the server, or not for the account.
    const NOT_ENABLED: [u64; 2] = [10_076, 10_039];
    let address = &connection.address;
    match &error {
        ApiError::NoResponders(_) => OpenError::Unavailable(format!(
            "the NATS servers at {address} do not offer JetStream to this user. Enable it in the configuration of the \
             servers (jetstream {{ store_dir: … }}) and of the account (jetstream: enabled)"
        )),
        ApiError::JetStream { code, .. } if NOT_ENABLED.contains(code) => OpenError::Unavailable(format!(
            "JetStream is not enabled for the account of this user at {address}. Set jetstream: enabled in the account"
        )),
        ApiError::Denied(reason) => OpenError::Unavailable(format!(
            "the NATS servers at {address} refuse a request: {reason}. docs/jetstream.md lists the permissions"
        )),
        _ => error.at(address).into(),
    }
}

async fn create(connection: &Connection, names: &Names, options: &Options) -> Result<Info, OpenError> {
    let mut config = Config {
        name: names.stream.clone(),
        description: Some(format!("Chat room {}", options.room)),
        subjects: vec![names.stored()],
        retention: RetentionPolicy::Limits,
        storage: StorageType::File,
        // Without it, a full stream would drop its oldest messages.
        discard: DiscardPolicy::New,
        num_replicas: options.replicas.map_or(REPLICAS, usize::from),
        max_messages: -1,
        max_bytes: -1,
        max_messages_per_subject: -1,
        max_consumers: -1,
        allow_direct: true,
        // No message has an id to recognise duplicates by.
        duplicate_window: Duration::from_secs(1),
        ..Config::default()
    };
    let created = match connection.create_stream(&config).await {
        // There is no cluster, or it is smaller at the moment. A later start adds the replicas.
        Err(ApiError::JetStream { .. }) if options.replicas.is_none() => {
            config.num_replicas = 1;
            connection.create_stream(&config).await
        }
        created => created,
    };
    match created {
        Ok(info) => {
            tracing::info!("created the stream {} with {} replicas", names.stream, config.num_replicas);
            Ok(info)
        }
        // Another node may have created it meanwhile, with other replicas.
        Err(error) => match connection.stream_info(&names.stream).await {
            Ok(info) => Ok(info),
            Err(_) => Err(cannot_create(error, connection, &config)),
        },
    }
}

fn cannot_create(error: ApiError, connection: &Connection, config: &Config) -> OpenError {
    let address = &connection.address;
    match error {
        ApiError::JetStream { .. } => OpenError::Unusable(format!(
            "cannot create the stream {} with {} replicas at {address}: {error}",
            config.name, config.num_replicas
        )),
        error => explain(error, connection),
    }
}

/// The reason why a stream is unusable for the log, if it is.
fn problem(config: &Config, names: &Names) -> Option<String> {
    if config.subjects != [names.stored()] {
        return Some(format!(
            "it stores the subjects {:?} instead of {:?}, so another program uses it. Name another room, or delete the \
             stream",
            config.subjects,
            names.stored()
        ));
    }
    let loses = if config.discard != DiscardPolicy::New {
        "it discards old messages when it is full. Set its discard policy to new"
    } else if config.retention != RetentionPolicy::Limits {
        "it removes messages once they were read. Its retention must be limits"
    } else if !config.max_age.is_zero() {
        "it removes messages by their age. Set its max_age to 0"
    } else if config.max_messages_per_subject > 0 {
        "it limits the messages of each subject. Set its max_msgs_per_subject to -1"
    } else if config.max_messages > 0 {
        "it limits the number of messages. Set its max_msgs to -1, and limit max_bytes instead"
    } else if config.no_ack {
        "it does not acknowledge messages. Set its no_ack to false"
    } else if config.deny_purge || config.sealed {
        "it does not allow to remove old entries. Create it without deny_purge, and not sealed"
    } else if config.mirror.is_some() || config.sources.is_some() {
        "it copies another stream. Use the original"
    } else {
        return None;
    };
    Some(loses.to_owned())
}

/// Changes the number of replicas of an existing stream to the configured one. If none is configured,
/// only adds replicas.
async fn adapt_replicas(connection: &Connection, info: Info, configured: Option<u16>) -> Info {
    let present = info.config.num_replicas;
    let wanted = configured.map_or(REPLICAS.max(present), usize::from);
    if wanted == present || (configured.is_none() && connection.server().cluster.is_none()) {
        return info;
    }
    let config = Config { num_replicas: wanted, ..info.config.clone() };
    match connection.update_stream(&config).await {
        Ok(changed) => {
            tracing::info!("changed the replicas of the stream {} from {present} to {wanted}", config.name);
            changed
        }
        Err(error) => {
            tracing::warn!(%error, "the stream {} keeps {present} replicas instead of {wanted}", config.name);
            info
        }
    }
}
