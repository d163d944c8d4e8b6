//! Turns a data directory into a running member of the room: bootstraps the room, joins it, or
//! rejoins after a restart. Returns once this node has caught up with the other members.

use std::{
    io,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use chat_entry::ids::{Lineage, MemberId};
use chat_log::{
    clock::Clock,
    disk::Disk,
    identity::{ClusterId, Identity},
    log::Log,
    log_thread::OnFatal,
    shared::{
        log_thread::{SharedLogHandle, SharedOptions},
        store::{Extent, Snapshots},
    },
    wal::WalOptions,
};
use futures::future::BoxFuture;
use tokio::{runtime::Runtime, sync::mpsc, task::JoinSet, time};

use self::announcer::{Announcer, JoinError, request_join};
use crate::{
    acknowledged::track_acknowledged,
    admin::BootstrapRequest,
    control::Control,
    data_dir::{
        DataDir, DataDirError,
        unsafe_recovery::{ConsistentCut, load_snapshots},
    },
    fast_election::run_fast_elections,
    leader_changes::record_leader_changes,
    leader_client,
    messages::{Announcement, Answer, encode},
    node::{Node, Settings},
    peers::{self, Listener, Net, PeerIdentity, PeerOptions, Peers, Tls},
    room_clock::compare_clocks,
    split_history::exchange_holdings,
    store::RaftStore,
    threads::{self, Threads},
    timer::run_timer,
    types::PeerNode,
    unsafe_recovery::run_unsafe_recovery,
    voter_rebalancing::rebalance_voters,
};

mod announcer;

/// Delay between attempts to join, and between checks whether this node has caught up.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// How long to wait for a data directory that another process has locked.
const LOCK_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a removed member waits before it joins as a new one. Meanwhile the node may be stopped
/// by the party that removed it.
const REJOIN_DELAY: Duration = Duration::from_secs(30);

/// The options that a node of a room is started with.
pub struct Options {
    /// Nodes of other rooms are refused.
    pub room: String,
    pub shards: u16,
    /// Description of this node.
    pub node: PeerNode,
    /// `HOST:PORT` of nodes that may be members of the room.
    pub peers: Vec<String>,
    pub wal: WalOptions,
    pub peer_options: PeerOptions,
    pub lag_limit_bytes: usize,
}

/// I/O, clock and randomness; the simulation injects its own.
pub struct Environment {
    pub disk: Arc<dyn Disk>,
    pub clock: Arc<dyn Clock>,
    pub threads: Arc<dyn Threads>,
    pub net: Arc<dyn Net>,
    /// Accepts the connections of the other nodes.
    pub listener: Arc<dyn Listener>,
    pub tls: Option<Tls>,
    /// Returns a random number for a new member or cluster.
    pub random: Arc<dyn Fn() -> u64 + Send + Sync>,
    /// Finds a consistent cut of the shards' logs for an unsafe recovery.
    pub consistent_cut: Arc<ConsistentCut>,
    /// Called when the node has to stop.
    pub on_fatal: Arc<Mutex<Option<OnFatal>>>,
}

/// A member of the room that has caught up with the others.
pub struct Opened {
    pub store: RaftStore,
    pub member: MemberId,
    pub lineage: Lineage,
    pub extents: Vec<Extent>,
    pub snapshots: Snapshots,
}

#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    #[error(transparent)]
    DataDir(#[from] DataDirError),
    #[error("{0}")]
    Failed(String),
}

/// Why the startup of a member ended before it served.
enum Interrupted {
    /// The member was removed from the room.
    Removed,
    /// An unsafe recovery was persisted and takes effect with the next start.
    UnsafeRecovery,
    /// Another member has continued the room by an unsafe recovery, and may lack history that this one has.
    Superseded,
    Error(OpenError),
}

impl<E: Into<OpenError>> From<E> for Interrupted {
    fn from(error: E) -> Self {
        Self::Error(error.into())
    }
}

/// Called with the reason for a wait.
pub type OnWait = Box<dyn Fn(String) + Send + Sync>;

/// The log of a member.
pub type RaftLog = SharedLogHandle<RaftStore>;

// These functions are not generic, and their futures are boxed: otherwise each crate that calls them would
// compile all of openraft again, with the optimisation of that crate.

/// Waits until this node is a member of its room and has caught up with the others. Must be called on
/// the runtime that the node then runs on.
pub fn open(
    options: Options,
    environment: Environment,
    control: Control,
    bootstrap_requests: mpsc::Receiver<BootstrapRequest>,
    on_wait: OnWait,
) -> BoxFuture<'static, Result<Opened, OpenError>> {
    Box::pin(open_member(options, environment, control, bootstrap_requests, on_wait))
}

/// Starts the thread of a member's log, on the runtime that the member was opened on.
///
/// # Errors
/// If the system refuses a thread.
pub fn start_log(
    store: RaftStore,
    extents: Vec<Extent>,
    runtime: Runtime,
    options: SharedOptions,
    on_fatal: OnFatal,
) -> io::Result<Arc<dyn Log>> {
    Ok(Arc::new(RaftLog::start(Arc::new(store), extents, runtime, options, on_fatal)?))
}

/// Returns a member's log, and the future that runs it.
pub fn log_without_thread(
    store: RaftStore,
    extents: Vec<Extent>,
    options: SharedOptions,
    on_fatal: OnFatal,
) -> (RaftLog, BoxFuture<'static, ()>) {
    let (log, running) = RaftLog::new(Arc::new(store), extents, options, on_fatal);
    (log, Box::pin(running))
}

async fn open_member(
    options: Options,
    environment: Environment,
    control: Control,
    mut bootstrap_requests: mpsc::Receiver<BootstrapRequest>,
    on_wait: OnWait,
) -> Result<Opened, OpenError> {
    loop {
        let startup =
            Startup { options: &options, environment: &environment, control: &control, on_wait: &on_wait };
        match startup.run(&mut bootstrap_requests).await {
            Ok(opened) => return Ok(opened),
            Err(Interrupted::Error(error)) => return Err(error),
            Err(Interrupted::UnsafeRecovery) => {}
            Err(Interrupted::Superseded) => {
                tracing::warn!(
                    "another member has rescued the room: this node joins it, and brings its history along"
                );
                startup.open_data_dir().await?.clear_except_history()?;
            }
            Err(Interrupted::Removed) => {
                control.set_removed();
                on_wait(format!(
                    "this member was removed from the room. The node joins as a new member in {} s",
                    REJOIN_DELAY.as_secs()
                ));
                time::sleep(REJOIN_DELAY).await;
                DataDir::open(Arc::clone(&environment.disk), &startup.identity(), &options.wal)?.clear()?;
            }
        }
    }
}

/// Startup of a member, from opening its data directory on.
struct Startup<'a> {
    options: &'a Options,
    environment: &'a Environment,
    control: &'a Control,
    on_wait: &'a OnWait,
}

impl Startup<'_> {
    /// The identity for a new data directory.
    fn identity(&self) -> Identity {
        Identity {
            member: MemberId((self.environment.random)()),
            room: self.options.room.clone(),
            shards: self.options.shards,
            lineage: Lineage::default(),
            cluster: None,
            successor: None,
        }
    }

    /// Opens the data directory. A previous process may take a moment to release it.
    async fn open_data_dir(&self) -> Result<DataDir, OpenError> {
        let deadline = time::Instant::now() + LOCK_TIMEOUT;
        loop {
            match DataDir::open(Arc::clone(&self.environment.disk), &self.identity(), &self.options.wal) {
                Err(error @ DataDirError::InUse { .. }) if time::Instant::now() < deadline => {
                    (self.on_wait)(error.to_string());
                    time::sleep(RETRY_INTERVAL).await;
                }
                opened => return Ok(opened?),
            }
        }
    }

    async fn run(
        &self,
        bootstrap_requests: &mut mpsc::Receiver<BootstrapRequest>,
    ) -> Result<Opened, Interrupted> {
        let mut data_dir = self.open_data_dir().await?;
        let (member, lineage) = (data_dir.identity.member, data_dir.identity.lineage);
        data_dir.log_recovery_report();
        data_dir.check_name(&self.options.node.name).map_err(OpenError::from)?;
        data_dir
            .apply_unsafe_recovery(&self.options.node, &*self.environment.consistent_cut)
            .map_err(OpenError::from)?;
        data_dir.begin_lineages(self.environment.clock.now_ms()).map_err(OpenError::from)?;
        let me = PeerIdentity {
            room: self.options.room.clone(),
            member,
            name: self.options.node.name.clone(),
            advertise: self.options.node.address.clone(),
        };
        let Environment { net, listener, tls, .. } = self.environment;
        let peers = Peers::with_net(Arc::clone(net), me, tls.clone(), self.options.peer_options.clone());
        peers.set_cluster(data_dir.identity.cluster.map(|cluster| cluster.0));
        self.control.set_waiting(member, data_dir.identity.cluster);

        // Serve connections from the start, so that other nodes can see what this one is waiting
        // for.
        let mut tasks = JoinSet::new();
        let control = self.control.clone();
        tasks.spawn(peers::serve(Arc::clone(listener), peers.clone(), move |from, body| {
            let node = control.node();
            async move {
                match node {
                    Some(node) => node.handle(from, body).await,
                    None => {
                        encode(&Answer::Failed("this node is not part of the room yet".to_owned())).into()
                    }
                }
            }
        }));

        let cluster = match data_dir.identity.cluster {
            Some(cluster) => cluster,
            None => self.bootstrap_or_join(&mut data_dir, &peers, bootstrap_requests).await?,
        };
        peers.set_cluster(Some(cluster.0));
        self.control.set_waiting(member, Some(cluster));
        let settings = Settings {
            node: self.options.node.clone(),
            clock: Arc::clone(&self.environment.clock),
            threads: Arc::clone(&self.environment.threads),
            lag_limit_bytes: self.options.lag_limit_bytes,
            split: self.control.split.subscribe(),
        };
        let on_fatal = Arc::clone(&self.environment.on_fatal);
        let on_fatal: OnFatal = Box::new(move |reason: &str| report_fatal(&on_fatal, reason));
        let node =
            Node::start(data_dir, cluster, settings, peers, on_fatal).await.map_err(OpenError::Failed)?;
        self.control.set_running(&node);
        let announcer = Announcer { node: Arc::clone(&node), peers: self.options.peers.clone() };
        match self.catch_up(&announcer).await {
            Ok(()) => {}
            Err(end) => {
                self.control.set_waiting(member, Some(cluster));
                tasks.shutdown().await;
                node.shut_down().await;
                return Err(end);
            }
        }
        let (extents, snapshots) = self.read(&node).await?;
        let on_fatal = Arc::clone(&self.environment.on_fatal);
        tokio::spawn(async move {
            // The task that serves the listener runs as long as this one.
            let _tasks = tasks;
            let reason = announcer.run().await;
            report_fatal(&on_fatal, &reason);
        });
        Ok(Opened { store: RaftStore::new(node), member, lineage, extents, snapshots })
    }

    /// Waits until this node is asked to bootstrap the room, or a room admits it.
    async fn bootstrap_or_join(
        &self,
        data_dir: &mut DataDir,
        peers: &Peers,
        bootstrap_requests: &mut mpsc::Receiver<BootstrapRequest>,
    ) -> Result<ClusterId, Interrupted> {
        let member = data_dir.identity.member;
        let announcement = Announcement {
            node: self.options.node.clone(),
            shards: self.options.shards,
            cluster: None,
            has_log: false,
        };
        let can_join = data_dir.is_empty();
        let waiting_for = if can_join {
            "a request to bootstrap the room, or for a member of the room to admit this node"
        } else {
            "a request to bootstrap the room with the data in this node's data directory. To join a room that exists \
             already, the node needs an empty one"
        };
        (self.on_wait)(format!("waiting for {waiting_for}"));
        loop {
            let joining = async {
                if !can_join {
                    return std::future::pending().await;
                }
                let welcome = request_join(peers, &self.options.peers, &announcement).await;
                if welcome.is_err() {
                    time::sleep(RETRY_INTERVAL).await;
                }
                welcome
            };
            tokio::select! {
                biased;
                request = bootstrap_requests.recv() => {
                    let Some(BootstrapRequest { member: requested, answer }) = request else {
                        return Err(OpenError::Failed("this node can receive no bootstrap request any more".to_owned()).into());
                    };
                    if requested != member {
                        // In the format of the node's status.
                        let other = format!("this node is the member {:016x}, not {:016x}", member.0, requested.0);
                        let _ = answer.send(Err(other));
                        continue;
                    }
                    let cluster = ClusterId::first((self.environment.random)());
                    data_dir.bootstrap(&self.options.node, cluster).map_err(OpenError::from)?;
                    tracing::info!(%member, %cluster, "bootstrapped the room on this node");
                    let _ = answer.send(Ok(()));
                    return Ok(cluster);
                }
                welcome = joining => match welcome {
                    Ok(welcome) => {
                        let cluster = welcome.cluster();
                        data_dir.persist_cluster_id(cluster).map_err(OpenError::from)?;
                        tracing::info!(%member, %cluster, "the room admitted this node");
                        return Ok(cluster);
                    }
                    Err(JoinError::Removed) => return Err(Interrupted::Removed),
                    Err(JoinError::NotAdmitted(reason)) if reason.is_empty() => {
                        (self.on_wait)(format!("waiting for {waiting_for}"));
                    }
                    Err(JoinError::NotAdmitted(reason)) => (self.on_wait)(format!("waiting for {waiting_for}: {reason}")),
                },
            }
        }
    }

    /// Waits until this node is in the room's membership and has caught up with the other members.
    async fn catch_up(&self, announcer: &Announcer) -> Result<(), Interrupted> {
        let node = &announcer.node;
        if node.directory().membership().voter_ids().eq([node.me.0]) {
            // There is no other voter to wait for.
            for group in &node.groups {
                let _ = group.raft.trigger().elect(false).await;
            }
        }
        let mut tasks = JoinSet::new();
        tasks.spawn(run_timer(Arc::clone(node)));
        tasks.spawn(rebalance_voters(Arc::clone(node)));
        tasks.spawn(exchange_holdings(Arc::clone(node)));
        tasks.spawn(run_fast_elections(Arc::downgrade(node)));
        tasks.spawn(record_leader_changes(Arc::clone(node)));
        tasks.spawn(compare_clocks(Arc::clone(node)));
        tasks.spawn(track_acknowledged(Arc::clone(node)));
        tasks.spawn(run_unsafe_recovery(Arc::clone(node)));
        loop {
            if node.unsafe_recovery.is_persisted() {
                return Err(Interrupted::UnsafeRecovery);
            }
            node.update_peer_addresses();
            let announced = announcer.announce().await;
            if matches!(announced, Err(JoinError::Removed)) {
                return Err(Interrupted::Removed);
            }
            if let Some(reason) = node.peers.superseded() {
                if node.history().is_in_use() {
                    announcer.contact_all_peers().await;
                    // Any other node may have the disk of an earlier room with the same name.
                    if node.members().into_keys().any(|id| node.peers.is_superseded_by(MemberId(id))) {
                        return Err(Interrupted::Superseded);
                    }
                }
                (self.on_wait)(reason.to_owned());
                time::sleep(RETRY_INTERVAL).await;
                continue;
            }
            let reason = match node.members().get(&node.me.0) {
                None => match announced {
                    Err(JoinError::NotAdmitted(reason)) => {
                        format!("waiting to be admitted to the room: {reason}")
                    }
                    _ => "waiting to be added to the room's members".to_owned(),
                },
                Some(own) if own.leaving => {
                    "this member is being removed from the room: its shards move to others".to_owned()
                }
                Some(_) => match leader_client::catch_up(node).await {
                    Ok(()) => {
                        announcer.wait_until_recorded().await;
                        // Together with members that are back, this one may form a majority of an
                        // abandoned cluster. A member of the new cluster would say so.
                        announcer.contact_all_peers().await;
                        if node.peers.superseded().is_some() {
                            continue;
                        }
                        tasks.detach_all();
                        return Ok(());
                    }
                    Err(reason) => format!("catching up with the other members: {reason}"),
                },
            };
            (self.on_wait)(reason);
            time::sleep(RETRY_INTERVAL).await;
        }
    }

    /// Reads the extents and snapshots that the workers start from.
    async fn read(&self, node: &Arc<Node>) -> Result<(Vec<Extent>, Snapshots), Interrupted> {
        let (store, shards) = (node.snapshots.clone(), self.options.shards);
        let read = threads::run(&*self.environment.threads, move || load_snapshots(&store, shards));
        let failed = |reason: String| Interrupted::Error(OpenError::Failed(reason));
        let snapshots = read.await.ok_or_else(|| failed("reading the snapshots panicked".to_owned()))?;
        let snapshots = snapshots.map_err(|error| failed(error.to_string()))?;
        let extents = node.groups.iter().map(|group| group.state_machine.extent()).collect();
        Ok((extents, snapshots))
    }
}

/// Calls `on_fatal` on the first report; later ones are ignored.
pub fn report_fatal(on_fatal: &Mutex<Option<OnFatal>>, reason: &str) {
    let on_fatal = on_fatal.lock().unwrap_or_else(PoisonError::into_inner).take();
    if let Some(on_fatal) = on_fatal {
        on_fatal(reason);
    }
}
