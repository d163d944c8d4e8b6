//! Simulates a run: the clients and the autoscaler of a real one, in a room that consists of numbers.

use std::time::Duration;

use autoscaler::Observation;

use crate::{
    Chance, count,
    demand::{Crowd, Demand},
    recorder::{Recorder, Recording},
    room::Room,
    sample::Totals,
    start_time::StartTime,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// So many of 100 clients lose their connection.
    ReconnectPercent(u32),
    /// So many nodes end without a warning, and others replace them.
    KillNodes(u32),
}

/// All that a run depends on, but for its autoscaler.
#[derive(Clone, Copy, Debug)]
pub struct Scenario<'a> {
    pub demand: &'a Demand,
    /// In the order of their times.
    pub faults: &'a [(Duration, Fault)],
    pub seed: u64,
    /// Nodes that serve at the beginning.
    pub nodes: u32,
    /// Clients that a node accepts.
    pub capacity: u32,
    pub start_time: StartTime,
    /// Clients that a node may send to others per second.
    pub rebalance_rate: u32,
    /// Messages that each client gets.
    pub messages_per_second: u32,
    /// A StatefulSet ends its newest node first, and a Deployment the emptiest.
    pub is_stateful: bool,
}

/// Gives the number of nodes for what is seen at a time.
pub type Decide<'a, E> = dyn FnMut(&Observation, Duration) -> Result<u32, E> + 'a;

/// Ends with the first error of `decide`.
pub fn simulate<E>(
    scenario: &Scenario<'_>,
    recorder: Recorder,
    decide: &mut Decide<'_, E>,
) -> Result<Recording, E> {
    let mut error = None;
    // The loop is no generic code, so that it is optimised in debug builds of other crates too.
    let recording =
        run(scenario, recorder, &mut |seen, now| decide(seen, now).map_err(|why| error = Some(why)).ok());
    error.map_or(Ok(recording), Err)
}

fn run(
    scenario: &Scenario<'_>,
    mut recorder: Recorder,
    decide: &mut dyn FnMut(&Observation, Duration) -> Option<u32>,
) -> Recording {
    let mut room = Room::new(scenario.capacity, scenario.nodes, Chance::WhoLeaves.generator(scenario.seed));
    let mut times = scenario.start_time.times(scenario.seed);
    let mut start_node = |room: &mut Room| {
        let seconds = times.next().map_or(1, |time| time.as_secs_f64().round() as u64);
        room.start_node(seconds.max(1));
    };
    let mut faults = scenario.faults.iter().peekable();
    let mut observation = Observation { replicas: 0, nodes: Vec::new(), is_well: true };
    room.arrive(scenario.demand.first);
    room.connect();
    for Crowd { clients, left } in &scenario.demand.seconds {
        room.leave(*left);
        room.arrive(clients - room.clients());
        while let Some((_, fault)) = faults.next_if(|(at, _)| at.as_secs() <= room.now) {
            match fault {
                Fault::ReconnectPercent(percent) => room.reconnect(*percent),
                Fault::KillNodes(nodes) => {
                    let killed = (0..*nodes).take_while(|_| room.kill_node()).count();
                    (0..killed).for_each(|_| start_node(&mut room));
                }
            }
        }
        room.pass_second();
        let totals = Totals {
            seconds: room.now as f64,
            clients: *clients,
            connected: room.connected,
            serving: count(room.nodes.iter().filter(|node| node.serves).count()),
            running: room.replicas(),
            ..Totals::default()
        };
        recorder.take(totals, &room.nodes, room.replicas());
        room.observe(scenario.messages_per_second, &mut observation);
        let Some(replicas) = decide(&observation, Duration::from_secs(room.now)) else { break };
        (room.replicas()..replicas).for_each(|_| start_node(&mut room));
        (replicas..room.replicas()).for_each(|_| room.end_node(scenario.is_stateful));
        if scenario.rebalance_rate > 0 {
            room.even_out(&observation, scenario.rebalance_rate);
        }
    }
    recorder.finish(room.reconnects)
}

#[cfg(test)]
mod tests;
