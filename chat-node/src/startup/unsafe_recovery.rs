//! The `chat-node rescue` command for unsafe recovery. It reports what would be lost if a running node
//! continued alone, and starts the recovery on that node.
//!
//! The command talks to a running node instead of using the data directory of a stopped one. Only a running
//! node knows whether other nodes are reachable and have more data.

use std::{
    io::{self, Write},
    path::PathBuf,
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use chat_protocol::UnixMillis;
use chat_raft::network::peers::Stream;
use contract::status::{
    Cluster, NodeStatus, QuorumLoss, STATUS_PATH, UNSAFE_RECOVERY_PATH, UnsafeRecoveryRequest,
};
use http_body_util::{BodyExt, Full};
use hyper::{Method, Request, StatusCode, client::conn::http1, header::HOST};
use hyper_util::rt::TokioIo;
use rustls::pki_types::ServerName;
use tokio::{net::TcpStream, runtime, time};
use tokio_rustls::TlsConnector;

use crate::backup::node_client::load_tls_config;

/// Timeout for one request to the node's admin API.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// The arguments that say how to reach the node.
#[derive(clap::Args)]
pub(crate) struct NodeArguments {
    /// Address of the node's control port (listeners.control), or of its admin port (listeners.admin) if it has none.
    #[arg(value_name = "HOST:PORT")]
    node: String,
    /// Directory with the client certificate (tls.crt, tls.key) and the node's CA certificate (ca.crt).
    #[arg(long, value_name = "DIR")]
    certificates: Option<PathBuf>,
    /// Name to expect in the node's certificate, if different from HOST.
    #[arg(long, requires = "certificates")]
    name: Option<String>,
}

impl NodeArguments {
    fn command_line(&self) -> String {
        let mut line = self.node.clone();
        line.extend(
            self.certificates.iter().map(|directory| format!(" --certificates {}", directory.display())),
        );
        line.extend(self.name.iter().map(|name| format!(" --name {name}")));
        line
    }

    async fn connect(&self) -> Result<Stream, Box<dyn std::error::Error>> {
        let stream = TcpStream::connect(&self.node).await?;
        let Some(directory) = &self.certificates else { return Ok(Box::new(stream)) };
        let host = self.node.rsplit_once(':').map_or("", |(host, _)| host.trim_matches(['[', ']']));
        let name = ServerName::try_from(self.name.as_deref().unwrap_or(host).to_owned())?;
        let connector = TlsConnector::from(Arc::new(load_tls_config(directory)?));
        Ok(Box::new(connector.connect(name, stream).await?))
    }
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum UnsafeRecoveryError {
    #[error(
        "the request to the node at {node} failed: {reason}. Specify the HOST:PORT of its listeners.admin, or \
         that of its listeners.control with --certificates"
    )]
    RequestFailed { node: String, reason: String },
    #[error("the node at {node} responded with {status}: {reason}")]
    Rejected { node: String, status: StatusCode, reason: String },
    #[error("the node at {node} does not replicate its log (log.raft): there is no quorum to recover")]
    NoCluster { node: String },
    #[error("cannot write the report: {0}")]
    Report(#[from] io::Error),
}

/// Runs the `rescue` command, which recovers a room that has lost its quorum. The output goes to `report`.
///
/// If `request` is `None`, this is a dry run that only reports what would be lost and how to start the
/// recovery.
pub(crate) fn run(
    target: &NodeArguments,
    request: Option<&UnsafeRecoveryRequest>,
    report: &mut impl Write,
) -> Result<(), UnsafeRecoveryError> {
    let node = &target.node;
    let Some(request) = request else {
        let body = send_request(target, Method::GET, STATUS_PATH, Vec::new())?;
        let status: NodeStatus =
            serde_json::from_slice(&body).map_err(|error| node_error(node, &error.to_string()))?;
        let cluster =
            status.cluster.ok_or_else(|| UnsafeRecoveryError::NoCluster { node: node.to_owned() })?;
        return Ok(
            report.write_all(describe_loss(&target.command_line(), &status.member, &cluster).as_bytes())?
        );
    };
    send_request(
        target,
        Method::POST,
        UNSAFE_RECOVERY_PATH,
        serde_json::to_vec(request).expect("it has string keys"),
    )?;
    Ok(writeln!(
        report,
        "accepted: the node will stop within a few seconds, and continue as the only member after its next start. \
         Start the other nodes with empty data directories, and they will join it. With splitHistory, start them \
         with their existing data instead, so that their history is kept"
    )?)
}

fn describe_loss(node_arguments: &str, member: &str, cluster: &Cluster) -> String {
    let Some(loss) = cluster.loss.as_deref() else {
        return "nothing is lost, as far as this node knows: a majority of the voters of every shard is reachable. \
                A node that has just started needs a few seconds to detect a loss\n"
            .to_owned();
    };
    let QuorumLoss { unreachable_members, preferred_member, .. } = loss;
    let name = |id: &String| {
        let member = cluster.members.iter().find(|member| member.id == *id);
        format!("{} (member {id})", member.map_or("a node", |member| &member.name))
    };
    let silent: Vec<_> = unreachable_members.iter().map(name).collect();
    let mut report = format!("These nodes are unreachable: {}.\n", silent.join(", "));
    if !preferred_member.is_empty() {
        let better = name(preferred_member);
        return report
            + &format!(
                "{better} is reachable and has more data than this node: run the command on that node.\n"
            );
    }
    let lost = loss.describe_each(|ms| UnixMillis(ms).to_string());
    report += &format!(
        "If you can start them again, nothing is lost. Only if their disks are lost permanently, continue \
         with the data of this node:\n  chat-node rescue {node_arguments} --member {member} --gives-up {}\n\
         This loses:\n  {}\n",
        cluster.id,
        lost.join("\n  ")
    );
    report
}

fn node_error(node: &str, reason: &str) -> UnsafeRecoveryError {
    UnsafeRecoveryError::RequestFailed { node: node.to_owned(), reason: reason.to_owned() }
}

fn send_request(
    target: &NodeArguments,
    method: Method,
    path: &str,
    body: Vec<u8>,
) -> Result<Bytes, UnsafeRecoveryError> {
    let node = &target.node;
    let failed = |error: &dyn std::error::Error| node_error(node, &error.to_string());
    let runtime =
        runtime::Builder::new_current_thread().enable_all().build().map_err(|error| failed(&error))?;
    let exchange = async {
        let stream = target.connect().await.map_err(|error| failed(&*error))?;
        let (mut sender, connection) =
            http1::handshake(TokioIo::new(stream)).await.map_err(|error| failed(&error))?;
        tokio::spawn(connection);
        let request = Request::builder().method(method).uri(path).header(HOST, node);
        let request = request.body(Full::new(Bytes::from(body))).map_err(|error| failed(&error))?;
        let response = sender.send_request(request).await.map_err(|error| failed(&error))?;
        let status = response.status();
        let body = response.into_body().collect().await.map_err(|error| failed(&error))?.to_bytes();
        if status.is_success() {
            return Ok(body);
        }
        let reason = String::from_utf8_lossy(&body).trim().to_owned();
        Err(UnsafeRecoveryError::Rejected { node: node.to_owned(), status, reason })
    };
    runtime.block_on(async {
        time::timeout(REQUEST_TIMEOUT, exchange).await.unwrap_or_else(|_| Err(node_error(node, "timed out")))
    })
}
