//! Makes scaling decisions for rooms that the operator does not scale.

use std::time::Duration;

use autoscaler::{Autoscaler, Load, Observation, Policy};
use elasticity::{
    demand::Demand,
    hindsight::Hindsight,
    hpa::{Hpa, Pods},
    metrics::MetricsConfig,
    start_time::StartTime,
};
use operator::{api::InitialState, autoscaling::required_nodes, schedule::Schedule};

use super::{
    arm::{Arm, Scaler},
    file::Experiment,
    hpa_config::Target,
    load::CalendarClock,
    policy_process::{PolicyFailed, PolicyProcess},
};

/// Default startup time of a chat node, used if none is configured or measured. It is typical of a local
/// process.
pub(crate) const DEFAULT_START_TIME: StartTime = StartTime::constant(Duration::from_secs(2));

/// The inputs for one run of an experiment: the configuration under test, the load and the node startup time.
#[derive(Clone, Copy)]
pub(crate) struct Trial<'a> {
    pub(crate) experiment: &'a Experiment,
    pub(crate) arm: &'a Arm,
    pub(crate) repeat: u32,
    pub(crate) demand: &'a Demand,
    pub(crate) start_time: StartTime,
}

/// The autoscaler that chatctl runs during an experiment, together with its state.
pub(crate) enum Scaling {
    /// No scaling by chatctl: the room has a fixed size, or an in-cluster autoscaler controls it.
    None,
    BuiltIn {
        autoscaler: Box<Autoscaler>,
        policy: Policy,
        min: u32,
        schedule: Schedule,
        clock: CalendarClock,
    },
    Hpa(Hpa),
    Program(PolicyProcess),
    Hindsight(Hindsight),
}

impl Trial<'_> {
    pub(crate) fn seed(&self) -> u64 {
        self.experiment.seed(self.repeat)
    }

    fn hindsight(&self, lead: Option<Duration>) -> Hindsight {
        let lead = lead.unwrap_or(self.start_time.p95.max(Duration::from_secs(1)));
        Hindsight::new(self.demand, self.arm.capacity, lead, required_nodes(&self.arm.room))
    }

    pub(crate) fn metrics_config(&self) -> MetricsConfig {
        let slo = self.experiment.spec.slo.as_ref();
        let hindsight_lead =
            |arm: &Arm| if let Scaler::Hindsight { lead } = arm.scaler { Some(lead) } else { None };
        let lead = self.experiment.arms.iter().find_map(hindsight_lead).flatten();
        MetricsConfig {
            capacity: self.arm.capacity,
            has_slo: slo.is_some(),
            acknowledged_within_ms: slo.and_then(|slo| slo.acknowledged_within_milliseconds),
            ideal_mean_nodes: Some(self.hindsight(lead).mean_replicas()),
        }
    }

    /// Returns the number of chat nodes that the room starts with. A user-defined policy may still raise this
    /// number.
    pub(crate) fn initial_replicas(&self) -> u32 {
        let Self { experiment, arm, demand, .. } = self;
        if experiment.initial_state() == InitialState::Cold {
            return arm.min_nodes;
        }
        let clients = demand.initial_clients;
        let chosen = match &arm.scaler {
            Scaler::BuiltIn { is_dry_run: true, .. } => return arm.min_nodes,
            Scaler::BuiltIn { policy, schedule, .. } => {
                let deliveries = clients.saturating_mul(experiment.load.messages_per_second);
                let for_load =
                    policy.initial_replicas(Load { connections: clients, deliveries, ..Load::default() });
                for_load.max(schedule.min_replicas_at(experiment.load.clock.at(Duration::ZERO)))
            }
            Scaler::Hpa(hpa) => match hpa.target {
                Target::ConnectionsPerNode(target) => clients.div_ceil(target),
                Target::CpuPercent(_) => 0,
            },
            Scaler::Hindsight { lead } => self.hindsight(*lead).replicas(Duration::ZERO),
            Scaler::Fixed | Scaler::Program(_) => 0,
        };
        chosen.max(clients.div_ceil(arm.capacity)).clamp(arm.min_nodes, arm.max_nodes)
    }

    /// Creates the autoscaler for this run, and returns it together with the initial number of chat nodes.
    ///
    /// The initial number is normally `replicas`. If the run starts with clients already connected, a
    /// user-defined scaling policy is consulted and may raise the number.
    pub(crate) fn start(&self, mut replicas: u32) -> Result<(Scaling, u32), PolicyFailed> {
        let mut scaling = self.scaling()?;
        if let (Scaling::Program(program), InitialState::Warm) =
            (&mut scaling, self.experiment.initial_state())
        {
            let load = |index: u32| {
                let share = self.demand.initial_clients.saturating_add(index) / replicas;
                Some(Load { connections: share.min(self.arm.capacity), ..Load::default() })
            };
            let room = Observation { replicas, nodes: (0..replicas).map(load).collect(), is_healthy: true };
            replicas = replicas.max(program.decide(&room, Duration::ZERO)?);
        }
        Ok((scaling, replicas))
    }

    pub(crate) fn scaling(&self) -> Result<Scaling, PolicyFailed> {
        let Self { experiment, arm, .. } = self;
        Ok(match &arm.scaler {
            Scaler::Fixed | Scaler::BuiltIn { is_dry_run: true, .. } => Scaling::None,
            Scaler::BuiltIn { policy, schedule, .. } => Scaling::BuiltIn {
                autoscaler: Box::default(),
                policy: policy.clone(),
                min: policy.min,
                schedule: schedule.clone(),
                clock: experiment.load.clock,
            },
            Scaler::Hpa(hpa) => hpa
                .emulator_settings(arm.min_nodes, arm.max_nodes)
                .map(Hpa::new)
                .map_or(Scaling::None, Scaling::Hpa),
            Scaler::Program(policy) => Scaling::Program(PolicyProcess::start(policy, self)?),
            Scaler::Hindsight { lead } => Scaling::Hindsight(self.hindsight(*lead)),
        })
    }
}

impl Scaling {
    pub(crate) fn decide(&mut self, observation: &Observation, now: Duration) -> Result<u32, PolicyFailed> {
        Ok(match self {
            Self::None => observation.replicas,
            Self::BuiltIn { autoscaler, policy, min, schedule, clock } => {
                policy.min = schedule.min_replicas_at(clock.at(now)).clamp(*min, policy.max);
                autoscaler.decide(policy, observation, now).replicas
            }
            Self::Hpa(hpa) => {
                let (ready, connections) = observation.count_nodes_and_connections();
                hpa.decide(Pods { replicas: observation.replicas, ready, connections }, now)
            }
            Self::Program(program) => program.decide(observation, now)?,
            Self::Hindsight(plan) => plan.replicas(now),
        })
    }
}
