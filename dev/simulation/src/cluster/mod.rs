//! Rooms whose nodes replicate the log: hosts, the network between them, and their processes.

mod disk_checker;
mod majority;
mod network;
mod operator;
mod process;
mod raft_checker;
mod raft_log;
mod replicas;
mod split_history;
mod stepping_disk;
mod threads;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc, Mutex,
        atomic::{AtomicI64, Ordering},
    },
};

use chat_log::{disk::memory::Loss, snapshot::SnapshotStore};
use chat_raft::placement::target_voter_count;
use chat_state::{
    directory::{Directory, Tolerance},
    ids::MemberId,
};

pub(crate) use self::raft_log::RaftNodeLog;
use self::{
    disk_checker::DiskChecker,
    network::SimNetwork,
    operator::{RemovalReason, SimOperator},
    process::{Process, StartOptions},
    raft_checker::RaftChecker,
    split_history::HistoryChecker,
    threads::Stall,
};
use crate::{
    env::{EPOCH_MS, Env},
    faulty_disk::FaultyDisk,
    plan::Plan,
    reference::ReferenceReplica,
    rng::Rng,
    violation::Violation,
};

/// The disks are checked for one in so many commits.
const CHECK_DISKS_ONE_IN: u64 = 40;

pub(crate) struct Cluster {
    hosts: Vec<SimHost>,
    network: SimNetwork,
    raft_checker: RaftChecker,
    disk_checker: DiskChecker,
    history_checker: HistoryChecker,
    now_ms: u64,
    /// Time for which the processes run before the network delivers again.
    turn_ms: u64,
    rng: Rng,
    operator: SimOperator,
    /// The history of each slot, as its last process has opened it.
    chunks: Arc<Mutex<BTreeMap<usize, (MemberId, SnapshotStore)>>>,
    /// The value in the nodes' configuration file when they start.
    pub(crate) tolerance: ConfiguredTolerance,
}

/// The number of node failures to tolerate, with the revision of the file that has it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ConfiguredTolerance {
    pub(crate) revision: u64,
    pub(crate) node_failures: u16,
}

/// A host, and the node's process on it.
struct SimHost {
    faulty_disk: FaultyDisk,
    stall: Arc<Stall>,
    process: Option<Process>,
    /// Unix time when its monotonic clock shows 0.
    wall_clock: Arc<AtomicI64>,
    /// Member whose data on this disk were corrupted, if it has not started since.
    corrupted_member: Option<MemberId>,
    /// The option in its configuration file.
    splits_history: bool,
}

/// How a process ended.
pub(crate) enum Ending {
    /// It stopped on request.
    Stopped,
    /// The power failed, or the disk did.
    Fault,
    /// It refused the data on a corrupted disk.
    Refused(String),
    /// It ended by itself, for this reason.
    Gone(String),
}

impl Cluster {
    pub(crate) fn new(plan: &Plan, rng: &mut Rng) -> Self {
        let host = |_| SimHost {
            faulty_disk: FaultyDisk::default(),
            stall: Arc::default(),
            process: None,
            corrupted_member: None,
            splits_history: plan.splits_history,
            wall_clock: Arc::new(AtomicI64::new(i64::try_from(EPOCH_MS).expect("the epoch fits"))),
        };
        chat_raft::runtime::seed(rng.next());
        Self {
            hosts: (0..plan.nodes).map(host).collect(),
            network: SimNetwork::new(plan.nodes, plan.latency_ms, rng.fork()),
            raft_checker: RaftChecker::new(plan),
            disk_checker: DiskChecker::default(),
            history_checker: HistoryChecker::default(),
            now_ms: 0,
            turn_ms: plan.turn_ms,
            rng: rng.fork(),
            operator: SimOperator::default(),
            chunks: Arc::default(),
            tolerance: ConfiguredTolerance { revision: 1, node_failures: plan.tolerate },
        }
    }

    pub(crate) fn start(&mut self, slot: usize, plan: &Plan, env: &mut Env) -> Result<(), Violation> {
        self.disk_checker.check_disk(slot, &self.hosts[slot])?;
        env.note(format_args!("node {slot} starts"));
        self.network.power(slot, true);
        let host = &mut self.hosts[slot];
        let process = Process::start(StartOptions {
            host: slot,
            plan,
            disk: host.faulty_disk.disk(),
            network: (self.network.at(slot), self.network.at(slot)),
            wall_clock: Arc::clone(&host.wall_clock),
            stall: Arc::clone(&host.stall),
            rng: self.rng.fork(),
            now_ms: self.now_ms,
        });
        host.process = Some(process);
        host.configure_split();
        self.raft_checker.forget(slot);
        Ok(())
    }

    /// Lets time pass for all processes that are not paused.
    pub(crate) fn run_until(
        &mut self,
        now_ms: u64,
        is_paused: impl Fn(usize) -> bool,
        env: &mut Env,
        reference: &mut ReferenceReplica,
    ) -> Result<(), Violation> {
        while self.now_ms < now_ms {
            let before = self.now_ms;
            self.now_ms = now_ms.min(before + self.turn_ms);
            self.network.deliver(self.now_ms);
            let nodes = self.hosts.len();
            let first = self.rng.index(nodes);
            for slot in (first..first + nodes).map(|slot| slot % nodes) {
                let SimHost { process: Some(process), faulty_disk, .. } = &mut self.hosts[slot] else {
                    continue;
                };
                if is_paused(slot) || process.ended().is_some() {
                    continue;
                }
                if process.elapsed_ms() < before {
                    process.wake_at(before);
                }
                self.network.begin_turn();
                process.run_until(self.now_ms);
                if faulty_disk.has_no_power() {
                    self.network.power(slot, false);
                    self.network.undo_turn(slot);
                }
                self.check_node(slot, env, reference)?;
            }
        }
        self.operator.reconcile(&self.hosts, self.now_ms, env);
        Ok(())
    }

    /// Checks what a node has done in its turn.
    fn check_node(
        &mut self,
        slot: usize,
        env: &mut Env,
        reference: &mut ReferenceReplica,
    ) -> Result<(), Violation> {
        let Some(node) = self.node(slot) else { return Ok(()) };
        self.disk_checker.check_votes(slot, &node)?;
        self.check_history(slot, &node)?;
        for shard in self.raft_checker.check_node(slot, &node, env, reference)? {
            if self.rng.one_in(CHECK_DISKS_ONE_IN) {
                self.disk_checker.check_committed(&node, shard, &self.hosts)?;
            }
        }
        Ok(())
    }

    pub(crate) fn runs(&self, slot: usize) -> bool {
        self.hosts[slot].process.is_some()
    }

    /// Whether the process has joined the room, so that its workers may start.
    pub(crate) fn is_ready(&self, slot: usize) -> bool {
        self.hosts[slot].process.as_ref().is_some_and(Process::is_ready)
    }

    pub(crate) fn ending(&self, slot: usize) -> Option<Ending> {
        let SimHost { process, faulty_disk, corrupted_member, .. } = &self.hosts[slot];
        let process = process.as_ref()?;
        if faulty_disk.has_no_power() {
            return Some(Ending::Fault);
        }
        Some(match process.ended()? {
            Ok(()) => Ending::Stopped,
            Err(_) if faulty_disk.excuses_failure() => Ending::Fault,
            Err(reason) if corrupted_member.is_some() => Ending::Refused(reason),
            Err(reason) => Ending::Gone(reason),
        })
    }

    /// Kills the process. If there is a loss, the host loses its power too.
    pub(crate) fn crash(&mut self, slot: usize, loss: Loss) {
        if !matches!(loss, Loss::Nothing) {
            self.network.power(slot, false);
        }
        self.end(slot);
        self.hosts[slot].faulty_disk.crash(loss);
    }

    /// Removes a process that has ended.
    pub(crate) fn end(&mut self, slot: usize) {
        self.network.end_process(slot);
        self.hosts[slot].process = None;
    }

    pub(crate) fn faulty_disk(&mut self, slot: usize) -> &mut FaultyDisk {
        &mut self.hosts[slot].faulty_disk
    }

    pub(crate) fn stall(&self, slot: usize) -> &Stall {
        &self.hosts[slot].stall
    }

    pub(crate) fn set_clock(&self, slot: usize, ms: i64) {
        self.hosts[slot].wall_clock.fetch_add(ms, Ordering::Relaxed);
    }

    pub(crate) fn correct_clocks(&self) {
        for host in &self.hosts {
            host.wall_clock.store(EPOCH_MS.cast_signed(), Ordering::Relaxed);
        }
    }

    /// Ends all faults.
    pub(crate) fn heal(&mut self) {
        self.network.heal();
        for host in &mut self.hosts {
            host.faulty_disk.make_space();
        }
    }

    /// Partitions the network until then. Nothing gets through between the two sides, or nothing in
    /// one direction.
    pub(crate) fn partition(&mut self, until_ms: u64) {
        let nodes = self.hosts.len();
        let sides: Vec<bool> = (0..nodes).map(|_| self.rng.one_in(2)).collect();
        let one_way = self.rng.one_in(4);
        for from in 0..nodes {
            for to in 0..nodes {
                if sides[from] != sides[to] && (sides[from] || !one_way) {
                    self.network.cut(from, to, until_ms);
                }
            }
        }
    }

    /// Blocks one direction between two nodes until then.
    pub(crate) fn partition_one_way(&mut self, until_ms: u64) {
        let nodes = self.hosts.len();
        self.network.cut(self.rng.index(nodes), self.rng.index(nodes), until_ms);
    }

    /// Cuts these nodes off from all others, until they are connected again.
    pub(crate) fn isolate(&self, slots: &[usize]) {
        for other in (0..self.hosts.len()).filter(|other| !slots.contains(other)) {
            for slot in slots {
                self.network.cut(*slot, other, u64::MAX);
                self.network.cut(other, *slot, u64::MAX);
            }
        }
    }

    /// Blocks random directions from and to a node, until it is connected again.
    pub(crate) fn cut_some_links(&mut self, slot: usize) {
        for (from, to) in (0..self.hosts.len()).flat_map(|other| [(slot, other), (other, slot)]) {
            if self.rng.one_in(3) {
                self.network.cut(from, to, u64::MAX);
            }
        }
    }

    /// Lets these nodes reach each other.
    pub(crate) fn connect(&self, slots: &[usize]) {
        self.network.connect(slots);
    }

    pub(crate) fn reset_connection(&self) {
        self.network.reset_one();
    }

    /// Makes the node transfer its leaderships to others.
    pub(crate) fn transfer_leadership(&self, slot: usize) {
        if let Some(process) = &self.hosts[slot].process {
            // Perhaps no other node can take them.
            process.spawn_command(|control| async move { drop(control.transfer_leadership().await) });
        }
    }

    /// Removes the node's member from the room. The node comes back as another member.
    pub(crate) fn remove_member(&mut self, slot: usize) {
        let member = self.hosts[slot].process.as_ref().and_then(|process| process.control.member());
        if let Some(member) = member
            && self.is_fully_replicated(1)
        {
            self.operator.remove_member(member, RemovalReason::ScaleDown);
        }
    }

    /// Whether a node that leaves the room holds nothing any more that others need, and may end.
    pub(crate) fn may_end(&self, slot: usize) -> bool {
        let process = self.hosts[slot].process.as_ref();
        process.is_some_and(|process| process.inspect(chat_raft::control::Control::is_drained))
    }

    /// Loses the disk of a running node with everything on it.
    pub(crate) fn lose_disk(&mut self, slot: usize) {
        let member = self.node(slot).expect("the node runs").me;
        self.disk_checker.excuse(member);
        self.crash(slot, Loss::All);
        self.replace_disk(slot, member);
    }

    /// Kills a running node, and replaces its disk by an earlier copy.
    pub(crate) fn put_disk_back(&mut self, slot: usize, loss: Loss, copy: FaultyDisk) {
        let member = self.node(slot).expect("the node runs").me;
        self.disk_checker.excuse(member);
        self.crash(slot, loss);
        self.hosts[slot].faulty_disk = copy;
    }

    /// Kills the process and flips a bit of what it has written. Returns false, and does nothing,
    /// if the room needs it.
    pub(crate) fn corrupt_disk(&mut self, slot: usize) -> bool {
        let Some(member) = self.expendable_member(slot) else { return false };
        self.disk_checker.excuse(member);
        self.crash(slot, Loss::Nothing);
        let SimHost { faulty_disk, corrupted_member, .. } = &mut self.hosts[slot];
        let files: Vec<_> = faulty_disk.disk().list().unwrap_or_default();
        // A start does not read all chunks. Their damage is an incident of its own.
        let files: Vec<_> =
            files.into_iter().filter(|file| file.length > 0 && !file.name.starts_with("chunk-")).collect();
        if !files.is_empty() {
            let file = self.rng.pick(&files);
            faulty_disk.flip_bit(&file.name, file.length, &mut self.rng);
            *corrupted_member = Some(member);
        }
        true
    }

    /// Gives the node an empty disk, as an administrator does when the node asks for it.
    pub(crate) fn replace_corrupted_disk(&mut self, slot: usize) {
        if let Some(member) = self.hosts[slot].corrupted_member.take() {
            self.replace_disk(slot, member);
        }
    }

    fn replace_disk(&mut self, slot: usize, member: MemberId) {
        self.hosts[slot].faulty_disk = FaultyDisk::default();
        self.operator.remove_member(member, RemovalReason::DiskLost);
    }

    /// Member on this host, if the room can do without its data.
    pub(crate) fn expendable_member(&self, slot: usize) -> Option<MemberId> {
        let member = self.hosts[slot].process.as_ref()?.control.member()?;
        (self.is_fully_replicated(3) && self.hosts.iter().all(|host| host.corrupted_member.is_none()))
            .then_some(member)
    }

    /// Whether every shard has all its voters, at least `least`, and each of them has all entries.
    pub(crate) fn is_fully_replicated(&self, least: usize) -> bool {
        let nodes: Option<Vec<_>> =
            self.hosts.iter().map(|host| host.process.as_ref()?.control.node()).collect();
        let Some(nodes) = nodes else { return false };
        let here: BTreeSet<u64> = nodes.iter().map(|node| node.me.0).collect();
        let groups = nodes[0].groups.len();
        let whole = |group: usize| {
            let is_whole_at = |leader: &chat_raft::node::Node| {
                if !leader.groups[group].leads(leader.me.0) {
                    return false;
                }
                let metrics = leader.groups[group].metrics();
                let membership = metrics.membership_config.membership();
                let voters: BTreeSet<u64> = membership.voter_ids().collect();
                let tolerated = leader.tolerated_failures();
                let wanted = tolerated.map(|failures| target_voter_count(failures, self.hosts.len()));
                let caught_up = leader.groups[group].caught_up(leader.me.0);
                metrics.membership_config == metrics.committed_membership_config
                    && membership.get_joint_config().len() == 1
                    && Some(voters.len()) == wanted
                    && voters.len() >= least
                    && voters.iter().all(|id| here.contains(id) && caught_up.contains(id))
            };
            // Leases are measured by the clock of their process.
            let processes = self.hosts.iter().filter_map(|host| host.process.as_ref());
            processes.zip(&nodes).any(|(process, node)| process.inspect(|_| is_whole_at(node)))
        };
        self.operator.is_idle() && (0..groups).all(whole) && self.voters_have_history()
    }

    /// Changes the configuration file that the nodes read when they start.
    pub(crate) fn change_tolerance(&mut self, node_failures: u16) {
        let revision = self.tolerance.revision + 1;
        self.tolerance = ConfiguredTolerance { revision, node_failures };
    }

    /// Whether the room has agreed on the tolerance of the newest configuration file, and every
    /// shard has the voters for it. Nodes of earlier versions agree on nothing.
    pub(crate) fn has_agreed_voters(&self, directory: &Directory) -> bool {
        if directory.level() < Tolerance::SINCE {
            return true;
        }
        let agreed = directory.tolerance().map(|tolerance| tolerance.node_failures);
        agreed == Some(self.tolerance.node_failures) && self.is_fully_replicated(1)
    }

    /// Whether the room is bootstrapped and no member is being removed.
    pub(crate) fn is_idle(&self) -> bool {
        self.operator.is_idle()
    }

    /// Whether the node has applied every committed entry.
    pub(crate) fn has_all(&self, slot: usize, reference: &ReferenceReplica) -> bool {
        self.raft_checker.has_all(slot, reference)
    }

    pub(crate) fn describe(&self) -> String {
        let of = |host: &SimHost| match &host.process {
            None => "off".to_owned(),
            Some(process) => format!("{:?}{}", process.waiting_for(), process.describe()),
        };
        self.hosts.iter().map(of).collect::<Vec<_>>().join(", ")
    }
}
