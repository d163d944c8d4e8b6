//! How many replicas the metric asks for.

use std::ops::RangeInclusive;

use super::{Behavior, Pods, Settings, behavior::TOLERANCE};

/// The type of the metric. Both have an `averageValue` as their target.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Metric {
    /// One sum, as KEDA reports it, which is divided by all replicas.
    External,
    /// A value for each ready pod.
    Pods,
}

/// `None` if there is no metric, which leaves the replicas as they are.
pub(super) fn recommend(settings: &Settings, pods: Pods) -> Option<u32> {
    // This holds for the sum too: the operator reports none for a room of which no node has answered.
    if pods.ready == 0 {
        return None;
    }
    // Kubernetes holds quantities as whole thousandths.
    let sum = u128::from(pods.connections) * 1000;
    let target = f64::from(settings.target) * 1000.0;
    let tolerated = tolerated(settings.behavior.as_ref());
    match settings.metric {
        Metric::External => {
            let ratio = sum as f64 / (target * f64::from(pods.replicas));
            Some(if tolerated.contains(&ratio) { pods.replicas } else { (sum as f64 / target).ceil() as u32 })
        }
        Metric::Pods => {
            let ratio_over = |count: u32| (sum / u128::from(count)) as f64 / target;
            // Pending pods count as idle if the ready ones are above the target, and not at all otherwise.
            let is_above = ratio_over(pods.ready) > 1.0;
            let counted = if is_above { pods.replicas.max(pods.ready) } else { pods.ready };
            let ratio = ratio_over(counted);
            // Pods that were only assumed to be idle are no reason to shrink.
            let stays = tolerated.contains(&ratio) || (is_above && ratio < 1.0);
            Some(if stays { pods.replicas } else { (ratio * f64::from(counted)).ceil() as u32 })
        }
    }
}

/// The ratios of the metric to its target that change nothing.
fn tolerated(behavior: Option<&Behavior>) -> RangeInclusive<f64> {
    let (down, up) = behavior.map_or((TOLERANCE, TOLERANCE), |it| (it.down.tolerance, it.up.tolerance));
    1.0 - as_quantity(down)..=1.0 + as_quantity(up)
}

/// The controller reads 0.7 as 700 times 0.001, which is slightly more. That decides a load at the very edge.
fn as_quantity(tolerance: f64) -> f64 {
    let thousandths = (tolerance * 1000.0).round();
    if thousandths / 1000.0 == tolerance { thousandths * 0.001 } else { tolerance }
}
