//! Validates `spec.autoscaling`.

use super::Errors;
use crate::{
    api::{self, DurationText},
    quantity,
    schedule::Schedule,
};

pub(super) fn check(autoscaling: &api::Autoscaling, errors: &mut Errors) {
    check_delay("spec.autoscaling.scaleUpAfter", &autoscaling.scale_up_after, errors);
    check_delay("spec.autoscaling.scaleDownAfter", &autoscaling.scale_down_after, errors);
    if let Some(look_ahead) = &autoscaling.look_ahead {
        check_delay("spec.autoscaling.lookAhead", look_ahead, errors);
    }
    let waiting = autoscaling.objective.as_ref().map(|objective| objective.waiting_percent);
    if waiting.is_some_and(|percent| !api::WAITING_PERCENT_RANGE.contains(&percent)) {
        let (least, most) = api::WAITING_PERCENT_RANGE.into_inner();
        errors.add(
            "spec.autoscaling.objective.waitingPercent",
            format!("write a number from {least} to {most}"),
        );
    }
    if let Err((at, problem)) = Schedule::parse(&autoscaling.schedule) {
        errors.add("spec.autoscaling.schedule", format!("entry {}: {problem}", at + 1));
    }
    if autoscaling.cpu_per_node.as_ref().is_some_and(|cpu| quantity::millicores(cpu).is_none()) {
        let problem = "this is no amount of CPU: write at least 1m, such as 500m";
        errors.add("spec.autoscaling.cpuPerNode", problem.to_owned());
    }
}

fn check_delay(field: &'static str, text: &DurationText, errors: &mut Errors) {
    let span = errors.parse_duration(field, text);
    if span > api::MAX_SCALING_DELAY {
        errors.add(field, format!("{span} is too long: write at most {}", api::MAX_SCALING_DELAY));
    }
}
