//! Voter rebalancing: the leader of each group makes sure that the right members vote in it.
//!
//! The directory's membership is the only record of who is a member, and `placement` derives the
//! voters of each group from it. The group's leader approaches that target one step at a time: it
//! adds new members as learners, promotes learners that have caught up, demotes voters that should
//! have no vote, and removes members that left.
//!
//! With split history the voters come from its even placement instead, and a learner copies the history first.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use chat_entry::ids::ShardId;
use futures::future;
use openraft::ChangeMembers;
use tokio::time;

use crate::{
    group::Group,
    node::{Announced, Node},
    placement,
    types::PeerNode,
};

/// Interval at which each group is checked.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// Interval at which the directory's leader evaluates the failure detector.
const FAILURE_DETECTION_INTERVAL: Duration = Duration::from_secs(1);

/// Debounce: the voters are changed only after the target has been stable for this long. By then a
/// member that has just died has been noticed.
const VOTER_CHANGE_DEBOUNCE: Duration = Duration::from_millis(1_200);

/// A step that is not committed within this time is retried.
const STEP_TIMEOUT: Duration = Duration::from_secs(10);

/// Minimum time for which a leader keeps the group before it transfers it to the preferred leader.
const MIN_LEADERSHIP: Duration = Duration::from_secs(5);

/// One change to a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Completes a change of voters that another leader began.
    LeaveJointConfig(BTreeSet<u64>),
    AddLearner(u64, PeerNode),
    UpdateNodes(BTreeMap<u64, PeerNode>),
    ChangeVoters(BTreeSet<u64>),
    RemoveLearner(u64),
    TransferLeadership(u64),
    /// Transfers the leadership to any voter that accepts it.
    TransferToAnyVoter,
}

/// The leader's view of a group.
#[derive(Clone, Debug, Default)]
pub struct GroupView {
    pub me: u64,
    pub group: u16,
    /// The number of node failures to tolerate. None until this node has read it from the log.
    pub tolerate: Option<u16>,
    /// The voter sets of the group: two while a change of voters is in progress, else one.
    pub joint_config: Vec<BTreeSet<u64>>,
    pub nodes: BTreeMap<u64, PeerNode>,
    /// The members that should be in the group: those of the room, and for the directory also the
    /// nodes that wait to join.
    pub members: BTreeMap<u64, PeerNode>,
    /// The members in the memberships of other groups. Only known for the directory.
    pub in_other_groups: BTreeSet<u64>,
    /// The members that lag only a little.
    pub caught_up: BTreeSet<u64>,
    /// The members that sent a heartbeat recently.
    pub alive: BTreeSet<u64>,
    /// The members that serve clients, or may do so.
    pub serving: BTreeSet<u64>,
    /// This node has led the group for a while.
    pub has_led_long: bool,
    /// This node's disk is full or stalled.
    pub disk_unhealthy: bool,
    /// The voters that the shard should have, if its history is split.
    pub placed: Option<BTreeSet<u64>>,
}

impl GroupView {
    fn is_reachable(&self, id: &u64) -> bool {
        *id == self.me || (self.caught_up.contains(id) && self.alive.contains(id))
    }

    /// The members that should vote instead of the present voters; `None` if those should stay.
    fn target_voters(&self, voters: &BTreeSet<u64>) -> Option<BTreeSet<u64>> {
        let stays = |id: &u64| self.members.get(id).is_some_and(|node| !node.leaving);
        if let Some(placed) = self.placed.as_ref().filter(|_| self.tolerate.is_some()) {
            // A dead member that is being removed does not wait for a copy: its node may return with an empty disk,
            // and can join only afterwards. Without one voter, as many disks as before have each entry.
            let left: BTreeSet<_> =
                voters.iter().copied().filter(|id| stays(id) || self.alive.contains(id)).collect();
            let target =
                if left.len() + 1 == voters.len() && left.len().is_multiple_of(2) { &left } else { placed };
            return (!target.is_empty() && target != voters).then(|| target.clone());
        }
        let tolerate = match self.tolerate {
            Some(tolerate) => tolerate,
            // Meanwhile only the votes of leaving members move, and the number of voters stays.
            None if voters.iter().all(stays) => return None,
            None => u16::try_from(voters.len() / 2).unwrap_or(u16::MAX),
        };
        let full = placement::full_voter_count(tolerate);
        // If the room tolerates fewer failures than before, silent voters lose their votes first.
        // Otherwise they keep them: most are back soon.
        let shrinks = voters.len() > full && self.members.keys().filter(|id| stays(id)).count() >= full;
        let may_vote: BTreeMap<_, _> = self
            .members
            .iter()
            .filter(|(id, _)| self.is_reachable(id) || (voters.contains(id) && !shrinks))
            .map(|(id, node)| (*id, node.clone()))
            .collect();
        let target: BTreeSet<_> = placement::voters(self.group, tolerate, &may_vote).into_iter().collect();
        let is_short = shrinks && target.len() < full;
        (!target.is_empty() && target != *voters && !is_short).then_some(target)
    }
}

/// The next step for a group; `None` if its membership is as it should be. A pure function.
pub fn next_step(view: &GroupView) -> Option<Step> {
    let is_reachable = |id: &u64| view.is_reachable(id);
    if view.disk_unhealthy && view.joint_config.iter().flatten().any(|id| *id != view.me && is_reachable(id))
    {
        return Some(Step::TransferToAnyVoter);
    }
    let [voters] = &view.joint_config[..] else {
        return view.joint_config.last().cloned().map(Step::LeaveJointConfig);
    };
    // A leaving member stays in the group until its clients have moved away: it still has to
    // deliver entries to them, and to learn that it has no vote any more. If it was removed while
    // it was silent, it is added again.
    let should_be_member = |id: &u64, node: &PeerNode| !node.leaving || view.serving.contains(id);
    if let Some((id, node)) =
        view.members.iter().find(|(id, node)| !view.nodes.contains_key(id) && should_be_member(id, node))
    {
        return Some(Step::AddLearner(*id, node.clone()));
    }
    let differs = |(id, node): &(&u64, &PeerNode)| view.nodes.get(id).is_some_and(|present| present != *node);
    let changed_nodes: BTreeMap<_, _> =
        view.members.iter().filter(differs).map(|(id, node)| (*id, node.clone())).collect();
    if !changed_nodes.is_empty() {
        return Some(Step::UpdateNodes(changed_nodes));
    }
    if let Some(target_voters) = view.target_voters(voters) {
        // Voters without a reachable quorum are not chosen: the change itself would block,
        // and the group with it.
        let ready = target_voters.iter().all(|id| voters.contains(id) || view.caught_up.contains(id))
            && target_voters.iter().filter(|id| is_reachable(id)).count() * 2 > target_voters.len();
        if !target_voters.contains(&view.me) {
            // The leader loses its vote last: a voter of both sets leads the change.
            if let Some(to) = target_voters.intersection(voters).find(|id| ready && is_reachable(id)) {
                return Some(Step::TransferLeadership(*to));
            }
            // None of the old voters remains: add the new ones next to this leader first.
            let mut with_leader = target_voters.clone();
            with_leader.insert(view.me);
            return (ready && with_leader != *voters).then_some(Step::ChangeVoters(with_leader));
        }
        if ready {
            return Some(Step::ChangeVoters(target_voters));
        }
    }
    let should_be_removed = |id: &&u64| match view.members.get(id) {
        None => true,
        // The directory removes a member last: as long as it is in there, all groups know that it
        // is leaving.
        Some(node) => !should_be_member(id, node) && (view.group != 0 || !view.in_other_groups.contains(id)),
    };
    if let Some(id) = view.nodes.keys().filter(|id| !voters.contains(id)).find(should_be_removed) {
        return Some(Step::RemoveLearner(*id));
    }
    let leader = placement::preferred_leader(view.group, voters)?;
    (leader != view.me && view.has_led_long && is_reachable(&leader))
        .then_some(Step::TransferLeadership(leader))
}

/// Rebalances the groups that this node leads until it shuts down. No group waits for another.
pub async fn rebalance_voters(node: Arc<Node>) {
    let groups = node.shards().zip(&node.groups).map(|(shard, group)| rebalance_group(&node, shard, group));
    tokio::join!(run_failure_detector(&node), future::join_all(groups));
}

/// Evaluates the failure detector while this node leads the directory.
async fn run_failure_detector(node: &Node) {
    while !node.is_shutting_down() {
        node.timer.every(FAILURE_DETECTION_INTERVAL).await;
        if node.directory().leads(node.me.0) {
            node.failure_detector().evaluate(node.now());
        } else {
            // The announcements were meant for the leader. Nodes announce themselves to the new
            // leader as well, which knows what became of them.
            node.announced().clear();
        }
    }
}

async fn rebalance_group(node: &Node, shard: ShardId, group: &Group) {
    let mut led_since = None;
    let mut pending_change: Option<(Step, Duration)> = None;
    while !node.is_shutting_down() {
        node.timer.every(CHECK_INTERVAL).await;
        if !group.leads(node.me.0) || node.unsafe_recovery.is_requested() {
            (led_since, pending_change) = (None, None);
            node.stop_directing_history(shard);
            continue;
        }
        let since = *led_since.get_or_insert(node.now());
        let has_led_long = node.now().saturating_sub(since) >= MIN_LEADERSHIP;
        let view = view(node, shard, group, has_led_long);
        if let Some(voters) = view.joint_config.last().filter(|_| !shard.is_directory()) {
            node.direct_history(shard, group, view.target_voters(voters).unwrap_or_else(|| voters.clone()));
        }
        let Some(step) = next_step(&view) else {
            pending_change = None;
            continue;
        };
        if let Step::ChangeVoters(voters) = &step {
            let (_, since) = match pending_change.take() {
                Some(before) if before.0 == step => pending_change.insert(before),
                _ => pending_change.insert((step.clone(), node.now())),
            };
            if node.now().saturating_sub(*since) < VOTER_CHANGE_DEBOUNCE || !node.have_history(shard, voters)
            {
                continue;
            }
        }
        pending_change = None;
        tracing::debug!(%shard, ?step, "changing the group");
        match time::timeout(STEP_TIMEOUT, execute_step(node, shard, group, step.clone())).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => {
                tracing::debug!(%shard, ?step, error, "a step failed and will be retried");
            }
            Err(_) => {
                tracing::warn!(
                    %shard,
                    ?step,
                    "a step timed out and will be retried: a majority of the voters does not answer"
                );
            }
        }
    }
}

async fn execute_step(node: &Node, shard: ShardId, group: &Group, step: Step) -> Result<(), String> {
    let raft = &group.raft;
    let change = match step {
        Step::AddLearner(id, node) => {
            return raft.add_learner(id, node, false).await.map(drop).map_err(|error| error.to_string());
        }
        Step::TransferLeadership(to) => {
            return node.transfer_leadership_to(shard, group, to).await;
        }
        Step::TransferToAnyVoter => return node.transfer_to_any_voter(shard, group).await,
        Step::LeaveJointConfig(voters) | Step::ChangeVoters(voters) => {
            ChangeMembers::ReplaceAllVoters(voters)
        }
        Step::UpdateNodes(nodes) => ChangeMembers::SetNodes(nodes),
        Step::RemoveLearner(id) => ChangeMembers::RemoveNodes(BTreeSet::from([id])),
    };
    // A voter that loses its vote remains a learner until it is removed.
    raft.change_membership(change, true).await.map(drop).map_err(|error| error.to_string())
}

fn view(node: &Node, shard: ShardId, group: &Group, has_led_long: bool) -> GroupView {
    let nodes = group.members();
    let members = if shard.is_directory() {
        let mut announced = node.announced();
        // The leader announces itself to nobody, and may have moved as well.
        let own = Announced { node: node.settings.node.clone(), was_member: true };
        announced.insert(node.me.0, own);
        directory_members(&nodes, &mut announced)
    } else {
        node.members()
    };
    let other_groups = if shard.is_directory() { &node.groups[1..] } else { &[] };
    let in_other_groups = other_groups.iter().flat_map(|other| other.members().into_keys()).collect();
    let live_members = node.failure_detector().live_members().clone();
    let mut alive = live_members.members;
    alive.insert(node.me.0);
    let joint_config = group.joint_config();
    GroupView {
        me: node.me.0,
        group: shard.0,
        tolerate: node.tolerated_failures(),
        placed: joint_config.last().and_then(|voters| node.placed_voters(shard, voters)),
        joint_config,
        nodes,
        members,
        in_other_groups,
        caught_up: group.caught_up(node.me.0),
        alive,
        serving: live_members.incarnations.into_keys().collect(),
        has_led_long,
        disk_unhealthy: !node.is_disk_healthy(),
    }
}

/// The members with their latest announced descriptions, and the nodes that wait to join.
fn directory_members(
    nodes: &BTreeMap<u64, PeerNode>,
    announced: &mut BTreeMap<u64, Announced>,
) -> BTreeMap<u64, PeerNode> {
    let mut members = nodes.clone();
    for (id, Announced { node, was_member }) in announced {
        let present = nodes.get(id);
        *was_member |= present.is_some();
        if present.is_some() || !*was_member {
            let leaving = present.is_some_and(|present| present.leaving);
            members.insert(*id, PeerNode { leaving, ..node.clone() });
        }
    }
    members
}

#[cfg(test)]
mod tests;
