use super::*;
use crate::{demand::tests::curve, metrics::MetricsConfig, recorder::Intervals};

fn scenario(demand: &Demand, nodes: u32) -> Scenario<'_> {
    Scenario {
        demand,
        faults: &[],
        seed: 1,
        nodes,
        capacity: 100,
        start_time: StartTime::constant(Duration::from_secs(3)),
        rebalance_rate: 500,
        messages_per_second: 1,
        is_stateful: false,
    }
}

fn run_with_replicas(scenario: &Scenario<'_>, size: impl Fn(u64) -> u32) -> Recording {
    let config = MetricsConfig { capacity: scenario.capacity, ..MetricsConfig::default() };
    let recorder = Recorder::new(config, Intervals { samples: 1, rows: 1 });
    run(scenario, recorder, &mut |_, now| Some(size(now.as_secs())))
}

fn last_clients(recording: &Recording) -> Vec<u32> {
    recording.samples.last().unwrap().nodes.values().copied().collect()
}

#[test]
fn slow_arrivals_spread_over_all_nodes_and_stay_there() {
    let demand = Demand::exact(&curve(40, &[(90, 130)]));
    let recording = run_with_replicas(&scenario(&demand, 4), |_| 4);
    assert!(last_clients(&recording).iter().all(|clients| (32..=33).contains(clients)));
    assert_eq!(recording.summary.reconnects_per_client_hour, 0.0);
}

#[test]
fn reconnects_caused_by_a_fault_are_counted() {
    let demand = Demand::exact(&curve(150, &[(60, 150)]));
    let faults = &[(Duration::from_secs(30), Fault::ReconnectPercent(100))];
    let recording = run_with_replicas(&Scenario { faults, ..scenario(&demand, 2) }, |_| 2);
    assert_eq!(recording.summary.reconnects_per_client_hour, 60.0);
}

#[test]
fn a_node_serves_after_its_start_time_and_gets_its_share() {
    let demand = Demand::exact(&curve(90, &[(30, 90)]));
    let size = |second| if second < 5 { 1 } else { 2 };
    let recording = run_with_replicas(&scenario(&demand, 1), size);
    assert_eq!(recording.scale_up_seconds, [3.0]);
    assert!(last_clients(&recording).iter().all(|clients| (40..=50).contains(clients)));
    assert_eq!(
        last_clients(&run_with_replicas(&Scenario { rebalance_rate: 0, ..scenario(&demand, 1) }, size)),
        [90, 0]
    );
}

#[test]
fn clients_of_a_killed_node_wait_for_its_replacement() {
    let demand = Demand::exact(&curve(180, &[(20, 180)]));
    let faults = &[(Duration::from_secs(5), Fault::KillNodes(1))];
    let recording = run_with_replicas(&Scenario { faults, ..scenario(&demand, 2) }, |_| 2);
    let waiting: Vec<u32> = recording.rows.iter().map(Totals::waiting).collect();
    assert_eq!(
        waiting[4..10],
        [0, 70, 70, 70, 2, 0],
        "a full node has 10% extra slots for reconnecting clients"
    );
}

#[test]
fn client_counts_stay_consistent() {
    let demand = Demand::random_sessions(
        &curve(0, &[(300, 900), (300, 50), (300, 2_000)]),
        Duration::from_secs(20),
        7,
    );
    let faults = &[(Duration::from_secs(250), Fault::KillNodes(99))];
    for is_stateful in [false, true] {
        let recording =
            run_with_replicas(&Scenario { faults, is_stateful, ..scenario(&demand, 1) }, |second| {
                1 + (second / 9 * 7 % 13) as u32
            });
        for sample in &recording.samples {
            assert_eq!(sample.nodes.values().sum::<u32>(), sample.totals.connected);
            assert!(sample.totals.connected <= sample.totals.clients.min(110 * sample.totals.serving));
        }
    }
}
