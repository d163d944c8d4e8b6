//! Locates and connects to the primary that stores the room.
//!
//! The primary is the server in the URL, the server that the sentinels report, or the cluster node that owns
//! the room's hash slot.

use std::{sync::Arc, time::Duration};

use chat_entry::ids::ShardId;
use chat_log::shared::opening::OpenError;
use redis::{Client, RedisError, Value};
use tokio::task::JoinSet;

use crate::{
    credentials::Endpoint,
    error::{cannot_connect, classify},
    identity::{Identity, name_process},
    keys::Keys,
    sentinel,
    server::{self, Server},
    transport::Connection,
    url::Address,
};

/// Maximum number of `MOVED` redirections to follow. A cluster redirects only once, unless it is being
/// reconfigured.
const MAX_REDIRECTIONS: usize = 5;

/// A connection to the primary that stores the room's keys, with information about that server.
pub(crate) struct Primary {
    pub(crate) connection: Connection,
    pub(crate) server: Server,
    pub(crate) identity: Identity,
    /// Host and port of the server, for use in log and error messages.
    pub(crate) address: String,
}

/// Locates and connects to the primary that stores the room's keys.
#[derive(Clone)]
pub(crate) struct Search {
    pub(crate) endpoint: Arc<Endpoint>,
    pub(crate) keys: Arc<Keys>,
    pub(crate) connect_within: Duration,
    pub(crate) answer_within: Duration,
}

/// The result of asking a server whether it stores the room's keys.
enum Answer {
    Here(Box<Primary>),
    Moved(Address),
}

impl Search {
    /// Connects to the primary that stores the room's keys.
    ///
    /// `known_nodes` are cluster nodes discovered earlier. They are tried as well, because the nodes in the
    /// URL may no longer exist.
    pub(crate) async fn find(&self, known_nodes: Vec<Address>) -> Result<Primary, OpenError> {
        let mut result = match &self.endpoint.sentinels {
            Some(sentinels) => {
                let primary = sentinel::find_primary(&self.endpoint, sentinels, self.connect_within).await?;
                self.ask_at(&primary).await?
            }
            None => self.ask_any(known_nodes).await?,
        };
        for _ in 0..MAX_REDIRECTIONS {
            match result {
                Answer::Here(primary) => return Ok(*primary),
                Answer::Moved(address) => result = self.ask_at(&address).await?,
            }
        }
        Err(OpenError::Unavailable(
            "the nodes of the store's cluster disagree about which of them has the room".into(),
        ))
    }

    /// Probes the servers in the URL and `nodes` concurrently, and returns the first successful result. A
    /// node that is partitioned from its cluster returns an error.
    async fn ask_any(&self, mut nodes: Vec<Address>) -> Result<Answer, OpenError> {
        nodes.extend(self.endpoint.more_nodes.iter().cloned());
        let mut probes = JoinSet::new();
        let search = self.clone();
        probes.spawn(async move { search.ask(search.endpoint.client()).await });
        for node in nodes {
            let search = self.clone();
            probes.spawn(async move { search.ask_at(&node).await });
        }
        let mut failure = None;
        while let Some(result) = probes.join_next().await {
            match result.expect("the task neither panics nor is cancelled") {
                Ok(result) => return Ok(result),
                Err(error @ OpenError::Unusable(_)) => failure = Some(error),
                Err(error) => failure = failure.or(Some(error)),
            }
        }
        Err(failure.expect("at least the server of the URL was asked"))
    }

    async fn ask_at(&self, address: &Address) -> Result<Answer, OpenError> {
        let client = self.endpoint.client_at(address).map_err(|error| {
            OpenError::Unavailable(format!("cannot connect to the store at {address}: {error}"))
        })?;
        self.ask(client).await
    }

    /// Connects to a server, checks that it is suitable for the log, and determines whether it stores the
    /// room's keys.
    async fn ask(&self, client: Client) -> Result<Answer, OpenError> {
        let address = client.get_connection_info().addr().to_string();
        let mut connection = Connection::open(
            &client,
            self.endpoint.with_ca.as_ref(),
            self.connect_within,
            self.answer_within,
        )
        .await
        .map_err(|error| cannot_connect(&error, &address, self.endpoint.tls))?;
        let key = self.keys.log(ShardId::DIRECTORY);
        let server = server::inspect(&mut connection, &address, &key, &self.endpoint).await?;
        let failed = |error: &RedisError| OpenError::from(classify(error, &address));
        let is_in_cluster = is_in_cluster(&mut connection).await.map_err(|error| failed(&error))?;
        self.keys.set_in_cluster(is_in_cluster);
        if is_in_cluster {
            if let Some(owner) = self.owner(&mut connection, &address).await? {
                return Ok(Answer::Moved(owner));
            }
        } else if !self.endpoint.more_nodes.is_empty() {
            return Err(OpenError::Unusable(format!(
                "the store's URL names several servers, but the one at {address} is not part of a cluster. Name only \
                 the primary, or its sentinels: redis-sentinel://HOST:26379,HOST:26379/NAME"
            )));
        }
        if server.is_replica && self.endpoint.sentinels.is_some() {
            return Err(OpenError::Unavailable(format!(
                "the store at {address} is a replica: its failover is not complete yet"
            )));
        }
        let run = match &server.run_id {
            Some(run) => Arc::clone(run),
            None => name_process(&mut connection, &self.keys).await.map_err(|error| failed(&error))?,
        };
        let identity = Identity { run, history: Arc::clone(&server.replication_id) };
        Ok(Answer::Here(Box::new(Primary { connection, server, identity, address })))
    }

    /// Returns the address of the cluster node that owns the room's hash slot, or `None` if the connected
    /// node owns it.
    async fn owner(&self, connection: &mut Connection, address: &str) -> Result<Option<Address>, OpenError> {
        let mut command = redis::cmd("EXISTS");
        command.arg(self.keys.head(ShardId::DIRECTORY));
        let Err(error) = command.query_async::<u64>(connection).await else { return Ok(None) };
        let asked = address.rsplit_once(':').map_or(address, |(host, _)| host);
        let moved = error.redirect_node().filter(|_| error.code() == Some("MOVED"));
        match moved.and_then(|(owner, _)| Address::parse_redirection(owner, asked)) {
            Some(owner) => Ok(Some(owner)),
            None => Err(classify(&error, address).into()),
        }
    }
}

/// Returns whether the server is part of a cluster, by testing whether it rejects a cross-slot command.
///
/// Clusters behind a proxy do not report cluster mode. The test uses `XREAD`, because some proxies split
/// `EXISTS` across shards but none splits `XREAD`.
async fn is_in_cluster(connection: &mut Connection) -> Result<bool, RedisError> {
    let mut command = redis::cmd("XREAD");
    command.arg("COUNT").arg(1).arg("STREAMS").arg(&Keys::in_two_slots()).arg(0).arg(0);
    match command.query_async::<Value>(connection).await {
        Ok(_) => Ok(false),
        Err(error) if matches!(error.code(), Some("CROSSSLOT" | "MOVED")) => Ok(true),
        Err(error) => Err(error),
    }
}

/// Returns the addresses of all cluster nodes. The list is empty if `CLUSTER SLOTS` fails, for example
/// because the user has no permission for it.
pub(crate) async fn cluster_nodes(connection: &mut Connection, address: &str) -> Vec<Address> {
    let asked = address.rsplit_once(':').map_or(address, |(host, _)| host);
    let reply = redis::cmd("CLUSTER").arg("SLOTS").query_async::<Vec<Vec<Value>>>(connection).await;
    let mut nodes: Vec<Address> = reply
        .unwrap_or_default()
        .into_iter()
        // Each slot range consists of its first slot, its last slot, and then its nodes.
        .flat_map(|range| range.into_iter().skip(2))
        .filter_map(|node| {
            let Value::Array(node) = node else { return None };
            let mut fields = node.into_iter();
            let host: Option<String> = redis::from_redis_value(fields.next()?).ok()?;
            let port: u16 = redis::from_redis_value(fields.next()?).ok()?;
            Address::parse_redirection(&format!("{}:{port}", host.unwrap_or_default()), asked)
        })
        .collect();
    nodes.sort();
    nodes.dedup();
    nodes
}
