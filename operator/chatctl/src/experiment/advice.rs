//! Warnings about experiment settings that are valid but probably unintended.

use super::{
    arm::{Arm, Scaler},
    file::Experiment,
};

pub(super) fn settings_warnings(experiment: &Experiment) -> Vec<String> {
    let reacts = |arm: &Arm| !matches!(arm.scaler, Scaler::Fixed | Scaler::Hindsight { .. });
    let speed = experiment.spec.load.speed;
    let speed = (speed > 1 && experiment.arms.iter().any(reacts)).then(|| {
        format!(
            "Warning: speed {speed} compresses the load, but neither the periods of autoscalers nor the start of nodes: \
             an HPA's 15 s are {} s of the load. Arms compare differently at its own speed, which `simulate` can afford.",
            15 * u64::from(speed)
        )
    });
    let mut stuck = experiment.arms.iter().filter_map(|arm| Some((arm, scale_up_problem(arm)?)));
    let first = stuck.next();
    let stuck = first.map(|(arm, why)| {
        let others = match stuck.count() {
            0 => String::new(),
            count => format!(" The same holds for {count} more."),
        };
        format!("Warning: the arm {} {why}.{others}", arm.name)
    });
    let idle = experiment.arms.iter().find_map(|arm| {
        let (name, field) = (&arm.name, field_without_effect(arm)?);
        Some(format!(
            "Warning: in the arm {name}, room.{field} has no effect: it is about targets, and there is none."
        ))
    });
    speed.into_iter().chain(stuck).chain(idle).collect()
}

/// Returns the path of a field that only affects scaling targets, if the arm sets such a field but has only
/// an objective.
fn field_without_effect(arm: &Arm) -> Option<String> {
    let Scaler::BuiltIn { policy, .. } = &arm.scaler else { return None };
    let has_only_an_objective = policy.objective.is_some()
        && policy.targets == autoscaler::Targets::default()
        && policy.max_delay_ms.is_none();
    let is_about_targets = |field: &String| {
        field.strip_prefix("autoscaling.").is_some_and(|field| {
            ["headroomPercent", "lookAhead", "scaleUpAfter", "scaleDownAfter"].contains(&field)
        })
    };
    arm.field_paths().into_iter().find(is_about_targets).filter(|_| has_only_an_objective)
}

/// Returns an explanation if the arm's autoscaler would not scale up before its nodes are full.
fn scale_up_problem(arm: &Arm) -> Option<String> {
    let capacity = arm.capacity;
    match &arm.scaler {
        Scaler::Hpa(hpa) => hpa.scale_up_threshold().filter(|above| *above >= f64::from(capacity) - 1e-9).map(|above| {
            format!(
                "never grows: with its tolerance, an HPA waits for more than {above:.0} connections a node, and a node \
                 accepts {capacity}. Lower connectionsPerNode or behavior.scaleUp.tolerance"
            )
        }),
        Scaler::BuiltIn { policy, .. } => {
            let with_headroom = u64::from(capacity) * (100 + u64::from(policy.headroom_percent)) / 100;
            let target = policy.targets.connections.filter(|target| u64::from(*target) > with_headroom);
            target.filter(|_| policy.objective.is_none()).map(|target| {
                format!("grows only when clients are refused: its target is {target} connections, and a node accepts {capacity}")
            })
        }
        _ => None,
    }
}
