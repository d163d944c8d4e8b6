//! Simulates a run, using the demand and the autoscaler of a real run with a numerical model of the room.

use std::time::Duration;

use autoscaler::Observation;

use crate::{
    RandomStream,
    demand::{Demand, DemandSample},
    recorder::{Recorder, Recording},
    room::Room,
    sample::Totals,
    saturating_u32,
    start_time::StartTime,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The given percentage of clients lose their connection and reconnect.
    ReconnectPercent(u32),
    /// The given number of nodes crash, and replacement nodes are started.
    KillNodes(u32),
}

/// All inputs of a simulated run except the autoscaler.
#[derive(Clone, Copy, Debug)]
pub struct Scenario<'a> {
    pub demand: &'a Demand,
    /// Faults to inject, each with its time since the start of the run. Must be sorted by time.
    pub faults: &'a [(Duration, Fault)],
    pub seed: u64,
    /// Number of nodes that are serving at the start of the run.
    pub nodes: u32,
    /// Maximum number of clients per chat node.
    pub capacity: u32,
    pub start_time: StartTime,
    /// Maximum number of clients per second that a node disconnects for rebalancing. Zero disables
    /// rebalancing.
    pub rebalance_rate: u32,
    /// Number of messages that each client receives per second.
    pub messages_per_second: u32,
    /// Whether the room scales down like a StatefulSet, which stops the newest node first. Otherwise, the
    /// least loaded node stops first.
    pub is_stateful: bool,
}

/// An autoscaler callback. It receives an observation and the simulated time, and returns the desired replica
/// count.
pub type DecideFn<'a, E> = dyn FnMut(&Observation, Duration) -> Result<u32, E> + 'a;

/// Simulates `scenario` with the autoscaler `decide`, and returns the recording. Stops at the first error
/// from `decide` and returns that error.
pub fn simulate<E>(
    scenario: &Scenario<'_>,
    recorder: Recorder,
    decide: &mut DecideFn<'_, E>,
) -> Result<Recording, E> {
    let mut error = None;
    // `run` is not generic, so it is compiled in this crate and stays optimized in debug builds of other
    // crates.
    let recording =
        run(scenario, recorder, &mut |seen, now| decide(seen, now).map_err(|why| error = Some(why)).ok());
    error.map_or(Ok(recording), Err)
}

fn run(
    scenario: &Scenario<'_>,
    mut recorder: Recorder,
    decide: &mut dyn FnMut(&Observation, Duration) -> Option<u32>,
) -> Recording {
    let mut room =
        Room::new(scenario.capacity, scenario.nodes, RandomStream::Departures.generator(scenario.seed));
    let mut times = scenario.start_time.samples(scenario.seed);
    let mut start_node = |room: &mut Room| {
        let seconds = times.next().map_or(1, |time| time.as_secs_f64().round() as u64);
        room.start_node(seconds.max(1));
    };
    let mut faults = scenario.faults.iter().peekable();
    let mut observation = Observation { replicas: 0, nodes: Vec::new(), is_healthy: true };
    room.add_clients(scenario.demand.initial_clients);
    room.connect();
    for DemandSample { clients, departures } in &scenario.demand.seconds {
        room.remove_clients(*departures);
        room.add_clients(clients - room.clients());
        while let Some((_, fault)) = faults.next_if(|(at, _)| at.as_secs() <= room.now) {
            match fault {
                Fault::ReconnectPercent(percent) => room.drop_connections(*percent),
                Fault::KillNodes(nodes) => {
                    let killed = (0..*nodes).take_while(|_| room.kill_node()).count();
                    (0..killed).for_each(|_| start_node(&mut room));
                }
            }
        }
        room.advance_one_second();
        let totals = Totals {
            seconds: room.now as f64,
            clients: *clients,
            connected: room.connected,
            serving: saturating_u32(room.nodes.iter().filter(|node| node.serves).count()),
            running: room.replicas(),
            ..Totals::default()
        };
        recorder.record(totals, &room.nodes, room.replicas());
        room.observe(scenario.messages_per_second, &mut observation);
        let Some(replicas) = decide(&observation, Duration::from_secs(room.now)) else { break };
        (room.replicas()..replicas).for_each(|_| start_node(&mut room));
        (replicas..room.replicas()).for_each(|_| room.stop_node(scenario.is_stateful));
        if scenario.rebalance_rate > 0 {
            room.rebalance(&observation, scenario.rebalance_rate);
        }
    }
    recorder.finish(room.reconnects)
}

#[cfg(test)]
mod tests;
