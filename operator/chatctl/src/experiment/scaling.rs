//! Decides how many nodes the room of an arm has, where no operator does that.

use std::time::Duration;

use autoscaler::{Autoscaler, Load, Observation, Policy};
use operator::{api::ChatRoomSpec, autoscaling};

use super::{
    file::{Arm, HpaTarget, Scaler},
    hpa::EmulatedHpa,
    load::Clock,
};

pub(crate) enum Scaling {
    Fixed(u32),
    BuiltIn(Box<Autoscaler>, Policy, Box<ChatRoomSpec>, Clock),
    Hpa(EmulatedHpa),
}

/// A node as an autoscaler sees it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SeenNode {
    /// `None` if it has reported nothing yet.
    pub(crate) load: Option<Load>,
    /// Whether it serves, and is to stay.
    pub(crate) serves: bool,
    pub(crate) is_leaving: bool,
}

impl Scaling {
    pub(crate) fn of(arm: &Arm) -> Self {
        match &arm.scaler {
            Scaler::Fixed(nodes) => Self::Fixed(*nodes),
            Scaler::BuiltIn(policy) => {
                Self::BuiltIn(Box::default(), policy.clone(), Box::new(arm.room.clone()), arm.clock)
            }
            Scaler::Hpa(hpa) => match hpa.target {
                HpaTarget::ConnectionsPerNode(target) => Self::Hpa(EmulatedHpa::new(hpa, target)),
                // Refused where there is no cluster.
                HpaTarget::CpuPercent(_) => Self::Fixed(hpa.min),
            },
        }
    }

    pub(crate) fn decide(&mut self, nodes: &[SeenNode], now: Duration) -> u32 {
        let replicas = nodes.iter().filter(|node| !node.is_leaving).count();
        let replicas = u32::try_from(replicas).unwrap_or(u32::MAX);
        match self {
            Self::Fixed(nodes) => *nodes,
            Self::BuiltIn(autoscaler, policy, spec, clock) => {
                let policy = autoscaling::scheduled(policy.clone(), spec, clock.at(now));
                let is_well = nodes.iter().all(|node| node.serves);
                let nodes = nodes.iter().map(|node| node.load).collect();
                autoscaler.decide(&policy, &Observation { replicas, nodes, is_well }, now).replicas
            }
            Self::Hpa(hpa) => {
                let ready = nodes.iter().filter(|node| node.serves);
                let connections: Vec<u32> =
                    ready.filter_map(|node| Some(node.load.as_ref()?.connections)).collect();
                hpa.decide(replicas, &connections, now)
            }
        }
    }
}
