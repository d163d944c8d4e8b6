//! A group of clients that exchange messages while faults are injected, and the checks over all of
//! their records.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use anyhow::{Result, bail, ensure};
use tokio::time::{Instant, sleep};

use crate::{
    checkers,
    client::{CHANNEL, Client, ClientBehavior, SEND_INTERVAL},
    endpoints::{Endpoint, Endpoints},
    history,
    record::{Record, SeenMessage},
    transcript::Transcript,
};

/// Time limit for the first acknowledgements of new clients.
const FIRST_PROGRESS_WITHIN: Duration = Duration::from_secs(30);

/// A channel keeps 8 MiB, which are more than this number of the clients' messages. Eleven writers send them in a
/// quarter of an hour.
const FULL_HISTORY: usize = 30_000;

/// Maximum number of violations in an error message.
const MAX_SHOWN: usize = 20;

/// Clients in one channel.
pub struct ClientGroup {
    clients: Vec<Client>,
    channel: String,
    /// Nodes whose history is read for the checks.
    endpoints: Endpoints,
    checks: usize,
    transcript: Transcript,
}

/// The longest time between two acknowledgements of one writer.
#[derive(Debug)]
pub struct Pause {
    pub client: String,
    pub resumes: bool,
    /// Whether the client lost its connection.
    pub moved: bool,
    pub longest: Duration,
    /// Problems that the client had during the pause.
    pub causes: Vec<String>,
}

/// A connection that ended without a request.
#[derive(Debug)]
pub struct EndedConnection {
    pub client: String,
    pub pod: Option<String>,
    pub reason: String,
}

impl ClientGroup {
    /// A group without clients. The checks read history from these endpoints, which must all have
    /// the same.
    pub fn empty(endpoints: Endpoints) -> Self {
        Self::in_channel(CHANNEL, endpoints)
    }

    /// Like [`ClientGroup::empty`], but in another channel than [`CHANNEL`].
    pub fn in_channel(channel: &str, endpoints: Endpoints) -> Self {
        let transcript = Transcript::default();
        Self { clients: Vec::new(), channel: channel.to_owned(), endpoints, checks: 0, transcript }
    }

    /// Makes the checks, and the clients that join from now on, write to this transcript.
    pub fn with_transcript(self, transcript: Transcript) -> Self {
        Self { transcript, ..self }
    }

    /// Starts writers and readers that resume; returns once all writers got acknowledgements.
    pub async fn start(endpoints: Endpoints, writers: usize, readers: usize) -> Result<Self> {
        let mut group = Self::empty(endpoints.clone());
        group.join("reader", readers, &endpoints, ClientBehavior { send_interval: None, resumes: true });
        group.join(
            "writer",
            writers,
            &endpoints,
            ClientBehavior { send_interval: Some(SEND_INTERVAL), resumes: true },
        );
        group.wait_progress(FIRST_PROGRESS_WITHIN).await?;
        Ok(group)
    }

    /// Adds clients that connect to these endpoints.
    pub fn join(&mut self, name: &str, count: usize, endpoints: &Endpoints, behavior: ClientBehavior) {
        // The sessions of an earlier run may still hold their nicks.
        let run = std::process::id();
        let client = |number| {
            Client::start(
                &format!("{name}{number}-{run}"),
                &self.channel,
                endpoints.clone(),
                behavior,
                self.transcript.clone(),
            )
        };
        let clients: Vec<_> = (0..count).map(client).collect();
        self.clients.extend(clients);
    }

    /// Moves all but the first clients to a group of their own.
    pub fn split_off(&mut self, staying: usize) -> Self {
        let clients = self.clients.split_off(staying.min(self.clients.len()));
        Self {
            clients,
            transcript: self.transcript.clone(),
            ..Self::in_channel(&self.channel, self.endpoints.clone())
        }
    }

    /// Moves one client to a group of its own.
    pub fn take(&mut self, at: usize) -> Self {
        self.clients[at..].rotate_left(1);
        self.split_off(self.clients.len() - 1)
    }

    /// Waits until every writer has got further acknowledgements.
    pub async fn wait_progress(&self, within: Duration) -> Result<()> {
        self.wait_progress_of(within, |_| true).await
    }

    /// Waits until every writer that is or gets connected to one of these pods has got further
    /// acknowledgements.
    pub async fn wait_progress_at(&self, pods: &BTreeSet<String>, within: Duration) -> Result<()> {
        self.wait_progress_of(within, |client| client.with(pod).is_some_and(|pod| pods.contains(&pod))).await
    }

    async fn wait_progress_of(&self, within: Duration, counts: impl Fn(&Client) -> bool) -> Result<()> {
        let before: Vec<usize> = self.clients.iter().map(Client::acknowledged).collect();
        let deadline = Instant::now() + within;
        loop {
            let stuck = |(client, before): &(&Client, &usize)| {
                client.behavior.send_interval.is_some()
                    && client.acknowledged() < *before + 3
                    && counts(client)
            };
            let Some((client, _)) = self.clients.iter().zip(&before).find(stuck) else { return Ok(()) };
            if Instant::now() > deadline {
                let record = client.record();
                bail!(
                    "{} got no further acknowledgements within {within:?}; {} are pending; last problem: {}",
                    record.name,
                    record.pending().len(),
                    record.last_problem
                );
            }
            sleep(Duration::from_millis(50)).await;
        }
    }

    /// Waits until every message is acknowledged, reads history as a new client, and checks all
    /// records against it. Returns a summary.
    pub async fn check(&mut self, within: Duration) -> Result<String> {
        self.verify(within).await?;
        self.pause(false);
        Ok(checkers::summary(&self.records()))
    }

    /// Like [`ClientGroup::check`], but returns the history and leaves the writers paused.
    pub async fn verify(&mut self, within: Duration) -> Result<Vec<SeenMessage>> {
        self.pause(true);
        let deadline = Instant::now() + within;
        while let Some(client) = self.clients.iter().find(|client| client.with(|r| !r.pending().is_empty())) {
            if Instant::now() > deadline {
                let (name, problem) =
                    client.with(|record| (record.name.clone(), record.last_problem.clone()));
                bail!("{name} still has unacknowledged messages after {within:?}; last problem: {problem}");
            }
            sleep(Duration::from_millis(50)).await;
        }
        let history = loop {
            match self.history().await {
                Ok(history) => break history,
                Err(error) if Instant::now() > deadline => return Err(error),
                Err(_) => sleep(Duration::from_millis(200)).await,
            }
        };
        self.transcript.note_history(&format!("history of {}", self.channel), &history);
        // Clients that have just reconnected may not have received the last messages yet.
        let records = || checkers::without_dropped(self.records(), &history, FULL_HISTORY);
        let mut violations = checkers::check(&records(), &history);
        while !violations.is_empty() && Instant::now() < deadline {
            sleep(Duration::from_millis(500)).await;
            violations = checkers::check(&records(), &history);
        }
        if !violations.is_empty() {
            violations
                .iter()
                .for_each(|line| self.transcript.note("check", format_args!("violation: {line}")));
            let first =
                violations.iter().take(MAX_SHOWN).map(|line| format!("\n  {line}")).collect::<String>();
            bail!("{} violations, the first ones:{first}", violations.len());
        }
        Ok(history)
    }

    /// Reads the whole history from one endpoint; C7: all others must have the same end of it.
    async fn history(&mut self) -> Result<Vec<SeenMessage>> {
        self.checks += 1;
        let checks = self.checks;
        let Some(endpoint) = self.endpoints.next() else { bail!("no endpoint to read history from") };
        // Other groups may read at the same time and need other nicks.
        let of = self.channel.trim_start_matches('#');
        let whole =
            history::whole(endpoint.address, &self.channel, &format!("newcomer{checks}-{of}")).await?;
        for (number, Endpoint { pod, address }) in self.endpoints.all().into_iter().enumerate() {
            let Some(pod) = pod.filter(|_| address != endpoint.address) else { continue };
            let name = format!("comparer{checks}-{number}-{of}");
            let end = history::end(address, &self.channel, &name).await?;
            ensure!(
                whole.ends_with(&end) && !end.is_empty(),
                "C7: {pod} and {:?} have different histories: they end with {:?} and {:?}",
                endpoint.pod,
                end.last(),
                whole.last()
            );
        }
        Ok(whole)
    }

    /// Makes all clients leave for good.
    pub async fn quit(self, within: Duration) -> Result<()> {
        self.clients.iter().for_each(Client::quit);
        let deadline = Instant::now() + within;
        while !self.clients.iter().all(Client::has_quit) {
            ensure!(Instant::now() < deadline, "some clients have not left after {within:?}");
            sleep(Duration::from_millis(50)).await;
        }
        Ok(())
    }

    /// Makes all clients but one leave for good.
    pub fn quit_all_but(&self, name: &str) {
        let others = |client: &&Client| client.with(|record| record.name != name);
        self.clients.iter().filter(others).for_each(Client::quit);
    }

    /// Stops or continues the writers.
    pub fn pause(&self, paused: bool) {
        self.clients.iter().for_each(|client| client.pause(paused));
    }

    pub fn records(&self) -> Vec<Record> {
        self.clients.iter().map(Client::record).collect()
    }

    /// Time from sending a message to its acknowledgement, for those acknowledged since then.
    pub fn delays_since(&self, since: std::time::Instant) -> Vec<Duration> {
        let of = |client: &Client| client.with(|record| record.delays_since(since).collect::<Vec<_>>());
        self.clients.iter().flat_map(of).collect()
    }

    /// Number of reconnects of all clients so far, without the requested ones.
    pub fn reconnects(&self) -> usize {
        self.clients.iter().map(|client| client.with(|record| record.reconnects())).sum()
    }

    /// How often a message of any client was refused because the room could not write.
    pub fn refused(&self) -> usize {
        self.clients.iter().map(|client| client.with(|record| record.refused)).sum()
    }

    /// Makes every client with this string in its name reconnect to the next endpoint.
    pub fn reconnect(&self, name: &str) {
        let named = |client: &&Client| client.with(|record| record.name.contains(name));
        self.clients.iter().filter(named).for_each(Client::reconnect);
    }

    /// Makes so many clients reconnect to the next endpoint.
    pub fn reconnect_first(&self, count: usize) {
        self.clients.iter().take(count).for_each(Client::reconnect);
    }

    /// Number of ended connections of each client so far, for [`ClientGroup::ended_since`].
    pub fn mark(&self) -> Vec<usize> {
        let lasting = |record: &mut Record| {
            record
                .connection_records
                .iter()
                .filter(|connection_record| connection_record.ended.is_some())
                .count()
        };
        self.clients.iter().map(|client| client.with(lasting)).collect()
    }

    /// Connections that have ended since [`ClientGroup::mark`], without requested reconnects.
    pub fn ended_since(&self, mark: &[usize]) -> Vec<EndedConnection> {
        let of_client = |(client, &mark): (&Client, &usize)| {
            client.with(|record| {
                let name = &record.name;
                let ended = record
                    .connection_records
                    .iter()
                    .skip(mark)
                    .filter(|connection_record| !connection_record.on_request);
                let ended = ended.filter_map(|connection_record| {
                    Some(EndedConnection {
                        client: name.clone(),
                        pod: connection_record.pod.clone(),
                        reason: connection_record.ended.clone()?,
                    })
                });
                ended.collect::<Vec<_>>()
            })
        };
        self.clients.iter().zip(mark).flat_map(of_client).collect()
    }

    /// Pods that have a client.
    pub fn pods(&self) -> BTreeSet<String> {
        self.clients.iter().filter_map(|client| client.with(pod)).collect()
    }

    /// Names of the clients that have a connection.
    pub fn connected(&self) -> BTreeSet<String> {
        let name = |client: &Client| {
            client.with(|record| {
                let last = record.connection_records.last()?;
                last.ended.is_none().then(|| record.name.clone())
            })
        };
        self.clients.iter().filter_map(name).collect()
    }

    /// The pod of each connected client, by the client's name.
    pub fn pods_by_client(&self) -> BTreeMap<String, String> {
        let client_and_pod =
            |client: &Client| client.with(|record| Some((record.name.clone(), pod(record)?)));
        self.clients.iter().filter_map(client_and_pod).collect()
    }

    /// Resets the longest pause of every client.
    pub fn reset_longest_pauses(&self) {
        self.clients.iter().for_each(|client| client.with(|record| record.longest_pause = Duration::ZERO));
    }

    /// The longest pause of each writer. Writers with a connection in `ended` count as moved.
    pub fn pauses(&self, ended: &[EndedConnection]) -> Vec<Pause> {
        let writers = self.clients.iter().filter(|client| client.behavior.send_interval.is_some());
        let of_client = |client: &Client| {
            client.with(|record| Pause {
                client: record.name.clone(),
                resumes: client.behavior.resumes,
                moved: ended.iter().any(|ended| ended.client == record.name),
                longest: record.longest_pause,
                causes: record.pause_causes.clone(),
            })
        };
        writers.map(of_client).collect()
    }
}

/// The pod that a client is connected to.
fn pod(record: &mut Record) -> Option<String> {
    record
        .connection_records
        .last()
        .filter(|connection_record| connection_record.ended.is_none())?
        .pod
        .clone()
}
