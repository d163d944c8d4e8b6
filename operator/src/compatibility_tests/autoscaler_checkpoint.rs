//! Compatibility of the autoscaler's checkpoint: after an upgrade, the operator still knows what the autoscaler
//! of a release has learned. The sample is the value of the annotation on the room's ConfigMap.

use std::{ops::Range, time::Duration};

use autoscaler::{Autoscaler, Checkpoint, Load, Objective, Observation, Policy, Targets};
use released::json_values;

const HOUR_SECS: u64 = 3_600;
const DAY_SECS: u64 = 24 * HOUR_SECS;
/// Midnight UTC on 1 January 2026, in seconds since the Unix epoch.
const FIRST_DAY: u64 = 1_767_225_600;
/// Time of the daily rush, in seconds since midnight.
const RUSH: Range<u64> = HOUR_SECS..2 * HOUR_SECS;
const QUIET_CLIENTS: u32 = 100;
const RUSH_CLIENTS: u32 = 1_000;
const CONNECTIONS_PER_NODE: u32 = 100;
const NODE_START_SECS: u64 = 45;

#[test]
fn autoscaler_checkpoints_of_the_previous_release_still_predict_a_daily_rush() {
    assert!(!is_ready_for_third_rush(Autoscaler::default()), "the test must depend on the checkpoint");
    released::check("autoscaler-checkpoint.json", &checkpoint_after_two_rushes(), |released, _| {
        let checkpoint: Checkpoint = match serde_json::from_str(released) {
            Ok(checkpoint) => checkpoint,
            Err(error) => return vec![format!("cannot be read: {error}")],
        };
        let rewritten = serde_json::to_value(&checkpoint).unwrap();
        let changed = json_values::changed_values(&serde_json::from_str(released).unwrap(), &rewritten);
        let mut findings: Vec<_> = changed.into_iter().map(|(key, what)| format!("{key}: {what}")).collect();
        if !is_ready_for_third_rush(Autoscaler::from_checkpoint(checkpoint)) {
            findings.push("the room is not scaled up before the daily rush".to_owned());
        }
        findings
    });
}

fn checkpoint_after_two_rushes() -> String {
    let mut autoscaler = Autoscaler::default();
    let end = FIRST_DAY + DAY_SECS + RUSH.end;
    simulate(&mut autoscaler, FIRST_DAY..end);
    let checkpoint = autoscaler.due_checkpoint(Duration::from_secs(end)).expect("a checkpoint is due");
    serde_json::to_string(&checkpoint).unwrap()
}

/// Returns whether an autoscaler that starts on the third day has enough serving nodes when the rush starts.
fn is_ready_for_third_rush(mut autoscaler: Autoscaler) -> bool {
    let midnight = FIRST_DAY + 2 * DAY_SECS;
    simulate(&mut autoscaler, midnight..midnight + RUSH.start) * CONNECTIONS_PER_NODE >= RUSH_CLIENTS
}

/// Lets `autoscaler` scale a room that has a daily rush. Returns the number of serving nodes at the end.
fn simulate(autoscaler: &mut Autoscaler, seconds: Range<u64>) -> u32 {
    let policy = Policy {
        min: 2,
        max: 50,
        max_connections: CONNECTIONS_PER_NODE,
        objective: Some(Objective { waiting_percent: 0.1, node_failures: 0 }),
        targets: Targets::default(),
        max_delay_ms: None,
        look_ahead: None,
        headroom_percent: 0,
        scale_up_window: Duration::ZERO,
        scale_down_window: Duration::from_mins(5),
    };
    let mut node_ready_times = vec![0; policy.min as usize];
    let mut serving = 0;
    for now in seconds {
        serving = node_ready_times.iter().filter(|ready_at| **ready_at <= now).count() as u32;
        let clients = if RUSH.contains(&(now % DAY_SECS)) { RUSH_CLIENTS } else { QUIET_CLIENTS };
        let connected = clients.min(serving * CONNECTIONS_PER_NODE);
        let load = |node| Load {
            connections: (connected + node) / serving,
            is_overrun: connected < clients,
            ..Load::default()
        };
        let replicas = node_ready_times.len() as u32;
        let nodes = (0..replicas).map(|node| (node < serving).then(|| load(node))).collect();
        let observation = Observation { replicas, nodes, is_healthy: true };
        let decision = autoscaler.decide(&policy, &observation, Duration::from_secs(now));
        node_ready_times.resize(decision.replicas as usize, now + NODE_START_SECS);
    }
    serving
}
