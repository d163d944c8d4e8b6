//! Model of the Raft cluster of a stateful room: the chat nodes' disks, the membership, and each shard's
//! voters and leader. One step corresponds to several seconds on real nodes.

use std::collections::{BTreeMap, BTreeSet};

use contract::{
    split_history::StoredHistory,
    status::{Cluster, Member, Membership, QuorumLoss, RaftGroup, ShardLoss, UnsafeRecoveryRequest},
};

/// The simulated contents of a chat node's volume.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Disk {
    pub member: String,
    /// ID of the Raft cluster that the disk belongs to. Empty until the node has joined.
    pub cluster: String,
    /// The node's share of the message history, in a room where nodes store only some shards' history. Set by
    /// the test.
    pub history: Option<Box<StoredHistory>>,
    /// The node's last known view of the Raft cluster. A restarted node reports this view until it has caught
    /// up.
    last_known: Cluster,
    /// The simulation step in which the node last received entries. A later step means a more complete log.
    log_end: u64,
}

/// The PVC and the Kubernetes node of a running chat node.
pub(crate) struct RunningNode {
    pub claim: String,
    pub host: String,
}

/// The running chat nodes, keyed by pod name.
pub(crate) type RunningNodes = BTreeMap<String, RunningNode>;

/// The number of node failures to tolerate, and the configuration revision that set it. Values are ordered by
/// revision first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Tolerance {
    revision: u64,
    node_failures: u16,
}

/// A simulated Raft cluster of chat nodes.
#[derive(Debug, Default)]
pub(crate) struct RaftCluster {
    /// The nodes' disks, keyed by PVC name.
    pub disks: BTreeMap<String, Disk>,
    /// The committed membership.
    pub members: Vec<Member>,
    pub groups: Vec<RaftGroup>,
    /// The shards of which a new member knows nothing, not even the voters, until it has caught up.
    pub late_shards: BTreeSet<u16>,
    /// PVC names of the nodes that have caught up with the log.
    caught_up: BTreeSet<String>,
    /// Number of node failures to tolerate, according to the latest revision of the nodes' configuration.
    tolerance: Tolerance,
    shards: u16,
    last_id: u32,
    steps: u64,
}

impl RaftCluster {
    pub(crate) fn new(shards: u16) -> Self {
        Self { shards, ..Self::default() }
    }

    /// Returns the desired number of voters per shard.
    fn desired_voter_count(&self) -> usize {
        2 * usize::from(self.tolerance.node_failures) + 1
    }

    /// Records the number of tolerated node failures (`tolerate`) that a starting node is configured with.
    /// The value from the highest configuration `revision` takes effect.
    pub(crate) fn record_config(&mut self, revision: u64, tolerate: u16) {
        self.tolerance = self.tolerance.max(Tolerance { revision, node_failures: tolerate });
    }

    /// Simulates a restart of the chat node that uses the PVC `claim`. The node gets a new member ID if its
    /// disk is empty or its member was removed.
    pub(crate) fn restart_node(&mut self, claim: &str) {
        self.caught_up.remove(claim);
        let removed = self.disks.get(claim).is_some_and(|disk| self.is_removed(disk));
        if removed || !self.disks.contains_key(claim) {
            self.last_id += 1;
            let member = format!("{:04x}", 0xa000 + self.last_id);
            self.disks.insert(claim.into(), Disk { member, ..Disk::default() });
        }
    }

    fn is_removed(&self, disk: &Disk) -> bool {
        !self.is_from_other_cluster(disk)
            && !disk.cluster.is_empty()
            && !self.members.iter().any(|member| member.id == disk.member)
    }

    /// Returns whether the disk belongs to an abandoned Raft cluster instead of the current one.
    fn is_from_other_cluster(&self, disk: &Disk) -> bool {
        !disk.cluster.is_empty() && disk.cluster != self.cluster_id()
    }

    /// Bootstraps the room's Raft cluster on `member`. Panics if another member's disk already holds a
    /// cluster.
    pub(crate) fn bootstrap(
        &mut self,
        claim: &str,
        name: &str,
        host: &str,
        member: &str,
    ) -> Result<(), String> {
        let held: Vec<_> = self.disks.values().filter(|disk| !disk.cluster.is_empty()).collect();
        let disk = &self.disks[claim];
        if disk.member != member {
            return Err("this is another member".into());
        }
        assert!(held.iter().all(|disk| disk.member == member), "two rooms of one name: {held:?}");
        if !disk.cluster.is_empty() {
            return Ok(());
        }
        self.last_id += 1;
        let id = format!("room-{}", self.last_id);
        self.disks.get_mut(claim).expect("it was just read").cluster = id;
        self.reset_to_single_member(claim, name, host);
        Ok(())
    }

    /// Resets the cluster so that the node on the PVC `claim` is its only member and voter.
    fn reset_to_single_member(&mut self, claim: &str, name: &str, host: &str) {
        let member = &self.disks[claim].member;
        self.members = vec![new_member(member, name, host)];
        let group = |shard| RaftGroup {
            shard,
            leader: member.clone(),
            term: 1,
            voters: vec![member.clone()],
            learners: Vec::new(),
            caught_up: Vec::new(),
            failover: None,
        };
        self.groups = (0..=self.shards).map(group).collect();
        self.caught_up.insert(claim.into());
    }

    /// Simulates recovery from a loss of quorum: the node on the PVC `claim` becomes the only member of a new
    /// cluster.
    pub(crate) fn unsafe_recovery(
        &mut self,
        claim: &str,
        name: &str,
        host: &str,
        request: &UnsafeRecoveryRequest,
    ) -> Result<(), String> {
        let disk = &self.disks[claim];
        if disk.member != request.member || disk.cluster != request.abandoned_cluster {
            return Err("this is another member or cluster".into());
        }
        if self.groups.iter().all(|group| !group.leader.is_empty()) {
            return Err("nothing is lost".into());
        }
        self.last_id += 1;
        self.disks.get_mut(claim).expect("it was just read").cluster = format!("room-{}", self.last_id);
        self.reset_to_single_member(claim, name, host);
        Ok(())
    }

    /// Marks the member `id` as leaving. Panics if a shard would lose its quorum without the member.
    pub(crate) fn remove_member(&mut self, id: &str, running: &RunningNodes) {
        // A shard's only voter can leave if another member is caught up and can replace it.
        let has_successor = || {
            let mut others = self.members.iter().filter(|member| member.id != id && !member.leaving);
            others.any(|member| self.is_caught_up(&member.id, running))
        };
        for group in self.groups.iter().filter(|group| group.voters.iter().any(|voter| voter == id)) {
            let rest: Vec<_> = group.voters.iter().filter(|voter| *voter != id).collect();
            let alive = rest.iter().filter(|voter| self.is_alive(voter, running)).count();
            let is_safe = if rest.is_empty() { has_successor() } else { 2 * alive > rest.len() };
            assert!(is_safe, "without {id} {group:?} has no majority");
        }
        for member in self.members.iter_mut().filter(|member| member.id == id) {
            member.leaving = true;
        }
    }

    fn claim_of(&self, id: &str) -> Option<&str> {
        self.disks.iter().find(|(_, disk)| disk.member == id).map(|(claim, _)| claim.as_str())
    }

    /// Returns whether the process of the member `id` is running.
    pub(crate) fn is_alive(&self, id: &str, running: &RunningNodes) -> bool {
        let claim = self.claim_of(id);
        claim.is_some_and(|claim| running.values().any(|node| node.claim == claim))
    }

    fn is_caught_up(&self, id: &str, running: &RunningNodes) -> bool {
        self.is_alive(id, running) && self.claim_of(id).is_some_and(|claim| self.caught_up.contains(claim))
    }

    /// Advances the simulation by one step: elects leaders, catches up followers, and applies membership
    /// changes.
    pub(crate) fn step(&mut self, running: &RunningNodes) {
        self.steps += 1;
        self.elect(running);
        let led = |group: &RaftGroup| !group.leader.is_empty();
        if self.groups.first().is_some_and(led) {
            self.catch_up(running);
            self.adjust_voters(running);
            self.drop_removed_members();
            self.admit_nodes(running);
            self.refresh_views(running);
        }
        self.save_last_known_views(running);
    }

    fn elect(&mut self, running: &RunningNodes) {
        let mut groups = std::mem::take(&mut self.groups);
        for group in &mut groups {
            let live_voters: Vec<_> = group.voters.iter().filter(|id| self.is_alive(id, running)).collect();
            if 2 * live_voters.len() <= group.voters.len() {
                group.leader.clear();
            } else if !live_voters.contains(&&group.leader) {
                let stays =
                    |id: &&&String| self.members.iter().any(|member| member.id == ***id && !member.leaving);
                group.leader = (*live_voters.iter().find(stays).unwrap_or(&live_voters[0])).clone();
                group.term += 1;
            }
        }
        self.groups = groups;
    }

    fn catch_up(&mut self, running: &RunningNodes) {
        let of_members = self.members.iter().filter_map(|member| self.claim_of(&member.id));
        let alive = of_members.filter(|claim| running.values().any(|node| node.claim == *claim));
        let claims: Vec<_> = alive.map(str::to_owned).collect();
        self.caught_up.extend(claims);
    }

    /// Moves each shard that has a leader one step towards its desired set of voters.
    ///
    /// A step adds, replaces or removes one voter, or removes all surplus voters.
    fn adjust_voters(&mut self, running: &RunningNodes) {
        let mut groups = std::mem::take(&mut self.groups);
        let stays = |id: &String| self.members.iter().any(|member| member.id == *id && !member.leaving);
        for group in groups.iter_mut().filter(|group| !group.leader.is_empty()) {
            let candidate = self
                .members
                .iter()
                .map(|member| &member.id)
                .find(|id| stays(id) && !group.voters.contains(id) && self.is_caught_up(id, running));
            let leaving = group.voters.iter().position(|id| !stays(id));
            match (leaving, candidate) {
                (Some(at), Some(candidate)) => group.voters[at].clone_from(candidate),
                (Some(at), None) => {
                    let alive = |id: &&String| self.is_alive(id, running) && **id != group.voters[at];
                    if 2 * group.voters.iter().filter(alive).count() > group.voters.len() - 1 {
                        group.voters.remove(at);
                    }
                }
                (None, Some(candidate)) if group.voters.len() < self.desired_voter_count() => {
                    group.voters.push(candidate.clone());
                }
                // Remove unavailable voters first, and the leader last.
                (None, _) => {
                    let rank = |id: &String| (!self.is_caught_up(id, running), *id != group.leader);
                    group.voters.sort_by_key(rank);
                    group.voters.truncate(self.desired_voter_count());
                }
            }
            if !group.voters.contains(&group.leader) {
                let next = group.voters.iter().find(|id| self.is_alive(id, running));
                group.leader = next.cloned().unwrap_or_default();
                group.term += 1;
            }
        }
        self.groups = groups;
    }

    fn drop_removed_members(&mut self) {
        let keeps = |id: &String| self.groups.iter().any(|group| group.voters.contains(id));
        let stays: Vec<_> = self.members.iter().map(|member| !member.leaving || keeps(&member.id)).collect();
        let mut stays = stays.into_iter();
        self.members.retain(|_| stays.next().unwrap_or(true));
    }

    fn admit_nodes(&mut self, running: &RunningNodes) {
        let id = self.cluster_id();
        for (name, RunningNode { claim, host }) in running {
            let disk = &self.disks[claim];
            let taken = self.members.iter().any(|member| member.name == *name);
            if disk.cluster.is_empty() && !taken {
                self.members.push(new_member(&disk.member, name, host));
                self.disks.get_mut(claim).expect("it was just read").cluster = id.clone();
            }
        }
        self.members.sort_by(|one, other| one.id.cmp(&other.id));
    }

    fn cluster_id(&self) -> String {
        let of_members = self.members.iter().filter_map(|member| self.claim_of(&member.id));
        of_members
            .map(|claim| self.disks[claim].cluster.clone())
            .find(|id| !id.is_empty())
            .unwrap_or_default()
    }

    fn refresh_views(&mut self, running: &RunningNodes) {
        let alive: Vec<_> = self.members.iter().map(|member| self.is_alive(&member.id, running)).collect();
        for (member, alive) in self.members.iter_mut().zip(alive) {
            member.alive = alive;
        }
        let mut groups = std::mem::take(&mut self.groups);
        for group in &mut groups {
            let others = self.members.iter().map(|member| member.id.clone());
            group.learners = others.filter(|id| !group.voters.contains(id)).collect();
            let voters_and_learners = group.voters.iter().chain(&group.learners);
            group.caught_up =
                voters_and_learners.filter(|id| self.is_caught_up(id, running)).cloned().collect();
        }
        self.groups = groups;
    }

    /// Updates the view of each running node that receives the log. A node that was restarted keeps its outdated
    /// view until it has caught up.
    fn save_last_known_views(&mut self, running: &RunningNodes) {
        for RunningNode { claim, .. } in running.values() {
            let disk = &self.disks[claim];
            let is_new_member = !disk.cluster.is_empty() && disk.last_known.members.is_empty();
            let is_caught_up = self.caught_up.contains(claim);
            if self.is_from_other_cluster(disk) || !(is_new_member || is_caught_up) {
                continue;
            }
            let mut view = self.known_cluster(claim);
            if !is_caught_up {
                for group in view.groups.iter_mut().filter(|group| self.late_shards.contains(&group.shard)) {
                    group.voters.clear();
                    group.learners.clear();
                }
            }
            let disk = self.disks.get_mut(claim).expect("a node that runs has a disk");
            disk.last_known = view;
            disk.log_end = if is_caught_up { self.steps } else { 0 };
        }
    }

    /// Returns the Raft cluster status reported by the node that uses the PVC `claim`.
    pub(crate) fn reported_cluster(&self, claim: &str, running: &RunningNodes) -> Cluster {
        let view = self.view_of(claim);
        Cluster { loss: self.quorum_loss(&view, &self.disks[claim], running).map(Box::new), ..view }
    }

    /// Returns the loss of quorum that the node with `disk` concludes from its `view`, which may be incomplete or
    /// outdated.
    fn quorum_loss(&self, view: &Cluster, disk: &Disk, running: &RunningNodes) -> Option<QuorumLoss> {
        let peers = running.values().map(|node| &self.disks[&node.claim]);
        let is_known = |peer: &&Disk| view.members.iter().any(|member| member.id == peer.member);
        let reachable: Vec<_> = peers.filter(|peer| peer.cluster == disk.cluster).filter(is_known).collect();
        let is_reachable = |id: &&String| reachable.iter().any(|peer| peer.member == **id);
        let lost = view.groups.iter().filter(|group| {
            !group.voters.is_empty()
                && 2 * group.voters.iter().filter(is_reachable).count() <= group.voters.len()
        });
        let shards: Vec<_> =
            lost.map(|group| ShardLoss { shard: group.shard, last_ms: 1_800_000_000_000 }).collect();
        let ids = view.members.iter().map(|member| &member.id);
        let ahead = reachable.iter().filter(|peer| peer.log_end > disk.log_end);
        (!shards.is_empty()).then(|| QuorumLoss {
            shards,
            unreachable_members: ids.filter(|id| !is_reachable(id)).cloned().collect(),
            preferred_member: ahead
                .max_by_key(|peer| peer.log_end)
                .map(|peer| peer.member.clone())
                .unwrap_or_default(),
            ..QuorumLoss::default()
        })
    }

    /// Returns whether the disks of a majority of each shard's voters exist.
    pub(crate) fn has_majority_of_disks(&self) -> bool {
        self.groups.iter().all(|group| {
            2 * group.voters.iter().filter(|id| self.claim_of(id).is_some()).count() > group.voters.len()
        })
    }

    fn view_of(&self, claim: &str) -> Cluster {
        let disk = &self.disks[claim];
        if disk.cluster.is_empty() {
            return Cluster::default();
        }
        if self.is_removed(disk) {
            return Cluster { membership: Membership::Removed, ..disk.last_known.clone() };
        }
        if self.caught_up.contains(claim) {
            return self.known_cluster(claim);
        }
        let mut reported = disk.last_known.clone();
        reported.id.clone_from(&disk.cluster);
        reported.membership = Membership::Joining;
        for group in &mut reported.groups {
            group.leader.clear();
            group.caught_up.clear();
        }
        reported
    }

    fn known_cluster(&self, claim: &str) -> Cluster {
        let disk = &self.disks[claim];
        let own = self.members.iter().find(|member| member.id == disk.member);
        let membership = match own {
            None => Membership::Waiting,
            Some(member) if member.leaving => Membership::Leaving,
            Some(_) => Membership::Member,
        };
        let mut groups = self.groups.clone();
        for group in groups.iter_mut().filter(|group| group.leader != disk.member) {
            group.caught_up.clear();
        }
        let (id, members) = (disk.cluster.clone(), self.members.clone());
        Cluster {
            id,
            membership,
            members,
            groups,
            loss: None,
            history: disk.history.clone(),
            diverged: false,
            tolerate: Some(self.tolerance.node_failures),
        }
    }

    /// Returns whether every shard has a leader and the desired number of voters, all of which are caught up.
    pub(crate) fn is_fully_replicated(&self, running: &RunningNodes) -> bool {
        self.groups.iter().all(|group| group.voters.len() == self.desired_voter_count())
            && self.is_up_to_date(running)
    }

    /// Returns whether every shard has a leader and all of its current voters are caught up.
    pub(crate) fn is_up_to_date(&self, running: &RunningNodes) -> bool {
        self.groups.iter().all(|group| {
            !group.leader.is_empty() && group.voters.iter().all(|id| self.is_caught_up(id, running))
        })
    }

    /// Returns whether every shard has a leader.
    pub(crate) fn all_shards_have_leaders(&self) -> bool {
        !self.groups.is_empty() && self.groups.iter().all(|group| !group.leader.is_empty())
    }

    /// Returns whether every shard would keep a quorum of caught-up voters after losing the given PVCs.
    pub(crate) fn keeps_quorum_without(&self, claims: &[&str], running: &RunningNodes) -> bool {
        self.groups.iter().all(|group| {
            let left = group.voters.iter().filter(|id| {
                self.is_caught_up(id, running)
                    && self.claim_of(id).is_some_and(|claim| !claims.contains(&claim))
            });
            2 * left.count() > group.voters.len()
        })
    }
}

fn new_member(id: &str, name: &str, host: &str) -> Member {
    Member {
        id: id.into(),
        name: name.into(),
        address: format!("{name}.lounge-peers.default.svc:7000"),
        host: host.into(),
        zone: String::new(),
        leaving: false,
        alive: true,
    }
}
