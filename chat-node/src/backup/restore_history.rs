//! `chat-node restore-history`: sends the history of each shard in a backup to one of the running nodes that are to store
//! it. The shard's other voters copy it from there.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    net::SocketAddr,
    path::PathBuf,
};

use chat_backup::{
    archive::{self, Shard},
    encryption,
    folder::Source,
};
use chat_log::snapshot::NewChunk;
use chat_state::ids::ShardId;
use clap::Args;
use contract::{
    backup::{DATA_ID_HEADER, HISTORY, Report},
    duration::Span,
};
use reqwest::{
    StatusCode,
    blocking::{Client, RequestBuilder},
};

use super::{BackupError, Failure, fetch::Nodes, take::retry, write_report};

#[derive(Args)]
pub(crate) struct Arguments {
    /// Admin ports of all nodes, or with --certificates their control ports. Each address of a host counts.
    #[arg(value_name = "HOST:PORT", required = true)]
    nodes: Vec<String>,
    /// The backup that `chat-node restore --without-history` has restored.
    #[arg(long, value_name = "BACKUP")]
    from: String,
    /// File with private keys of age, as `age-keygen` writes it. It is read if the backup is encrypted.
    #[arg(long, value_name = "FILE", visible_alias = "identity")]
    private_key_file: Option<PathBuf>,
    /// Folder with this client's tls.crt and tls.key, and the ca.crt of the nodes.
    #[arg(long, value_name = "DIR")]
    certificates: Option<PathBuf>,
    /// Name in the nodes' certificate, if it is not HOST.
    #[arg(long, requires = "certificates")]
    name: Option<String>,
    /// How long to retry each step while the nodes are not ready for it.
    #[arg(long, value_name = "DURATION", default_value = "1m")]
    wait: Span,
    /// File for the result, as JSON.
    #[arg(long, value_name = "FILE")]
    report: Option<PathBuf>,
}

/// Returns what to tell the user. A second run sends only what is still missing.
pub(crate) fn run(arguments: &Arguments) -> Result<String, BackupError> {
    let nodes =
        Nodes::new(&arguments.nodes.join(","), arguments.certificates.as_deref(), arguments.name.as_deref())?;
    let source = Source::find(&arguments.from)?;
    let source = source.ok_or_else(|| BackupError(format!("there is no backup in {}", arguments.from)))?;
    let mut upload =
        Upload { arguments, nodes, data_id: None, catalogs: BTreeMap::new(), takers: BTreeMap::new() };
    // A catalog follows its chunks in the archive, and a node needs it before them.
    read(arguments, &source, |shard| upload.note(shard), |_, _| Ok(()))?;
    read(arguments, &source, drop, |shard, chunk| upload.send(shard, &chunk))?;
    upload.wait_until_stored()?;
    let report = Report::Restored { name: source.file().to_owned(), others: Vec::new() };
    write_report(arguments.report.as_deref(), &report)?;
    Ok(format!("the room has the history of {}", source.location()))
}

fn read(
    arguments: &Arguments,
    source: &Source,
    on_shard: impl FnMut(Shard),
    mut on_chunk: impl FnMut(ShardId, NewChunk) -> Result<(), BackupError>,
) -> Result<(), BackupError> {
    let mut failure = None;
    let on_chunk = |shard, chunk| {
        on_chunk(shard, chunk).map_err(|error| io::Error::other(failure.insert(error).to_string()))
    };
    let read = encryption::decrypt(source.open()?, arguments.private_key_file.as_deref())
        .and_then(|input| archive::read(input, on_shard, on_chunk));
    read.map(drop)
        .map_err(|error| failure.unwrap_or_else(|| BackupError(format!("{} {error}", source.location()))))
}

struct Upload<'a> {
    arguments: &'a Arguments,
    nodes: Nodes,
    data_id: Option<String>,
    /// Of the shards that have history, encoded.
    catalogs: BTreeMap<ShardId, Vec<u8>>,
    /// The node that takes a shard, and the names of the chunks that it lacks.
    takers: BTreeMap<ShardId, (SocketAddr, BTreeSet<String>)>,
}

impl Upload<'_> {
    fn note(&mut self, shard: Shard) {
        match shard {
            Shard::Directory(directory) => self.data_id = directory.data_id().map(|id| id.to_string()),
            Shard::Channels(channels, Some(mut catalog)) if catalog.segment_count() > 0 => {
                (catalog.lineage, catalog.through) = (channels.lineage(), channels.position());
                self.catalogs.insert(channels.shard(), catalog.encode().bytes);
            }
            Shard::Channels(..) => {}
        }
    }

    fn offer(&self, shard: ShardId) -> impl Fn(&Client, &str) -> RequestBuilder {
        move |client, origin| {
            let request =
                client.post(format!("{origin}{HISTORY}{shard}")).body(self.catalogs[&shard].clone());
            self.data_id.iter().fold(request, |request, id| request.header(DATA_ID_HEADER, id))
        }
    }

    fn retry<T>(&self, attempt: impl Fn() -> Result<T, Failure>) -> Result<T, BackupError> {
        retry(self.arguments.wait.as_duration(), attempt)
    }

    fn find_taker(&self, shard: ShardId) -> Result<(SocketAddr, BTreeSet<String>), Failure> {
        let (node, answer) =
            self.nodes.first_that(&format!("takes the history of shard {shard}"), self.offer(shard))?;
        if answer.status() == StatusCode::OK {
            return Ok((node, BTreeSet::new()));
        }
        let names = answer.text().map_err(|error| Failure { reason: error.to_string(), may_pass: true })?;
        Ok((node, names.lines().map(str::to_owned).collect()))
    }

    fn send(&mut self, shard: ShardId, chunk: &NewChunk) -> Result<(), BackupError> {
        if self.catalogs.contains_key(&shard) && !self.takers.contains_key(&shard) {
            self.takers.insert(shard, self.retry(|| self.find_taker(shard))?);
        }
        let name = chunk.reference().name();
        let Some((node, missing)) = self.takers.get_mut(&shard) else { return Ok(()) };
        if !missing.remove(&name) {
            return Ok(());
        }
        let (node, is_last) = (*node, missing.is_empty());
        let put = |client: &Client, origin: &str| {
            client.put(format!("{origin}{HISTORY}{shard}/{name}")).body(chunk.bytes.clone())
        };
        self.retry(|| self.nodes.ask(node, put)).map_err(|error| interrupted(shard, node, &error))?;
        if is_last {
            // The node finds its import complete, and the other voters can copy it while the next shard is sent.
            self.retry(|| self.nodes.ask(node, self.offer(shard)))
                .map_err(|error| interrupted(shard, node, &error))?;
        }
        Ok(())
    }

    fn wait_until_stored(&self) -> Result<(), BackupError> {
        self.takers.iter().try_for_each(|(&shard, &(node, _))| {
            let is_stored = || match self.nodes.ask(node, self.offer(shard))?.status() {
                StatusCode::OK => Ok(()),
                _ => Err(Failure {
                    reason: format!("shard {shard} waits for its next snapshot"),
                    may_pass: true,
                }),
            };
            self.retry(is_stored).map_err(|error| interrupted(shard, node, &error))
        })
    }
}

fn interrupted(shard: ShardId, node: SocketAddr, error: &BackupError) -> BackupError {
    BackupError(format!("{node} has not stored the history of shard {shard}: {error}. Run the command again"))
}
