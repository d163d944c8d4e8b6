//! Computes the number of nodes required to keep the average load per node within the targets.

use crate::Policy;

/// Target average load per chat node. A metric whose target is `None` is ignored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Targets {
    pub connections: Option<u32>,
    /// Target number of messages delivered to clients per second.
    pub deliveries: Option<u32>,
    /// Target CPU usage in millicores.
    pub cpu: Option<u32>,
}

/// The load reported by one chat node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Load {
    pub connections: u32,
    /// Whether the node is full and is rejecting clients. If so, the real demand is higher than
    /// `connections`.
    pub is_overrun: bool,
    /// Whether the node is closed to new clients because it is starting or shutting down.
    pub is_closed: bool,
    /// Messages delivered to clients per second.
    pub deliveries: u32,
    /// CPU usage in millicores.
    pub cpu: u32,
    /// Processing delay: how long client input waits before the node handles it, in milliseconds.
    pub delay_ms: u32,
}

/// The replica count that a load requires, before stabilization windows and rate limits are applied.
pub(crate) struct Recommendation {
    /// Required replica count, rounded up and clamped to the policy's minimum and maximum.
    pub(crate) replicas: u32,
    /// Required replica count before rounding and clamping.
    pub(crate) exact: f64,
    pub(crate) reason: String,
}

/// The number of nodes that one load metric requires, and the values from which it was computed.
struct MetricRequirement {
    needed: u32,
    exact: f64,
    total: u64,
    target: u32,
    name: &'static str,
}

/// Returns the replica count that the total load of `nodes` requires.
///
/// Each metric with a target requires `ceil(total * (1 + headroom) / target)` nodes, and the highest result
/// is used. The distribution of load across nodes is ignored, because the room rebalances its clients.
pub(crate) fn recommend(policy: &Policy, nodes: &[Option<Load>]) -> Recommendation {
    let total = |metric: fn(&Load) -> u32| nodes.iter().flatten().map(metric).map(u64::from).sum::<u64>();
    let metrics = [
        (policy.targets.connections.map(|target| (target, total(|load| load.connections))), "connections"),
        (
            policy.targets.deliveries.map(|target| (target, total(|load| load.deliveries))),
            "deliveries per second",
        ),
        (policy.targets.cpu.map(|target| (target, total(|load| load.cpu))), "millicores of CPU"),
    ];
    let needs = metrics.into_iter().filter_map(|(metric, name)| {
        let (target, total) = metric.filter(|(target, _)| *target > 0)?;
        let with_headroom = u128::from(total) * (100 + u128::from(policy.headroom_percent));
        let needed = with_headroom.div_ceil(100 * u128::from(target));
        let exact = with_headroom as f64 / (100.0 * f64::from(target));
        Some(MetricRequirement {
            needed: u32::try_from(needed).unwrap_or(u32::MAX),
            exact,
            total,
            target,
            name,
        })
    });
    // On a tie, the reason mentions the first metric.
    let most = needs.reduce(|most, next| if next.needed > most.needed { next } else { most });
    let Some(MetricRequirement { needed, exact, total, target, name }) = most else {
        return Recommendation {
            replicas: policy.min,
            exact: 0.0,
            reason: "no load target is set".to_owned(),
        };
    };
    let replicas = needed.clamp(policy.min, policy.max);
    let headroom = match policy.headroom_percent {
        0 => String::new(),
        percent => format!(" with {percent}% headroom"),
    };
    let bound = match replicas {
        _ if replicas == needed => String::new(),
        _ if replicas > needed => format!(", but the minimum is {replicas}"),
        _ => format!(", but the maximum is {replicas}"),
    };
    let nodes = if needed == 1 { "node" } else { "nodes" };
    Recommendation {
        replicas,
        exact,
        reason: format!("{total} {name} need {needed} {nodes} at {target} each{headroom}{bound}"),
    }
}
