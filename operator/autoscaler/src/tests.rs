use proptest::prelude::*;

use super::*;

const MINUTE: Duration = Duration::from_secs(60);

fn policy() -> Policy {
    Policy {
        min: 1,
        max: 50,
        max_connections: 200,
        objective: None,
        targets: Targets { connections: Some(100), deliveries: None, cpu: None },
        max_delay_ms: None,
        look_ahead: None,
        headroom_percent: 0,
        scale_up_window: Duration::ZERO,
        scale_down_window: 5 * MINUTE,
    }
}

/// A simulated room in which scaling decisions take effect immediately and the load is spread evenly.
struct Room {
    policy: Policy,
    autoscaler: Autoscaler,
    now: Duration,
    replicas: u32,
}

impl Room {
    fn new(policy: Policy, replicas: u32) -> Self {
        Self { policy, autoscaler: Autoscaler::default(), now: Duration::from_secs(1000), replicas }
    }

    fn observe(&mut self, observation: &Observation) -> Decision {
        self.now += Duration::from_secs(1);
        let decision = self.autoscaler.decide(&self.policy, observation, self.now);
        self.replicas = decision.replicas;
        decision
    }

    /// Simulates one second with the given total number of connections, and returns the autoscaler's
    /// decision.
    fn run_one_second(&mut self, connections: u32) -> Decision {
        let load = Load { connections: connections / self.replicas.max(1), ..Load::default() };
        let rest = connections % self.replicas.max(1);
        let mut nodes = vec![Some(load); self.replicas as usize];
        if let Some(Some(first)) = nodes.first_mut() {
            first.connections += rest;
        }
        self.observe(&Observation { replicas: self.replicas, nodes, is_healthy: true })
    }

    fn run_for(&mut self, time: Duration, connections: u32) -> Decision {
        (0..time.as_secs()).map(|_| self.run_one_second(connections)).last().expect("at least a second")
    }
}

#[test]
fn scale_up_is_immediate_but_rate_limited() {
    let mut room = Room::new(policy(), 1);
    let decision = room.run_one_second(350);
    assert_eq!(decision.replicas, 4);
    assert_eq!(decision.reason, "350 connections need 4 nodes at 100 each");
    let mut room = Room::new(policy(), 3);
    let decision = room.run_one_second(4_000);
    assert_eq!(decision.replicas, 7);
    assert!(decision.reason.ends_with("need 40 nodes at 100 each; limited by the maximum scale-up rate"));
    assert_eq!(room.run_for(Duration::from_secs(14), 4_000).replicas, 7);
    assert_eq!(room.run_for(Duration::from_secs(2), 4_000).replicas, 14);
    assert_eq!(room.run_for(MINUTE, 9_000).replicas, 50);
    assert!(room.run_one_second(9_000).reason.contains("need 90 nodes at 100 each, but the maximum is 50"));
}

#[test]
fn scale_down_is_gradual_and_follows_the_recent_peak() {
    let mut room = Room::new(policy(), 10);
    room.run_one_second(1_000);
    assert_eq!(room.run_for(2 * MINUTE, 100).replicas, 10);
    assert_eq!(room.run_one_second(600).replicas, 10);
    let decision = room.run_for(Duration::from_secs(178), 100);
    assert_eq!((decision.replicas, decision.reason.contains("scale-down stabilization window")), (10, true));
    // The first observation has left the five-minute window, but the peak of 600 has not.
    assert_eq!(room.run_for(Duration::from_secs(2), 100).replicas, 8);
    assert_eq!(room.run_for(MINUTE + Duration::from_secs(1), 100).replicas, 6);
    assert_eq!(room.run_for(10 * MINUTE, 100).replicas, 1);
}

#[test]
fn no_scale_down_while_unhealthy_or_a_node_is_missing() {
    let policy = Policy { scale_down_window: Duration::ZERO, ..policy() };
    let idle = Some(Load::default());
    let healthy = Observation { replicas: 3, nodes: vec![idle; 3], is_healthy: true };
    for degraded in [
        Observation { is_healthy: false, ..healthy.clone() },
        Observation { nodes: vec![idle, idle, None], ..healthy.clone() },
        Observation { nodes: vec![idle, idle], ..healthy.clone() },
    ] {
        assert_eq!(Room::new(policy.clone(), 3).observe(&degraded).replicas, 3, "{degraded:?}");
    }
    assert_eq!(Room::new(policy, 3).observe(&healthy).replicas, 2);
}

#[test]
fn the_stabilization_window_restarts_after_a_gap() {
    let mut room = Room::new(policy(), 2);
    room.run_for(4 * MINUTE, 50);
    room.now += MINUTE;
    assert_eq!(room.run_for(4 * MINUTE, 50).replicas, 2, "the load during the gap is unknown");
    assert_eq!(room.run_for(MINUTE + Duration::from_secs(1), 50).replicas, 1);
}

#[test]
fn scale_up_waits_for_its_stabilization_window() {
    let mut room = Room::new(Policy { scale_up_window: MINUTE, ..policy() }, 1);
    room.run_for(2 * MINUTE, 50);
    assert_eq!(room.run_for(Duration::from_secs(59), 200).replicas, 1);
    assert_eq!(room.run_for(Duration::from_secs(2), 200).replicas, 2);
}

#[test]
fn the_metric_that_needs_the_most_nodes_wins() {
    let targets = Targets { connections: Some(100), deliveries: Some(1_000), cpu: Some(500) };
    let policy = Policy { targets, headroom_percent: 25, ..policy() };
    for (deliveries, cpu, replicas, reason) in [
        (4_000, 100, 5, "4000 deliveries per second need 5 nodes at 1000 each with 25% headroom"),
        (100, 900, 3, "900 millicores of CPU need 3 nodes at 500 each with 25% headroom"),
    ] {
        let nodes = vec![Some(Load { connections: 100, deliveries, cpu, ..Load::default() })];
        let decision =
            Room::new(policy.clone(), 1).observe(&Observation { replicas: 1, nodes, is_healthy: true });
        assert_eq!((decision.replicas, &*decision.reason), (replicas, reason));
    }
}

#[test]
fn a_room_that_rejects_clients_scales_up_despite_low_load() {
    let full = Some(Load { connections: 80, is_overrun: true, ..Load::default() });
    let mut observation = Observation { replicas: 2, nodes: vec![full; 2], is_healthy: true };
    let decision = Room::new(policy(), 2).observe(&observation);
    assert_eq!(decision.replicas, 3);
    assert!(decision.reason.contains("is rejecting clients"), "{}", decision.reason);
    observation.is_healthy = false;
    assert_eq!(Room::new(policy(), 2).observe(&observation).replicas, 2, "a node is starting already");
}

#[test]
fn a_full_node_does_not_scale_up_a_room_with_free_capacity() {
    let targets = Targets { connections: Some(32), ..Targets::default() };
    let policy = Policy { max_connections: 40, targets, ..policy() };
    let node = |connections| Some(Load { connections, is_overrun: connections == 40, ..Load::default() });
    let decide = |nodes: Vec<Option<Load>>| {
        Room::new(policy.clone(), 5).observe(&Observation { replicas: 5, nodes, is_healthy: true }).replicas
    };
    assert_eq!(decide([40, 40, 40, 16, 15].map(node).into()), 5);
    assert_eq!(decide([40, 40, 40, 39, 38].map(node).into()), 8);
    let leaving = Some(Load { is_closed: true, ..Load::default() });
    assert_eq!(
        decide(vec![node(40), node(40), node(40), node(40), leaving]),
        8,
        "a closed node adds no capacity"
    );
}

#[test]
fn a_room_scales_up_while_most_nodes_exceed_the_delay_limit() {
    let policy = Policy { max_delay_ms: Some(50), ..policy() };
    let late = |delay_ms| Some(Load { connections: 60, delay_ms, ..Load::default() });
    let observe = |room: &mut Room, delay_ms: &[u32]| {
        let nodes = delay_ms.iter().map(|delay_ms| late(*delay_ms)).collect();
        room.observe(&Observation { replicas: room.replicas, nodes, is_healthy: true })
    };
    assert_eq!(
        observe(&mut Room::new(policy.clone(), 4), &[80, 90, 10, 50]).replicas,
        4,
        "only half of them"
    );
    let mut room = Room::new(policy, 4);
    let decision = observe(&mut room, &[80, 90, 70, 20]);
    assert_eq!(
        (decision.replicas, &*decision.reason),
        (5, "3 of 4 nodes have a processing delay of up to 90 ms")
    );
    // The new node has to get clients first.
    for _ in 0..30 {
        assert_eq!(observe(&mut room, &[80, 80, 80, 80, 0]).replicas, 5);
    }
    assert_eq!(observe(&mut room, &[80, 80, 80, 80, 0]).replicas, 7);
}

/// The CPU usage of a room in millicores: the part that each node has, and the part that the nodes divide.
#[derive(Clone, Copy)]
struct CpuCost {
    per_node: u32,
    divisible: u32,
}

impl Room {
    /// Runs a room with 600 clients whose nodes are throttled at 500 millicores, and are delayed from 300 millicores on.
    /// The measured CPU usage is off by up to 10%.
    fn run_with_cpu(&mut self, time: Duration, cost: CpuCost) -> Decision {
        let run_one_second = |second: u64| {
            let nodes = self.replicas;
            let needed = cost.per_node + cost.divisible / nodes;
            let cpu = needed.min(500);
            let load = Load {
                connections: 600 / nodes,
                deliveries: 60_000 / nodes * cpu / needed,
                cpu: cpu * [100, 110, 95, 90, 105][second as usize % 5] / 100,
                delay_ms: if needed > 300 { 100 } else { 0 },
                ..Load::default()
            };
            self.observe(&Observation {
                replicas: nodes,
                nodes: vec![Some(load); nodes as usize],
                is_healthy: true,
            })
        };
        (0..time.as_secs()).map(run_one_second).last().expect("at least a second")
    }
}

/// Returns a policy with a CPU target of 300 millicores, and a policy with an objective and a delay limit.
fn cpu_bound_policies() -> [Policy; 2] {
    let without_targets = Policy { max_connections: 1_000, targets: Targets::default(), ..policy() };
    let objective = Some(Objective { waiting_percent: 0.1, node_failures: 0 });
    [
        Policy { targets: Targets { cpu: Some(300), ..Targets::default() }, ..without_targets.clone() },
        Policy { objective, max_delay_ms: Some(50), ..without_targets },
    ]
}

#[test]
fn a_room_stops_growing_if_more_nodes_do_not_lower_the_cpu_usage() {
    let cost = CpuCost { per_node: 380, divisible: 20 };
    for (policy, (initial, max)) in cpu_bound_policies().into_iter().zip([(1, 2), (12, 19)]) {
        let mut room = Room::new(policy, initial);
        room.run_with_cpu(5 * MINUTE, cost);
        for _ in 0..20 {
            room.run_with_cpu(MINUTE, CpuCost { per_node: 500, ..cost });
            room.run_with_cpu(5 * MINUTE, cost);
        }
        let decision = room.run_with_cpu(MINUTE, cost);
        assert!((initial + 1..=max).contains(&decision.replicas), "{decision:?}");
        let limit = decision.scale_up_blocked_reason.expect("the limit is reported");
        assert!(
            limit.contains(&format!("to {} nodes did not lower the CPU usage", room.replicas)),
            "{limit}"
        );

        let calm = room.run_with_cpu(30 * MINUTE, CpuCost { per_node: 10, divisible: 20 });
        assert_eq!((calm.replicas, calm.scale_up_blocked_reason), (1, None));
    }
}

#[test]
fn bursts_of_messages_and_a_slow_rise_add_only_a_few_nodes() {
    let [policy, _] = cpu_bound_policies();
    let with_messages = |room: &mut Room, seconds: u32, cpu: u32| {
        for _ in 0..seconds {
            let replicas = room.replicas;
            let load = Load {
                connections: 600 / replicas,
                deliveries: 100 * cpu / replicas,
                cpu,
                ..Load::default()
            };
            room.observe(&Observation {
                replicas,
                nodes: vec![Some(load); replicas as usize],
                is_healthy: true,
            });
        }
    };
    for (calm, burst, burst_seconds) in [(400, 520, 150), (290, 400, 10), (290, 400, 150)] {
        let mut room = Room::new(policy.clone(), 1);
        for _ in 0..20 {
            with_messages(&mut room, 180, calm);
            with_messages(&mut room, burst_seconds, burst);
        }
        assert!(room.replicas <= 3, "{} nodes for bursts from {calm}m to {burst}m", room.replicas);
    }

    let mut room = Room::new(policy, 1);
    (300..900).for_each(|cpu| with_messages(&mut room, 10, cpu));
    assert!(room.replicas <= 7, "{}", room.replicas);
}

#[test]
fn nodes_that_were_added_to_an_idle_room_do_not_delay_its_growth() {
    let [policy, _] = cpu_bound_policies();
    let mut room = Room::new(policy, 2);
    let idle = CpuCost { per_node: 10, divisible: 0 };
    room.run_with_cpu(MINUTE, idle);
    room.policy.min = 8;
    assert_eq!(room.run_with_cpu(5 * MINUTE, idle).scale_up_blocked_reason, None);
    assert!(room.run_with_cpu(Duration::from_secs(1), CpuCost { divisible: 3_000, ..idle }).replicas > 8);
}

#[test]
fn a_wrong_verdict_does_not_block_growth_for_long() {
    let [policy, _] = cpu_bound_policies();
    let indivisible = CpuCost { per_node: 450, divisible: 0 };
    let limited = || {
        let mut room = Room::new(policy.clone(), 8);
        assert!(room.run_with_cpu(5 * MINUTE, indivisible).scale_up_blocked_reason.is_some());
        room
    };

    // The added nodes turn out to help after all.
    let mut room = limited();
    let size = room.replicas;
    let decision = room.run_with_cpu(10 * MINUTE, CpuCost { per_node: 0, divisible: 340 * size });
    assert!(decision.replicas > size && decision.scale_up_blocked_reason.is_none(), "{decision:?}");

    // The room shrinks in a lull, and then gets a smaller load that more nodes divide.
    let mut room = limited();
    assert!(room.run_with_cpu(12 * MINUTE, CpuCost { per_node: 10, divisible: 0 }).replicas < 5);
    assert!(room.run_with_cpu(10 * MINUTE, CpuCost { per_node: 0, divisible: 2_400 }).replicas >= 8);
}

#[test]
fn a_rollout_does_not_end_the_limit_on_growth() {
    let [policy, _] = cpu_bound_policies();
    let mut room = Room::new(policy, 1);
    let cost = CpuCost { per_node: 400, divisible: 0 };
    let before = room.run_with_cpu(5 * MINUTE, cost);
    let remaining = Load { connections: 600, deliveries: 60_000, cpu: 400, ..Load::default() };
    for _ in 0..30 {
        let decision =
            room.observe(&Observation { replicas: 2, nodes: vec![Some(remaining), None], is_healthy: false });
        assert!(decision.scale_up_blocked_reason.is_some());
    }
    assert_eq!(room.run_with_cpu(5 * MINUTE, cost), before);
}

#[test]
fn a_room_grows_while_more_nodes_lower_the_cpu_usage_or_raise_the_throughput() {
    for policy in cpu_bound_policies() {
        let mut room = Room::new(policy, 1);
        // The nodes are throttled until there are 7 of them, and 12 nodes meet the target.
        let cost = CpuCost { per_node: 50, divisible: 3_000 };
        let decision = room.run_with_cpu(5 * MINUTE, cost);
        assert!((12..=15).contains(&decision.replicas), "{decision:?}");
        // A delay limit has no target size, so the room tries a quarter fewer nodes from time to time.
        for _ in 0..60 {
            let decision = room.run_with_cpu(MINUTE / 2, cost);
            assert!(
                (9..=15).contains(&decision.replicas) && decision.scale_up_blocked_reason.is_none(),
                "{decision:?}"
            );
        }
    }
}

#[test]
fn a_limited_room_grows_again_for_a_higher_load_and_for_other_targets() {
    let [policy, _] = cpu_bound_policies();
    let mut room = Room::new(policy, 1);
    let cost = CpuCost { per_node: 330, divisible: 0 };
    assert!(room.run_with_cpu(5 * MINUTE, cost).scale_up_blocked_reason.is_some());
    room.policy.targets.connections = Some(200);
    assert_eq!(room.run_with_cpu(5 * MINUTE, cost).replicas, 3);
    let decision = room.run_with_cpu(10 * MINUTE, CpuCost { per_node: 50, divisible: 3_000 });
    assert!(decision.replicas >= 12 && decision.scale_up_blocked_reason.is_none(), "{decision:?}");
}

#[test]
fn look_ahead_scales_up_before_a_rising_load_requires_it() {
    let rise = |look_ahead| {
        let mut room = Room::new(Policy { look_ahead, ..policy() }, 1);
        // One connection more every second; the third node is needed after 201 seconds.
        (1..).find(|second| room.run_one_second(*second).replicas == 3).expect("it grows in the end")
    };
    assert_eq!(rise(None), 201);
    let early = rise(Some(MINUTE));
    assert!((140..=143).contains(&early), "{early}");
}

#[test]
fn bounds_are_enforced_at_once() {
    assert_eq!(Room::new(Policy { min: 3, ..policy() }, 1).run_one_second(0).replicas, 3);
    assert_eq!(Room::new(Policy { max: 4, ..policy() }, 9).run_one_second(900).replicas, 4);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, failure_persistence: None, ..ProptestConfig::default() })]

    /// After any load history, a constant load converges to the replica count that it requires.
    #[test]
    fn a_constant_load_converges_to_the_required_replica_count(
        past in proptest::collection::vec((1..200_u64, 0..6_000_u32), 0..20),
        connections in 0..6_000_u32,
        replicas in 1..50_u32,
    ) {
        let mut room = Room::new(policy(), replicas);
        for (seconds, connections) in past {
            let decision = room.run_for(Duration::from_secs(seconds), connections);
            prop_assert!((1..=50).contains(&decision.replicas));
        }
        room.run_for(30 * MINUTE, connections);
        prop_assert_eq!(room.replicas, connections.div_ceil(100).clamp(1, 50));
    }
}
