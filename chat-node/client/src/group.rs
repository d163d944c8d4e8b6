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
    client::{Client, ClientBehavior, DEFAULT_CHANNEL, SEND_INTERVAL},
    endpoints::{Endpoint, Endpoints},
    history,
    record::{ClientRecord, SeenMessage},
    transcript::Transcript,
};

/// Time that newly started clients have to get their first messages acknowledged.
const FIRST_ACK_TIMEOUT: Duration = Duration::from_secs(30);

/// Number of test messages that a channel's history is guaranteed to retain. Beyond this number, old messages
/// may have been evicted.
///
/// A channel retains 8 MiB, which is more than these messages need. Eleven sending clients reach this number
/// in 15 minutes.
const MIN_HISTORY_CAPACITY: usize = 30_000;

/// Maximum number of violations listed in an error message.
const MAX_LISTED_VIOLATIONS: usize = 20;

/// A group of test clients that have joined the same channel.
pub struct ClientGroup {
    clients: Vec<Client>,
    channel: String,
    /// The chat nodes from which the channel history is read for verification.
    endpoints: Endpoints,
    checks: usize,
    transcript: Transcript,
}

/// The longest gap between two acknowledgements that a sending client received from the server.
#[derive(Debug)]
pub struct Pause {
    pub client: String,
    pub resumes: bool,
    /// Whether the client lost its connection.
    pub was_disconnected: bool,
    pub longest: Duration,
    /// Errors that the client encountered during the pause.
    pub causes: Vec<String>,
}

/// A connection that closed although the test had not requested a reconnect.
#[derive(Debug)]
pub struct EndedConnection {
    pub client: String,
    pub pod: Option<String>,
    pub reason: String,
}

impl ClientGroup {
    /// Creates a group without clients for the default channel.
    ///
    /// Verification reads the channel history from `endpoints`, which must all serve the same history.
    pub fn empty(endpoints: Endpoints) -> Self {
        Self::in_channel(DEFAULT_CHANNEL, endpoints)
    }

    /// Creates a group without clients, like [`ClientGroup::empty`], but for the given channel.
    pub fn in_channel(channel: &str, endpoints: Endpoints) -> Self {
        let transcript = Transcript::default();
        Self { clients: Vec::new(), channel: channel.to_owned(), endpoints, checks: 0, transcript }
    }

    /// Sets the transcript to which the checks, and any clients added later, log their activity.
    pub fn with_transcript(self, transcript: Transcript) -> Self {
        Self { transcript, ..self }
    }

    /// Starts a group of sending and read-only clients, all with session resumption. Waits until the server
    /// has acknowledged messages from every writer.
    pub async fn start(endpoints: Endpoints, writers: usize, readers: usize) -> Result<Self> {
        let mut group = Self::empty(endpoints.clone());
        group.add_clients(
            "reader",
            readers,
            &endpoints,
            ClientBehavior { send_interval: None, resumes: true, is_open_loop: false },
        );
        group.add_clients(
            "writer",
            writers,
            &endpoints,
            ClientBehavior { send_interval: Some(SEND_INTERVAL), resumes: true, is_open_loop: false },
        );
        group.wait_progress(FIRST_ACK_TIMEOUT).await?;
        Ok(group)
    }

    /// Starts `count` clients that connect to `endpoints`, and adds them to the group.
    pub fn add_clients(
        &mut self,
        nick_prefix: &str,
        count: usize,
        endpoints: &Endpoints,
        behavior: ClientBehavior,
    ) {
        // The sessions of an earlier run may still hold their nicks.
        let run = std::process::id();
        let client = |number| {
            Client::start(
                &format!("{nick_prefix}{number}-{run}"),
                &self.channel,
                endpoints.clone(),
                behavior,
                self.transcript.clone(),
            )
        };
        let clients: Vec<_> = (0..count).map(client).collect();
        self.clients.extend(clients);
    }

    /// Splits the group at index `at`, and returns the clients from that index on as a new group.
    pub fn split_off(&mut self, at: usize) -> Self {
        let clients = self.clients.split_off(at.min(self.clients.len()));
        Self {
            clients,
            transcript: self.transcript.clone(),
            ..Self::in_channel(&self.channel, self.endpoints.clone())
        }
    }

    /// Removes the client at `index`, and returns it as a new group.
    pub fn take_client(&mut self, index: usize) -> Self {
        self.clients[index..].rotate_left(1);
        self.split_off(self.clients.len() - 1)
    }

    /// Waits until the server has acknowledged three more messages from every sending client.
    pub async fn wait_progress(&self, within: Duration) -> Result<()> {
        self.wait_progress_where(within, |_| true).await
    }

    /// Waits until the server has acknowledged three more messages from every sending client that is
    /// connected to one of `pods`. This includes clients that connect during the wait.
    pub async fn wait_progress_on_pods(&self, pods: &BTreeSet<String>, within: Duration) -> Result<()> {
        self.wait_progress_where(within, |client| {
            client.with_record(current_pod).is_some_and(|pod| pods.contains(&pod))
        })
        .await
    }

    async fn wait_progress_where(
        &self,
        within: Duration,
        is_included: impl Fn(&Client) -> bool,
    ) -> Result<()> {
        let before: Vec<usize> = self.clients.iter().map(Client::acknowledged_count).collect();
        let deadline = Instant::now() + within;
        loop {
            let stuck = |(client, before): &(&Client, &usize)| {
                client.behavior.send_interval.is_some()
                    && client.acknowledged_count() < *before + 3
                    && is_included(client)
            };
            let Some((client, _)) = self.clients.iter().zip(&before).find(stuck) else { return Ok(()) };
            if Instant::now() > deadline {
                let record = client.record();
                bail!(
                    "{} got no further acknowledgements within {within:?}; {} are pending; last problem: {}",
                    record.name,
                    record.pending().len(),
                    record.last_error
                );
            }
            sleep(Duration::from_millis(50)).await;
        }
    }

    /// Checks the messages that the clients sent and received against the channel history, and returns a
    /// one-line summary.
    ///
    /// Sending is paused during the check, which first waits until all sent messages are acknowledged.
    pub async fn check(&mut self, within: Duration) -> Result<String> {
        self.verify(within).await?;
        self.set_paused(false);
        Ok(checkers::summary(&self.records()))
    }

    /// Like [`ClientGroup::check`], but returns the history and leaves the writers paused.
    pub async fn verify(&mut self, within: Duration) -> Result<Vec<SeenMessage>> {
        self.set_paused(true);
        let deadline = Instant::now() + within;
        while let Some(client) =
            self.clients.iter().find(|client| client.with_record(|r| !r.pending().is_empty()))
        {
            if Instant::now() > deadline {
                let (name, problem) =
                    client.with_record(|record| (record.name.clone(), record.last_error.clone()));
                bail!("{name} still has unacknowledged messages after {within:?}; last problem: {problem}");
            }
            sleep(Duration::from_millis(50)).await;
        }
        let history = loop {
            match self.read_history().await {
                Ok(history) => break history,
                Err(error) if Instant::now() > deadline => return Err(error),
                Err(_) => sleep(Duration::from_millis(200)).await,
            }
        };
        self.transcript.log_history(&format!("history of {}", self.channel), &history);
        // Clients that have just reconnected may not have received the last messages yet.
        let records = || checkers::without_evicted_messages(self.records(), &history, MIN_HISTORY_CAPACITY);
        let mut violations = checkers::check(&records(), &history);
        while !violations.is_empty() && Instant::now() < deadline {
            sleep(Duration::from_millis(500)).await;
            violations = checkers::check(&records(), &history);
        }
        if !violations.is_empty() {
            violations
                .iter()
                .for_each(|line| self.transcript.log("check", format_args!("violation: {line}")));
            let first = violations
                .iter()
                .take(MAX_LISTED_VIOLATIONS)
                .map(|line| format!("\n  {line}"))
                .collect::<String>();
            bail!("{} violations, the first ones:{first}", violations.len());
        }
        Ok(history)
    }

    /// Reads the full channel history from one endpoint, and checks that all other pods return the same
    /// latest messages.
    async fn read_history(&mut self) -> Result<Vec<SeenMessage>> {
        self.checks += 1;
        let checks = self.checks;
        let Some(endpoint) = self.endpoints.next() else { bail!("no endpoint to read history from") };
        // Other groups may be reading at the same time, so the nick includes the channel name.
        let suffix = self.channel.trim_start_matches('#');
        let whole =
            history::read_all(endpoint.address, &self.channel, &format!("newcomer{checks}-{suffix}")).await?;
        for (number, Endpoint { pod, address }) in self.endpoints.all().into_iter().enumerate() {
            let Some(pod) = pod.filter(|_| address != endpoint.address) else { continue };
            let name = format!("comparer{checks}-{number}-{suffix}");
            let end = history::read_latest_page(address, &self.channel, &name).await?;
            ensure!(
                whole.ends_with(&end) && !end.is_empty(),
                "C2: {pod} and {:?} have different histories: they end with {:?} and {:?}",
                endpoint.pod,
                end.last(),
                whole.last()
            );
        }
        Ok(whole)
    }

    /// Tells all clients to quit, and waits until they have stopped.
    pub async fn quit(self, within: Duration) -> Result<()> {
        self.clients.iter().for_each(Client::quit);
        let deadline = Instant::now() + within;
        while !self.clients.iter().all(Client::has_quit) {
            ensure!(Instant::now() < deadline, "some clients have not quit after {within:?}");
            sleep(Duration::from_millis(50)).await;
        }
        Ok(())
    }

    /// Tells all clients to quit, except the client called `name`.
    pub fn quit_all_but(&self, name: &str) {
        let others = |client: &&Client| client.with_record(|record| record.name != name);
        self.clients.iter().filter(others).for_each(Client::quit);
    }

    /// Pauses or unpauses the sending of new messages on all clients.
    pub fn set_paused(&self, paused: bool) {
        self.clients.iter().for_each(|client| client.set_paused(paused));
    }

    pub fn records(&self) -> Vec<ClientRecord> {
        self.clients.iter().map(Client::record).collect()
    }

    /// Returns the clients in the order in which they were added.
    pub fn clients(&self) -> &[Client] {
        &self.clients
    }

    /// Returns the total number of reconnects of all clients, excluding those that the test requested.
    pub fn reconnect_count(&self) -> usize {
        self.clients.iter().map(|client| client.with_record(|record| record.reconnect_count())).sum()
    }

    /// Returns how many times the server rejected a message because it could not write to its log, summed
    /// over all clients.
    pub fn rejected_count(&self) -> usize {
        self.clients.iter().map(|client| client.with_record(|record| record.rejected_count)).sum()
    }

    /// Tells every client whose name contains `name` to reconnect to the next endpoint.
    pub fn reconnect(&self, name: &str) {
        let named = |client: &&Client| client.with_record(|record| record.name.contains(name));
        self.clients.iter().filter(named).for_each(Client::reconnect);
    }

    /// Tells the first `count` clients to reconnect to the next endpoint.
    pub fn reconnect_first(&self, count: usize) {
        self.clients.iter().take(count).for_each(Client::reconnect);
    }

    /// Returns the number of closed connections of each client. Pass the result to
    /// [`ClientGroup::ended_since`] to get the connections that closed later.
    pub fn closed_connection_counts(&self) -> Vec<usize> {
        let count_closed = |record: &mut ClientRecord| {
            record
                .connection_records
                .iter()
                .filter(|connection_record| connection_record.close_reason.is_some())
                .count()
        };
        self.clients.iter().map(|client| client.with_record(count_closed)).collect()
    }

    /// Returns the connections that have closed since `baseline` was taken with
    /// [`ClientGroup::closed_connection_counts`]. Reconnects that the test requested are excluded.
    pub fn ended_since(&self, baseline: &[usize]) -> Vec<EndedConnection> {
        let of_client = |(client, &already_closed): (&Client, &usize)| {
            client.with_record(|record| {
                let name = &record.name;
                let ended = record
                    .connection_records
                    .iter()
                    .skip(already_closed)
                    .filter(|connection_record| !connection_record.closed_on_request);
                let ended = ended.filter_map(|connection_record| {
                    Some(EndedConnection {
                        client: name.clone(),
                        pod: connection_record.pod.clone(),
                        reason: connection_record.close_reason.clone()?,
                    })
                });
                ended.collect::<Vec<_>>()
            })
        };
        self.clients.iter().zip(baseline).flat_map(of_client).collect()
    }

    /// Returns the names of the pods to which at least one client is connected.
    pub fn pods(&self) -> BTreeSet<String> {
        self.clients.iter().filter_map(|client| client.with_record(current_pod)).collect()
    }

    /// Returns the names of the clients that are currently connected.
    pub fn connected_clients(&self) -> BTreeSet<String> {
        let name =
            |client: &Client| client.with_record(|record| record.is_connected().then(|| record.name.clone()));
        self.clients.iter().filter_map(name).collect()
    }

    /// Returns a map from the name of each connected client to the name of its pod.
    pub fn pods_by_client(&self) -> BTreeMap<String, String> {
        let client_and_pod =
            |client: &Client| client.with_record(|record| Some((record.name.clone(), current_pod(record)?)));
        self.clients.iter().filter_map(client_and_pod).collect()
    }

    /// Resets every client's measurement of the longest time between two acknowledgements.
    pub fn reset_longest_pauses(&self) {
        self.clients
            .iter()
            .for_each(|client| client.with_record(|record| record.longest_pause = Duration::ZERO));
    }

    /// Returns the longest time between two acknowledgements for each sending client.
    ///
    /// A client is reported as disconnected if `ended` contains one of its connections.
    pub fn longest_pauses(&self, ended: &[EndedConnection]) -> Vec<Pause> {
        let writers = self.clients.iter().filter(|client| client.behavior.send_interval.is_some());
        let of_client = |client: &Client| {
            client.with_record(|record| Pause {
                client: record.name.clone(),
                resumes: client.behavior.resumes,
                was_disconnected: ended.iter().any(|ended| ended.client == record.name),
                longest: record.longest_pause,
                causes: record.pause_causes.clone(),
            })
        };
        writers.map(of_client).collect()
    }
}

/// Returns the name of the pod that the client is currently connected to, if known.
fn current_pod(record: &mut ClientRecord) -> Option<String> {
    record
        .connection_records
        .last()
        .filter(|connection_record| connection_record.close_reason.is_none())?
        .pod
        .clone()
}
