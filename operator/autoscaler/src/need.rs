//! How many nodes a load needs.

use crate::Policy;

/// Load that a node has on average, for each signal that counts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Targets {
    pub connections: Option<u32>,
    /// Messages delivered to clients per second.
    pub deliveries: Option<u32>,
    /// Thousandths of a core.
    pub cpu: Option<u32>,
}

/// Load of a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Load {
    pub connections: u32,
    /// The node refuses clients because it is full: more want to connect than the load shows.
    pub is_overrun: bool,
    /// The node takes no clients, since it starts or stops.
    pub is_closed: bool,
    /// Messages delivered to clients per second.
    pub deliveries: u32,
    /// Thousandths of a core.
    pub cpu: u32,
    /// How late the node is for what its clients send because it is busy, in milliseconds.
    pub delay_ms: u32,
}

pub(crate) struct Need {
    /// Within the bounds of the policy.
    pub(crate) replicas: u32,
    /// With its fraction, and without the bounds.
    pub(crate) exact: f64,
    pub(crate) reason: String,
}

/// The nodes that the whole load needs: those of the signal that needs most. It does not matter how
/// unevenly the load is spread, since the room evens it out.
pub(crate) fn need(policy: &Policy, nodes: &[Option<Load>]) -> Need {
    let total = |signal: fn(&Load) -> u32| nodes.iter().flatten().map(signal).map(u64::from).sum::<u64>();
    let signals = [
        (policy.targets.connections.map(|target| (target, total(|load| load.connections))), "connections"),
        (
            policy.targets.deliveries.map(|target| (target, total(|load| load.deliveries))),
            "deliveries per second",
        ),
        (policy.targets.cpu.map(|target| (target, total(|load| load.cpu))), "millicores of CPU"),
    ];
    let needs = signals.into_iter().filter_map(|(signal, name)| {
        let (target, total) = signal.filter(|(target, _)| *target > 0)?;
        let with_headroom = u128::from(total) * (100 + u128::from(policy.headroom_percent));
        let needed = with_headroom.div_ceil(100 * u128::from(target));
        let exact = with_headroom as f64 / (100.0 * f64::from(target));
        Some((u32::try_from(needed).unwrap_or(u32::MAX), exact, total, target, name))
    });
    // The first one is named if several need as many.
    let most = needs.reduce(|most, next| if next.0 > most.0 { next } else { most });
    let Some((needed, exact, total, target, name)) = most else {
        return Need { replicas: policy.min, exact: 0.0, reason: "no target is set".to_owned() };
    };
    let replicas = needed.clamp(policy.min, policy.max);
    let headroom = match policy.headroom_percent {
        0 => String::new(),
        percent => format!(" and {percent}% headroom"),
    };
    let bound = match replicas {
        _ if replicas == needed => String::new(),
        _ if replicas > needed => format!(", but the minimum is {replicas}"),
        _ => format!(", but the maximum is {replicas}"),
    };
    let nodes = if needed == 1 { "node" } else { "nodes" };
    Need {
        replicas,
        exact,
        reason: format!("{total} {name} need {needed} {nodes} at {target} each{headroom}{bound}"),
    }
}
