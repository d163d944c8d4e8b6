//! Simulates an experiment: the same load and the same autoscalers, with numbers instead of clients. The
//! time that nodes need to start comes from a measured experiment.

use std::{collections::BTreeMap, time::Duration};

use anyhow::Result;
use autoscaler::{Load, MOVE_INTERVAL};

use super::{
    ASSUMED_START,
    file::{Arm, Experiment, Fault},
    population::Checked,
    results::{Results, Run, Sample},
    scaling::{Scaling, SeenNode},
};

const STEP: Duration = Duration::from_secs(1);
/// Rooms with more nodes are not shown node by node.
const MAX_SHOWN_NODES: usize = 20;

struct SimulatedNode {
    name: String,
    serves_at: Duration,
    clients: u32,
}

struct SimulatedRoom {
    max_connections: u32,
    start: Duration,
    nodes: Vec<SimulatedNode>,
    started: u32,
    /// Clients without a connection.
    waiting: u32,
    /// How often clients had to connect again.
    reconnects: usize,
    now: Duration,
}

impl SimulatedRoom {
    fn serving(&mut self) -> impl Iterator<Item = &mut SimulatedNode> {
        let now = self.now;
        self.nodes.iter_mut().filter(move |node| node.serves_at <= now)
    }

    fn clients(&self) -> u32 {
        self.waiting + self.nodes.iter().map(|node| node.clients).sum::<u32>()
    }

    /// Lets clients come, or leave from all nodes alike.
    fn resize(&mut self, clients: u32) {
        let present = self.clients();
        self.waiting += clients.saturating_sub(present);
        let mut leaving = present.saturating_sub(clients);
        let gone = self.waiting.min(leaving);
        self.waiting -= gone;
        leaving -= gone;
        let connected = u64::from(present - gone);
        let mut left = leaving;
        for node in &mut self.nodes {
            // Rounded up, so that nobody is left over in the end.
            let part = (u64::from(leaving) * u64::from(node.clients)).div_ceil(connected.max(1));
            let part = u32::try_from(part).unwrap_or(u32::MAX).min(node.clients).min(left);
            node.clients -= part;
            left -= part;
        }
    }

    /// Connects those who wait, as far as the nodes have room. A load balancer spreads them evenly.
    fn connect(&mut self) {
        let max = self.max_connections;
        loop {
            let waiting = self.waiting;
            let open = self.serving().filter(|node| node.clients < max).count();
            let Some(each) = u32::try_from(open).ok().filter(|open| *open > 0 && waiting > 0) else { return };
            let each = waiting.div_ceil(each);
            let mut left = waiting;
            for node in self.serving() {
                let more = each.min(max - node.clients.min(max)).min(left);
                node.clients += more;
                left -= more;
            }
            self.waiting = left;
        }
    }

    fn scale(&mut self, replicas: u32) {
        while self.nodes.len() < replicas as usize {
            self.started += 1;
            let serves_at = self.now + self.start;
            self.nodes.push(SimulatedNode { name: format!("node-{}", self.started), serves_at, clients: 0 });
        }
        while self.nodes.len() > replicas as usize {
            let emptiest = (0..self.nodes.len()).min_by_key(|at| self.nodes[*at].clients);
            let Some(at) = emptiest else { return };
            let clients = self.nodes.swap_remove(at).clients;
            self.waiting += clients;
            self.reconnects += clients as usize;
        }
    }

    /// Moves clients to emptier nodes. Returns whether that was necessary.
    fn even_out(&mut self) -> bool {
        let clients: Vec<u32> = self.nodes.iter().map(|node| node.clients).collect();
        let Some(keep) = autoscaler::clients_to_keep(&clients) else { return false };
        for node in &mut self.nodes {
            let leaving = node.clients.saturating_sub(keep);
            self.waiting += leaving;
            self.reconnects += leaving as usize;
            node.clients -= leaving;
        }
        self.connect();
        true
    }

    /// Ends the connections of some clients, who connect again in the next second.
    fn reconnect(&mut self, percent: u32) {
        for node in &mut self.nodes {
            let leaving = u64::from(node.clients) * u64::from(percent) / 100;
            let leaving = u32::try_from(leaving).unwrap_or(u32::MAX);
            node.clients -= leaving;
            self.waiting += leaving;
        }
    }

    /// Replaces nodes by others, which have to start first.
    fn kill(&mut self, nodes: u32) {
        for _ in 0..nodes {
            let now = self.now;
            let Some(at) = self.nodes.iter().position(|node| node.serves_at <= now) else { return };
            let clients = self.nodes.swap_remove(at).clients;
            self.waiting += clients;
            self.reconnects += clients as usize;
            let replicas = u32::try_from(self.nodes.len() + 1).unwrap_or(u32::MAX);
            self.scale(replicas);
        }
    }

    fn sample(&mut self) -> Sample {
        let connected = self.clients() - self.waiting;
        let shown = if self.nodes.len() <= MAX_SHOWN_NODES { &self.nodes[..] } else { &[] };
        let nodes: BTreeMap<_, _> = shown.iter().map(|node| (node.name.clone(), node.clients)).collect();
        let count = |count: usize| u32::try_from(count).unwrap_or(u32::MAX);
        Sample {
            seconds: self.now.as_secs_f64(),
            clients: connected + self.waiting,
            connected,
            serving: count(self.serving().count()),
            running: count(self.nodes.len()),
            nodes,
            p50_ms: 0.0,
            p99_ms: 0.0,
            clients_cpu: 0.0,
        }
    }
}

/// Simulates all arms. `start` is the time that a node needs until it serves.
pub(crate) fn simulate(experiment: &Experiment, start: Duration) -> Results {
    let mut results = Results::new(experiment);
    results.simulated_start_seconds = Some(start.as_secs_f64());
    results.runs = experiment.arms.iter().map(|arm| simulate_arm(experiment, arm, start)).collect();
    results
}

fn simulate_arm(experiment: &Experiment, arm: &Arm, start: Duration) -> Run {
    let mut scaling = Scaling::of(arm);
    let mut room = SimulatedRoom {
        max_connections: arm.capacity,
        start: Duration::ZERO,
        nodes: Vec::new(),
        started: 0,
        waiting: 0,
        reconnects: 0,
        now: Duration::ZERO,
    };
    room.scale(arm.scaler.first());
    room.start = start;
    let mut samples = Vec::new();
    let mut evened_out: Option<Duration> = None;
    let mut faults = experiment.faults.iter().peekable();
    while room.now < experiment.load.duration() {
        room.resize(experiment.load.clients_at(room.now));
        while let Some((_, fault)) = faults.next_if(|(at, _)| room.now >= *at) {
            match fault {
                Fault::ReconnectPercent(percent) => room.reconnect(*percent),
                Fault::KillNodes(nodes) => room.kill(*nodes),
            }
        }
        room.now += STEP;
        room.connect();
        samples.push(room.sample());
        let (now, is_overrun, max_connections) = (room.now, room.waiting > 0, room.max_connections);
        let seen = |node: &SimulatedNode| SeenNode {
            load: (node.serves_at <= now).then_some(Load {
                connections: node.clients,
                deliveries: node.clients.saturating_mul(experiment.load.messages_per_second),
                // Refused as a target, since nobody knows what a client costs.
                cpu: 0,
                is_overrun: is_overrun && node.clients >= max_connections,
                delay_ms: 0,
            }),
            serves: node.serves_at <= now,
            is_leaving: false,
        };
        let seen: Vec<SeenNode> = room.nodes.iter().map(seen).collect();
        room.scale(scaling.decide(&seen, now));
        let is_settled = room.nodes.iter().all(|node| node.serves_at <= now);
        let may_even_out = evened_out.is_none_or(|at| now - at >= MOVE_INTERVAL);
        if arm.rebalances() && is_settled && !is_overrun && may_even_out && room.even_out() {
            evened_out = Some(now);
        }
    }
    Run::new(arm, None, 1, samples, Checked { reconnects: room.reconnects, ..Checked::default() })
}

/// How well the simulation predicts a measured experiment.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Calibration {
    /// Time that nodes needed to start, measured in every other run.
    pub(crate) start: Duration,
    /// Mean difference between the simulated and the real number of nodes in the remaining runs, in
    /// percent.
    pub(crate) error_percent: f64,
}

/// Measures the start time in some of the runs, and compares the simulation with the others.
pub(crate) fn calibrate(measured: &Results) -> Result<Calibration> {
    let experiment = Experiment::of(measured.name.clone(), measured.experiment.clone())?;
    let is_held_out = |at: usize| at % 2 == 1 || measured.runs.len() == 1;
    let runs = || measured.runs.iter().enumerate();
    let starts: Vec<f64> =
        runs().filter(|(at, _)| at % 2 == 0).flat_map(|(_, run)| start_times(&run.samples)).collect();
    let start = if starts.is_empty() {
        ASSUMED_START
    } else {
        Duration::from_secs_f64(starts.iter().sum::<f64>() / starts.len() as f64)
    };
    let (mut difference, mut samples) = (0.0, 0.0);
    for (_, run) in runs().filter(|(at, _)| is_held_out(*at)) {
        let Some(arm) = experiment.arms.iter().find(|arm| arm.name == run.arm) else { continue };
        let simulated = simulate_arm(&experiment, arm, start);
        for real in &run.samples {
            let nearest = simulated.samples.iter().min_by(|one, other| {
                (one.seconds - real.seconds).abs().total_cmp(&(other.seconds - real.seconds).abs())
            });
            let Some(nearest) = nearest else { continue };
            difference += f64::from(nearest.serving.abs_diff(real.serving)) / f64::from(real.serving.max(1));
            samples += 1.0;
        }
    }
    let error_percent = if samples > 0.0 { 100.0 * difference / samples } else { 100.0 };
    Ok(Calibration { start, error_percent })
}

/// Time from the start of each node until it served.
fn start_times(samples: &[Sample]) -> Vec<f64> {
    let mut times = Vec::new();
    for (at, pair) in samples.windows(2).enumerate() {
        if pair[1].running > pair[0].running {
            let served = samples[at + 1..].iter().find(|sample| sample.serving >= pair[1].running);
            // The node was started right after the sample before.
            times.extend(served.map(|sample| sample.seconds - pair[0].seconds));
        }
    }
    times
}

#[cfg(test)]
mod tests {
    use super::{super::file::tests, *};

    fn experiment(load: &str, room: &str) -> Experiment {
        tests::experiment(100, load, &format!("[{{name: a, room: {{{room}}}}}]"))
    }

    const STEP_LOAD: &str = "{start: 80, stages: [{duration: 10s, target: 80}, {duration: 0s, target: 360}, {duration: 50s, target: 360}]}";

    #[test]
    fn a_fixed_room_lets_clients_wait() {
        let run = &simulate(&experiment(STEP_LOAD, "replicas: 1"), ASSUMED_START).runs[0];
        let last = run.samples.last().unwrap();
        assert_eq!((last.clients, last.connected, last.serving), (360, 100, 1));
        assert_eq!(run.summary.longest_under_seconds, 50.0);
    }

    #[test]
    fn an_autoscaled_room_follows_after_the_start_of_its_nodes() {
        let arm = "autoscaling: {maxReplicas: 9, connectionsPerNode: 90}";
        let run = &simulate(&experiment(STEP_LOAD, arm), Duration::from_secs(4)).runs[0];
        let last = run.samples.last().unwrap();
        // One node more than needed: while clients were refused, nobody knew how many there are.
        assert_eq!((last.connected, last.serving), (360, 5));
        let clients: Vec<u32> = last.nodes.values().copied().collect();
        let is_near_share = |clients: &u32| clients.abs_diff(72) <= 72 / 5;
        assert!(clients.iter().all(is_near_share), "clients moved to the new nodes: {clients:?}");
        // The room grows three times, and waits for its new nodes each time.
        assert!((12.0..=18.0).contains(&run.summary.longest_under_seconds), "{:?}", run.summary);
    }

    #[test]
    fn clients_stay_unevenly_without_moves() {
        let arm = "node: {rebalanceRate: 0}, autoscaling: {maxReplicas: 9, connectionsPerNode: 90}";
        let run = &simulate(&experiment(STEP_LOAD, arm), Duration::from_secs(4)).runs[0];
        let clients: Vec<u32> = run.samples.last().unwrap().nodes.values().copied().collect();
        assert_eq!(clients.iter().sum::<u32>(), 360);
        assert!(clients.contains(&100), "the first node stays full: {clients:?}");
    }

    #[test]
    fn calibration_finds_the_start_time_again() {
        let experiment = experiment(STEP_LOAD, "autoscaling: {maxReplicas: 9, connectionsPerNode: 90}");
        let mut measured = simulate(&experiment, Duration::from_secs(5));
        measured.runs.push(measured.runs[0].clone());
        let Calibration { start, error_percent } = calibrate(&measured).unwrap();
        assert!((4.0..=6.0).contains(&start.as_secs_f64()), "{start:?}");
        assert!(error_percent < 5.0, "{error_percent}");
    }
}
