//! Finds the server that has the room, and connects to it: the server of the URL, the primary that
//! sentinels name, or the node of a cluster that has the room's slot.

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

/// A cluster redirects once, unless it is being changed.
const MAX_REDIRECTIONS: usize = 5;

/// The server that has the room.
pub(crate) struct Primary {
    pub(crate) connection: Connection,
    pub(crate) server: Server,
    pub(crate) identity: Identity,
    /// Host and port, for messages.
    pub(crate) address: String,
}

/// The settings for connecting to a server.
#[derive(Clone)]
pub(crate) struct Search {
    pub(crate) endpoint: Arc<Endpoint>,
    pub(crate) keys: Arc<Keys>,
    pub(crate) connect_within: Duration,
    pub(crate) answer_within: Duration,
}

/// A server's answer to the question whether it has the room.
enum Answer {
    Here(Box<Primary>),
    Moved(Address),
}

impl Search {
    /// Connects to the server that has the room. `nodes` are those of the cluster that are known from
    /// earlier, since the ones in the URL may be gone.
    pub(crate) async fn find(&self, nodes: Vec<Address>) -> Result<Primary, OpenError> {
        let mut answer = match &self.endpoint.sentinels {
            Some(sentinels) => {
                let primary = sentinel::find_primary(&self.endpoint, sentinels, self.connect_within).await?;
                self.ask_at(&primary).await?
            }
            None => self.ask_any(nodes).await?,
        };
        for _ in 0..MAX_REDIRECTIONS {
            match answer {
                Answer::Here(primary) => return Ok(*primary),
                Answer::Moved(address) => answer = self.ask_at(&address).await?,
            }
        }
        Err(OpenError::Unavailable(
            "the nodes of the store's cluster disagree about which of them has the room".into(),
        ))
    }

    /// The first answer of any node. One that is cut off from its cluster gives none.
    async fn ask_any(&self, mut nodes: Vec<Address>) -> Result<Answer, OpenError> {
        nodes.extend(self.endpoint.more_nodes.iter().cloned());
        let mut questions = JoinSet::new();
        let search = self.clone();
        questions.spawn(async move { search.ask(search.endpoint.client()).await });
        for node in nodes {
            let search = self.clone();
            questions.spawn(async move { search.ask_at(&node).await });
        }
        let mut failure = None;
        while let Some(answer) = questions.join_next().await {
            match answer.expect("the task neither panics nor is cancelled") {
                Ok(answer) => return Ok(answer),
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

    /// Connects to a server, checks that it can hold a log, and asks whether it has the room.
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

    /// The node that has the room's slot, if it is another one.
    async fn owner(&self, connection: &mut Connection, address: &str) -> Result<Option<Address>, OpenError> {
        let mut question = redis::cmd("EXISTS");
        question.arg(self.keys.head(ShardId::DIRECTORY));
        let Err(error) = question.query_async::<u64>(connection).await else { return Ok(None) };
        let asked = address.rsplit_once(':').map_or(address, |(host, _)| host);
        let moved = error.redirect_node().filter(|_| error.code() == Some("MOVED"));
        match moved.and_then(|(owner, _)| Address::parse_redirection(owner, asked)) {
            Some(owner) => Ok(Some(owner)),
            None => Err(classify(&error, address).into()),
        }
    }
}

/// Whether the server belongs to a cluster. Clusters behind a proxy do not say so, but refuse commands
/// with keys of several slots all the same. Not all of them: some proxies ask each shard whether its keys
/// exist, but none reads streams of several shards at once.
async fn is_in_cluster(connection: &mut Connection) -> Result<bool, RedisError> {
    let mut question = redis::cmd("XREAD");
    question.arg("COUNT").arg(1).arg("STREAMS").arg(&Keys::in_two_slots()).arg(0).arg(0);
    match question.query_async::<Value>(connection).await {
        Ok(_) => Ok(false),
        Err(error) if matches!(error.code(), Some("CROSSSLOT" | "MOVED")) => Ok(true),
        Err(error) => Err(error),
    }
}

/// The nodes of the cluster; none if this user may not ask.
pub(crate) async fn cluster_nodes(connection: &mut Connection, address: &str) -> Vec<Address> {
    let asked = address.rsplit_once(':').map_or(address, |(host, _)| host);
    let answer = redis::cmd("CLUSTER").arg("SLOTS").query_async::<Vec<Vec<Value>>>(connection).await;
    let mut nodes: Vec<Address> = answer
        .unwrap_or_default()
        .into_iter()
        // Each range of slots: its first and last, then its nodes.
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
