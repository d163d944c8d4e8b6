//! Warnings about experiment settings that are valid but probably unintended.

use super::{
    arm::{Arm, Scaler},
    file::Experiment,
};

/// Returns a warning for each kind of questionable setting in the experiment.
pub(super) fn settings_warnings(experiment: &Experiment) -> Vec<String> {
    let warnings = [
        speed_warning(experiment),
        scale_up_warning(&experiment.arms),
        ignored_field_warning(&experiment.arms),
    ];
    warnings.into_iter().flatten().collect()
}

/// Returns a warning if the load is sped up while an autoscaler still runs in real time.
fn speed_warning(experiment: &Experiment) -> Option<String> {
    let has_autoscaler = |arm: &Arm| !matches!(arm.scaler, Scaler::Fixed | Scaler::Hindsight { .. });
    let speed = experiment.spec.load.speed;
    (speed > 1 && experiment.arms.iter().any(has_autoscaler)).then(|| {
        format!(
            "Warning: speed {speed} speeds up the load, but not autoscalers or node startup. An HPA's 15 s sync period \
             covers {} s of the original load, so the arms may rank differently than at speed 1. Use `simulate` to \
             compare them at speed 1.",
            15 * u64::from(speed)
        )
    })
}

/// Returns a warning if any autoscaler would not scale up before its chat nodes are full.
fn scale_up_warning(arms: &[Arm]) -> Option<String> {
    let mut affected = arms.iter().filter_map(|arm| Some((arm, describe_scale_up_problem(arm)?)));
    let (arm, problem) = affected.next()?;
    let others = match affected.count() {
        0 => String::new(),
        1 => " 1 more arm also fails to scale up in time.".to_owned(),
        count => format!(" {count} more arms also fail to scale up in time."),
    };
    Some(format!("Warning: the arm {} {problem}.{others}", arm.name))
}

/// Returns a warning about the first autoscaling field that is set but has no effect.
fn ignored_field_warning(arms: &[Arm]) -> Option<String> {
    arms.iter().find_map(|arm| {
        let field = find_ignored_field(arm)?;
        Some(format!(
            "Warning: in the arm {}, room.{field} has no effect. It only applies to targets such as \
             connectionsPerNode, and the arm sets none.",
            arm.name
        ))
    })
}

/// Returns the path of an autoscaling field that is set but has no effect.
///
/// Fields such as `headroomPercent` only apply to metric targets. An autoscaler that has only an `objective`
/// ignores them.
fn find_ignored_field(arm: &Arm) -> Option<String> {
    let Scaler::BuiltIn { policy, .. } = &arm.scaler else { return None };
    let has_only_an_objective = policy.objective.is_some()
        && policy.targets == autoscaler::Targets::default()
        && policy.max_delay_ms.is_none();
    let applies_to_targets = |field: &String| {
        field.strip_prefix("autoscaling.").is_some_and(|field| {
            ["headroomPercent", "lookAhead", "scaleUpAfter", "scaleDownAfter"].contains(&field)
        })
    };
    arm.explicit_field_paths().into_iter().find(applies_to_targets).filter(|_| has_only_an_objective)
}

/// Checks whether an experiment arm's autoscaler scales up too late, once its chat nodes are already full, or
/// never. Returns a description of the problem, if any.
fn describe_scale_up_problem(arm: &Arm) -> Option<String> {
    let capacity = arm.capacity;
    match &arm.scaler {
        Scaler::Hpa(hpa) => {
            let threshold = hpa.scale_up_threshold()?;
            let is_unreachable = threshold >= f64::from(capacity) - 1e-9;
            is_unreachable.then(|| {
                format!(
                    "never grows: including its tolerance, the HPA only scales up above {threshold:.0} connections per \
                     node, but a node accepts at most {capacity}. Lower connectionsPerNode or behavior.scaleUp.tolerance"
                )
            })
        }
        Scaler::BuiltIn { policy, .. } => {
            let with_headroom = u64::from(capacity) * (100 + u64::from(policy.headroom_percent)) / 100;
            let target = policy.targets.connections.filter(|target| u64::from(*target) > with_headroom);
            target.filter(|_| policy.objective.is_none()).map(|target| {
                format!(
                    "only scales up once clients are rejected: its target is {target} connections per node, but a node \
                     accepts at most {capacity}"
                )
            })
        }
        _ => None,
    }
}
