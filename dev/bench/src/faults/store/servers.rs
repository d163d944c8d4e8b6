//! Fault scenarios for stateless rooms: store crashes, failovers, a full disk, faulty links and killed nodes.

use std::{thread, time::Instant};

use anyhow::Result;
use contract::status::NodeState;
use harness::{process::Signal, wait_until};

use super::{
    super::{
        STOPS,
        env::{self, Proof},
        small_disk::Filler,
    },
    Link, LinkedStore, SMALL_MIB,
};
use crate::{
    process::{self, is_stopped},
    store::{ReplicatedStore, process_ids, restart_ended},
};

type FaultEnv<'a> = env::FaultEnv<'a, LinkedStore>;

/// Marks all nodes as affected by the fault, and returns their indexes. A store failure stalls the clients of
/// every node.
fn affect_all<T>(env: &mut env::FaultEnv<'_, T>) -> Vec<usize> {
    let nodes = env.others(&[]);
    env.affected.extend(&nodes);
    nodes
}

pub(super) fn kill_store(env: &mut FaultEnv<'_>) -> Result<Proof> {
    let nodes = affect_all(env);
    let end = Instant::now() + env.duration;
    let mut killed = 0;
    while killed == 0 || Instant::now() < end {
        thread::sleep(env.random_time(0, 1_000));
        env.infrastructure.server.kill();
        killed += 1;
        thread::sleep(env.random_time(0, 3_000));
        env.infrastructure.server.run();
        // Wait only every second time, so that the store is also killed while the nodes are reconnecting.
        if killed % 2 == 0 {
            env.wait_progress_at(&nodes)?;
        }
    }
    env.wait_settled()?;
    Ok(Proof::Seen(format!("killed and restarted {killed} times")))
}

pub(super) fn freeze_store(env: &mut FaultEnv<'_>) -> Result<Proof> {
    affect_all(env);
    let mut were_stopped = true;
    for stop in STOPS {
        let processes = process_ids(&*env.infrastructure.server)?;
        processes.iter().try_for_each(|id| process::signal(*id, Signal::STOP))?;
        thread::sleep(stop);
        for id in &processes {
            were_stopped &= is_stopped(*id)?;
        }
        processes.iter().try_for_each(|id| process::signal(*id, Signal::CONT))?;
        env.wait_settled()?;
    }
    let stops = STOPS.map(|stop| format!("{} s", stop.as_secs_f64())).join(", ");
    Ok(match were_stopped {
        true => Proof::Seen(format!("stopped for {stops}")),
        false => Proof::NotSeen("a process was not frozen".to_owned()),
    })
}

/// Returns the sum of `count` over the store links of all nodes.
fn sum(env: &FaultEnv<'_>, count: fn(&Link) -> usize) -> usize {
    env.infrastructure.links.iter().map(count).sum()
}

pub(super) fn cut_links(env: &mut FaultEnv<'_>) -> Result<Proof> {
    let nodes = affect_all(env);
    let end = Instant::now() + env.duration;
    let mut times = 0;
    while times == 0 || Instant::now() < end {
        let first = env.random_node();
        env.infrastructure.links[first].cut();
        // Cut the other nodes' links after a random delay.
        thread::sleep(env.random_time(0, 500));
        env.infrastructure.links.iter().for_each(Link::cut);
        thread::sleep(env.random_time(0, 1_000));
        env.infrastructure.links.iter().for_each(Link::repair);
        env.wait_progress_at(&nodes)?;
        times += 1;
    }
    Ok(match sum(env, Link::resets) {
        0 => Proof::NotSeen("no connection was reset".to_owned()),
        resets => Proof::Seen(format!("{resets} connections were reset, {times} times")),
    })
}

pub(super) fn half_open_links(env: &mut FaultEnv<'_>) -> Result<Proof> {
    let nodes = affect_all(env);
    let end = Instant::now() + env.duration;
    let mut victim = env.random_node();
    let mut times = 0;
    while times < nodes.len() || Instant::now() < end {
        env.infrastructure.links[victim].forget_connections();
        // New connections work, so the node must recover by replacing its half-open connections.
        env.wait_progress_at(&nodes)?;
        victim = (victim + 1) % nodes.len();
        times += 1;
    }
    Ok(match sum(env, Link::half_open) {
        0 => Proof::NotSeen("no connection was half-open".to_owned()),
        connections => {
            Proof::Seen(format!("{connections} connections were half-open, on one node at a time"))
        }
    })
}

pub(super) fn slow_links(env: &mut FaultEnv<'_>) -> Result<Proof> {
    let nodes = affect_all(env);
    env.infrastructure.links.iter().for_each(Link::slow_down);
    thread::sleep(env.duration);
    env.wait_progress_at(&nodes)?;
    env.infrastructure.links.iter().for_each(Link::repair);
    Ok(match sum(env, Link::delayed) {
        0 => Proof::NotSeen("nothing was delayed".to_owned()),
        segments => Proof::Seen(format!("{segments} segments were delayed")),
    })
}

pub(super) fn fill_disk(env: &mut FaultEnv<'_>) -> Result<Proof> {
    let nodes = affect_all(env);
    let floods = env.flood(&nodes);
    let filler = Filler::fill(env.infrastructure.server.directory())?;
    let read_only_reason = |node: &usize| {
        env.room
            .status(*node)
            .filter(|status| status.state == NodeState::ReadOnly)
            .map(|status| status.reason)
    };
    let filled = wait_until("all nodes reject writes because the store is full", || {
        nodes.iter().map(read_only_reason).collect::<Option<Vec<_>>>()
    });
    floods.iter().for_each(tokio::task::JoinHandle::abort);
    let reasons = filled?;
    thread::sleep(env.duration);
    drop(filler);
    let ended = if restart_ended(&mut *env.infrastructure.server) { "; the server had exited" } else { "" };
    Ok(Proof::Seen(format!("{SMALL_MIB} MiB were full, all nodes rejected writes: {}{ended}", reasons[0])))
}

pub(super) fn fail_over(env: &mut env::FaultEnv<'_, Box<dyn ReplicatedStore>>) -> Result<Proof> {
    let nodes = affect_all(env);
    let end = Instant::now() + env.duration;
    let mut times = 0;
    while times == 0 || Instant::now() < end {
        env.infrastructure.fail_over()?;
        env.wait_progress_at(&nodes)?;
        env.infrastructure.restore_redundancy()?;
        let url = env.infrastructure.url();
        nodes.iter().try_for_each(|node| env.room.write_url(*node, &url))?;
        env.wait_progress_at(&nodes)?;
        times += 1;
    }
    Ok(Proof::Seen(format!("the primary was killed and replaced, {times} times")))
}

pub(super) fn kill_nodes(env: &mut FaultEnv<'_>) -> Result<Proof> {
    let end = Instant::now() + env.duration;
    let mut killed = 0;
    while killed == 0 || Instant::now() < end {
        let victim = env.random_node();
        env.affected.insert(victim);
        env.room.kill(victim);
        thread::sleep(env.random_time(0, 3_000));
        env.wait_progress_at(&env.others(&[victim]))?;
        env.room.start_node(victim)?;
        env.wait_settled()?;
        killed += 1;
    }
    Ok(Proof::Seen(format!("{killed} nodes killed, the other nodes kept serving")))
}
