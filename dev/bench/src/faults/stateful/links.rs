//! Faults of the network between the nodes. Clients reach all nodes all the time.

use std::{
    thread,
    time::{Duration, Instant},
};

use anyhow::Result;

use super::{FaultEnv, Proof};

/// Time for which a flapping link is down, and then up.
const FLAPS_EVERY: Duration = Duration::from_millis(200);

/// Every direction from a node of `from` to a node of `to`.
fn one_way(from: &[usize], to: &[usize]) -> Vec<(usize, usize)> {
    from.iter().flat_map(|from| to.iter().map(move |to| (*from, *to))).collect()
}

fn both_ways(some: &[usize], others: &[usize]) -> Vec<(usize, usize)> {
    [one_way(some, others), one_way(others, some)].concat()
}

/// Blocks these directions as long as the fault lasts. The nodes of `whole` reach a majority, so
/// their writers must continue.
fn cut(env: &mut FaultEnv<'_>, lost: &[(usize, usize)], whole: &[usize]) -> Result<Proof> {
    env.affected.extend(env.others(whole));
    env.infrastructure.drop_packets(lost, 100)?;
    thread::sleep(env.duration);
    env.wait_progress_at(whole)?;
    heal(env)
}

fn heal(env: &FaultEnv<'_>) -> Result<Proof> {
    Ok(match env.infrastructure.heal()? {
        0 => Proof::NotSeen("no packet was lost".to_owned()),
        packets => Proof::Seen(format!("{packets} packets lost")),
    })
}

/// Cuts off as many nodes as the room tolerates, the one that leads the most shards among them.
pub(super) fn cut_off_minority(env: &mut FaultEnv<'_>) -> Result<Proof> {
    let leader = env.leader()?;
    let nodes = env.room.nodes();
    let minority: Vec<_> = (0..(nodes - 1) / 2).map(|n| (leader + n) % nodes).collect();
    let majority = env.others(&minority);
    cut(env, &both_ways(&minority, &majority), &majority)
}

pub(super) fn cut_off_follower(env: &mut FaultEnv<'_>) -> Result<Proof> {
    let one = env.random_node();
    env.room.transfer_leadership(one)?;
    let others = env.others(&[one]);
    cut(env, &both_ways(&[one], &others), &others)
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

/// Cuts the links between two halves. One node still reaches both.
pub(super) fn bridge(env: &mut FaultEnv<'_>) -> Result<Proof> {
    let middle = env.random_node();
    let others = env.others(&[middle]);
    let (some, rest) = others.split_at(others.len() / 2);
    cut(env, &both_ways(some, rest), &[middle])
}

/// Cuts off as many nodes as the room tolerates, but the leader still reaches one of the majority.
pub(super) fn leader_reaches_one(env: &mut FaultEnv<'_>) -> Result<Proof> {
    let leader = env.leader()?;
    let others = env.others(&[leader]);
    let (gone, majority) = others.split_at((env.room.nodes() - 1) / 2 - 1);
    let rest = env.others(gone);
    let lost = [both_ways(gone, &rest), both_ways(&[leader], &majority[1..])].concat();
    // Of three nodes, the leader and that one are a majority, which the third does not reach.
    let whole = if gone.is_empty() { &majority[..1] } else { majority };
    cut(env, &lost, whole)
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
