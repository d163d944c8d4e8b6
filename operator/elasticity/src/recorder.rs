//! Records the per-second samples of a run.
//!
//! The metrics use every sample. The stored time series are downsampled by keeping the worst sample of each
//! interval, so that load spikes and outages stay visible.

use std::{collections::VecDeque, sync::Arc};

use crate::{
    decision::ScalingDecision,
    metrics::{MetricsAccumulator, MetricsConfig, Summary},
    sample::{Node, Sample, Totals},
};

/// Maximum number of nodes in a sample. In a larger room, samples omit the per-node connection counts.
const MAX_NODES_PER_SAMPLE: usize = 20;
/// Maximum number of node start times recorded per run.
const MAX_RECORDED_START_TIMES: usize = 100;

/// The name and connection count of each node.
type NodeConnections = Vec<(Arc<str>, u32)>;

/// Downsampling intervals, in seconds, for [`Recording::samples`] and [`Recording::rows`]. One sample is kept
/// per interval.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Intervals {
    pub samples: usize,
    pub rows: usize,
}

#[derive(Clone, Debug)]
pub struct Recording {
    pub summary: Summary,
    pub samples: Vec<Sample>,
    /// Time series of room-wide totals. It has a finer resolution than `samples`, but no per-node data.
    pub rows: Vec<Totals>,
    /// Duration of each scale-up, in seconds, from the request until the new nodes were serving.
    pub scale_up_seconds: Vec<f64>,
    /// The scaling decisions, in chronological order.
    pub decisions: Vec<ScalingDecision>,
}

#[derive(Clone, Debug)]
pub struct Recorder {
    config: MetricsConfig,
    intervals: Intervals,
    sample_count: usize,
    metrics: MetricsAccumulator,
    samples: Vec<(Totals, NodeConnections)>,
    rows: Vec<Totals>,
    starts: StartTimeTracker,
    decisions: Vec<ScalingDecision>,
}

impl Recorder {
    pub fn new(config: MetricsConfig, intervals: Intervals) -> Self {
        let (metrics, samples, rows, starts, decisions) = Default::default();
        Self { config, intervals, sample_count: 0, metrics, samples, rows, starts, decisions }
    }

    /// Records the sample for one second. `replicas` is the room's desired replica count.
    pub fn record(&mut self, totals: Totals, nodes: &[Node], replicas: u32) {
        self.metrics.add(&self.config, &totals, nodes, replicas);
        self.starts.record(&totals);
        match self.rows.get_mut(self.sample_count / self.intervals.rows) {
            Some(row) if totals.is_worse_than(row) => *row = totals,
            Some(_) => {}
            None => self.rows.push(totals),
        }
        let at = self.sample_count / self.intervals.samples;
        if self.samples.get(at).is_none_or(|(worst, _)| totals.is_worse_than(worst)) {
            let shown = if nodes.len() <= MAX_NODES_PER_SAMPLE { nodes } else { &[] };
            self.samples.truncate(at);
            self.samples
                .push((totals, shown.iter().map(|node| (node.name.clone(), node.connections)).collect()));
        }
        self.sample_count += 1;
    }

    /// Records a scaling decision. A decision that leaves the replica count unchanged is ignored.
    pub fn record_decision(&mut self, decision: ScalingDecision) {
        if decision.from != decision.to {
            self.decisions.push(decision);
        }
    }

    /// Records the autoscaler's current forecast, for the forecast error metric.
    ///
    /// Call this at most once per second, after [`Self::record`], whether or not the room scales.
    pub fn record_forecast(&mut self, forecast: &autoscaler::Forecast) {
        self.metrics.add_forecast(forecast);
    }

    pub fn finish(self, reconnects: u64) -> Recording {
        let sample = |(totals, nodes): (_, Vec<_>)| Sample { totals, nodes: nodes.into_iter().collect() };
        Recording {
            summary: self.metrics.summary(&self.config, reconnects),
            samples: self.samples.into_iter().map(sample).collect(),
            rows: self.rows,
            scale_up_seconds: self.starts.measured,
            decisions: self.decisions,
        }
    }
}

/// Measures the time from each scale-up of a room until the new nodes are serving.
#[derive(Clone, Debug, Default)]
pub struct StartTimeTracker {
    last: Option<Totals>,
    /// Scale-ups that have not completed yet, as `(requested replicas, request time in seconds)`.
    pending_scale_ups: VecDeque<(u32, f64)>,
    pub measured: Vec<f64>,
}

impl StartTimeTracker {
    pub fn record(&mut self, totals: &Totals) {
        self.pending_scale_ups.retain(|(size, _)| *size <= totals.running);
        let grown = self.last.replace(*totals).filter(|last| totals.running > last.running);
        if let Some(last) =
            grown.filter(|_| self.measured.len() + self.pending_scale_ups.len() < MAX_RECORDED_START_TIMES)
        {
            // The node was requested right after the previous sample.
            self.pending_scale_ups.push_back((totals.running, last.seconds));
        }
        while let Some((_, at)) = self.pending_scale_ups.pop_front_if(|(size, _)| *size <= totals.serving) {
            self.measured.push(totals.seconds - at);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metrics::tests::totals;

    #[test]
    fn downsampling_preserves_a_short_spike() {
        let config = MetricsConfig { capacity: 100, ..MetricsConfig::default() };
        let mut recorder = Recorder::new(config, Intervals { samples: 87, rows: 1 });
        for second in 1..=86_400 {
            let clients = if second == 40_000 { 900 } else { 50 };
            recorder.record(totals(second.into(), clients, clients.min(100), 1), &[], 1);
        }
        let Recording { samples, rows, .. } = recorder.finish(0);
        assert_eq!((samples.len(), rows.len()), (994, 86_400));
        assert!(samples.iter().any(|sample| sample.totals == totals(40_000.0, 900, 100, 1)));
    }

    #[test]
    fn start_time_is_measured_from_the_decision_until_the_node_serves() {
        let mut starts = StartTimeTracker::default();
        for (second, (serving, running)) in (1..).zip([(1, 1), (1, 2), (1, 3), (2, 3), (2, 2), (3, 3)]) {
            starts.record(&Totals { running, ..totals(second.into(), 0, 0, serving) });
        }
        assert_eq!(
            starts.measured,
            [3.0, 1.0],
            "the third node was stopped before it served, and started again"
        );
    }
}
