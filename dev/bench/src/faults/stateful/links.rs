//! Network faults between nodes. Clients can always reach every node.

use std::{
    thread,
    time::{Duration, Instant},
};

use anyhow::Result;

use super::{FaultEnv, Proof};

/// How long a flapping link stays in each state, down or up.
const FLAPS_EVERY: Duration = Duration::from_millis(200);

/// Returns a `(source, destination)` pair for every link from a node in `from` to a node in `to`.
fn one_way(from: &[usize], to: &[usize]) -> Vec<(usize, usize)> {
    from.iter().flat_map(|from| to.iter().map(move |to| (*from, *to))).collect()
}

fn both_ways(some: &[usize], others: &[usize]) -> Vec<(usize, usize)> {
    [one_way(some, others), one_way(others, some)].concat()
}

/// Drops all packets on `blocked_links` for the duration of the fault. Checks that writes still succeed on
/// `healthy_nodes`, which can reach a quorum.
fn cut(env: &mut FaultEnv<'_>, blocked_links: &[(usize, usize)], healthy_nodes: &[usize]) -> Result<Proof> {
    env.affected.extend(env.others(healthy_nodes));
    env.infrastructure.drop_packets(blocked_links, 100)?;
    thread::sleep(env.duration);
    env.wait_progress_at(healthy_nodes)?;
    heal(env)
}

fn heal(env: &FaultEnv<'_>) -> Result<Proof> {
    Ok(match env.infrastructure.heal()? {
        0 => Proof::NotSeen("no packet was lost".to_owned()),
        packets => Proof::Seen(format!("{packets} packets lost")),
    })
}

/// Partitions the largest possible minority from the other nodes. The minority includes the node that leads
/// the most shards.
pub(super) fn cut_off_minority(env: &mut FaultEnv<'_>) -> Result<Proof> {
    let leader = env.leader()?;
    let nodes = env.room.nodes();
    let minority: Vec<_> = (0..(nodes - 1) / 2).map(|n| (leader + n) % nodes).collect();
    let majority = env.others(&minority);
    cut(env, &both_ways(&minority, &majority), &majority)
}

pub(super) fn cut_off_follower(env: &mut FaultEnv<'_>) -> Result<Proof> {
    let follower = env.random_node();
    env.room.transfer_leadership(follower)?;
    let others = env.others(&[follower]);
    cut(env, &both_ways(&[follower], &others), &others)
}

pub(super) fn leader_cannot_receive(env: &mut FaultEnv<'_>) -> Result<Proof> {
    let leader = env.leader()?;
    let others = env.others(&[leader]);
    cut(env, &one_way(&others, &[leader]), &others)
}

pub(super) fn leader_cannot_send(env: &mut FaultEnv<'_>) -> Result<Proof> {
    let leader = env.leader()?;
    let others = env.others(&[leader]);
    cut(env, &one_way(&[leader], &others), &others)
}

/// Partitions the room into two halves, except for one node that can still reach both.
pub(super) fn bridge(env: &mut FaultEnv<'_>) -> Result<Proof> {
    let middle = env.random_node();
    let others = env.others(&[middle]);
    let (some, rest) = others.split_at(others.len() / 2);
    cut(env, &both_ways(some, rest), &[middle])
}

/// Partitions a minority that includes the leader, but keeps one link between the leader and a node of the
/// majority.
pub(super) fn leader_reaches_one(env: &mut FaultEnv<'_>) -> Result<Proof> {
    let leader = env.leader()?;
    let others = env.others(&[leader]);
    let (isolated, majority) = others.split_at((env.room.nodes() - 1) / 2 - 1);
    let rest = env.others(isolated);
    let lost = [both_ways(isolated, &rest), both_ways(&[leader], &majority[1..])].concat();
    // With three nodes, the leader and its remaining peer form a quorum, so only that peer is sure to make
    // progress.
    let healthy_nodes = if isolated.is_empty() { &majority[..1] } else { majority };
    cut(env, &lost, healthy_nodes)
}

pub(super) fn flapping(env: &mut FaultEnv<'_>) -> Result<Proof> {
    let leader = env.leader()?;
    env.affected.insert(leader);
    let others = env.others(&[leader]);
    let lost = both_ways(&[leader], &others);
    let end = Instant::now() + env.duration;
    let (mut packets, mut times) = (0, 0);
    while Instant::now() < end {
        env.infrastructure.drop_packets(&lost, 100)?;
        thread::sleep(FLAPS_EVERY);
        packets += env.infrastructure.heal()?;
        thread::sleep(FLAPS_EVERY);
        times += 1;
    }
    env.wait_progress_at(&others)?;
    Ok(match packets {
        0 => Proof::NotSeen("no packet was lost".to_owned()),
        _ => Proof::Seen(format!("{times} times, {packets} packets lost")),
    })
}

pub(super) fn lose_a_few(env: &mut FaultEnv<'_>) -> Result<Proof> {
    lossy(env, 5)
}

pub(super) fn lose_many(env: &mut FaultEnv<'_>) -> Result<Proof> {
    lossy(env, 20)
}

fn lossy(env: &mut FaultEnv<'_>, percent: u8) -> Result<Proof> {
    let nodes = env.others(&[]);
    let mut all = one_way(&nodes, &nodes);
    all.retain(|(from, to)| from != to);
    env.infrastructure.drop_packets(&all, percent)?;
    thread::sleep(env.duration);
    env.wait_progress_at(&nodes)?;
    heal(env)
}
