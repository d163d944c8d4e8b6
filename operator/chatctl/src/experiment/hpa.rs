//! An emulated HorizontalPodAutoscaler on connections: the algorithm of Kubernetes' horizontal controller with
//! its default settings. A test compares it with the decisions of a real one.

use std::{collections::VecDeque, time::Duration};

use super::file::Hpa;

/// `--horizontal-pod-autoscaler-sync-period`.
const SYNC_PERIOD: Duration = Duration::from_secs(15);
/// `--horizontal-pod-autoscaler-tolerance`.
const TOLERANCE: f64 = 0.1;
/// `periodSeconds` of the default policies.
const POLICY_PERIOD: Duration = Duration::from_secs(15);

#[derive(Clone, Debug)]
pub(crate) struct EmulatedHpa {
    settings: Hpa,
    connections_per_node: u32,
    next_sync: Duration,
    /// The number of nodes that the connections needed at each sync.
    recommendations: VecDeque<(Duration, u32)>,
    /// How each decision changed the number of replicas.
    changes: VecDeque<(Duration, i64)>,
}

impl EmulatedHpa {
    /// `connections_per_node` is the `averageValue` of its metric.
    pub(crate) fn new(settings: &Hpa, connections_per_node: u32) -> Self {
        Self {
            settings: *settings,
            connections_per_node,
            next_sync: SYNC_PERIOD,
            recommendations: VecDeque::new(),
            changes: VecDeque::new(),
        }
    }

    /// Returns the number of replicas to set. `connections` are those of the ready pods.
    pub(crate) fn decide(&mut self, replicas: u32, connections: &[u32], now: Duration) -> u32 {
        if now < self.next_sync || connections.is_empty() {
            return replicas;
        }
        self.next_sync = now + SYNC_PERIOD;
        self.sync(replicas, connections.iter().sum(), connections.len(), now)
    }

    fn sync(&mut self, replicas: u32, total: u32, ready: usize, now: Duration) -> u32 {
        let Hpa { min, max, stabilization, target: _ } = self.settings;
        let ratio = f64::from(total) / (ready as f64 * f64::from(self.connections_per_node));
        let needed = if (ratio - 1.0).abs() <= TOLERANCE {
            replicas
        } else {
            total.div_ceil(self.connections_per_node)
        };
        self.recommendations.retain(|(at, _)| now.saturating_sub(*at) < stabilization);
        self.recommendations.push_back((now, needed));
        let highest = self.recommendations.iter().map(|(_, needed)| *needed).max().unwrap_or(needed);
        let wanted = if needed > replicas { needed } else { highest.min(replicas) };
        let decided = wanted.min(self.most(replicas, now)).clamp(min, max);
        if decided != replicas {
            self.changes.push_back((now, i64::from(decided) - i64::from(replicas)));
        }
        decided
    }

    /// At most twice the replicas that there were a period ago, or four more, whichever is larger.
    fn most(&mut self, replicas: u32, now: Duration) -> u32 {
        // A real one sometimes counts a change of exactly a period ago, and sometimes not.
        self.changes.retain(|(at, _)| now.saturating_sub(*at) < POLICY_PERIOD);
        let changed: i64 = self.changes.iter().map(|(_, change)| change).sum();
        let before = u32::try_from(i64::from(replicas) - changed).unwrap_or_default();
        (2 * before).max(before + 4).max(replicas)
    }
}

#[cfg(test)]
mod tests {
    use super::{super::file::HpaTarget, *};

    fn hpa(stabilization: u64) -> EmulatedHpa {
        let target = HpaTarget::ConnectionsPerNode(100);
        EmulatedHpa::new(&Hpa { min: 1, max: 30, target, stabilization: at(stabilization) }, 100)
    }

    fn at(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    /// Made by kube-controller-manager 1.37.1 and KEDA 2.21, with a sync every 5 s, for a metric that a program set.
    const REAL_DECISIONS: &str = include_str!("hpa-decisions.csv");

    #[test]
    fn it_decides_as_a_real_one() {
        let target = HpaTarget::ConnectionsPerNode(10);
        let mut hpa = EmulatedHpa::new(&Hpa { min: 1, max: 25, target, stabilization: at(30) }, 10);
        for line in REAL_DECISIONS.lines().skip(1) {
            let numbers: Vec<f64> = line.split(',').map(|number| number.parse().unwrap()).collect();
            let (now, connections) = (Duration::from_secs_f64(numbers[0]), numbers[1] as u32);
            let (replicas, decided) = (numbers[2] as u32, numbers[3] as u32);
            // It notes its changes a little later than it measures, which matters if that was a period ago.
            let mut late = hpa.clone();
            late.changes.iter_mut().for_each(|(at, _)| *at += Duration::from_millis(20));
            let fits =
                |hpa: &mut EmulatedHpa| hpa.sync(replicas, connections, replicas as usize, now) == decided;
            hpa = [hpa, late].into_iter().find_map(|mut hpa| fits(&mut hpa).then_some(hpa)).expect(line);
        }
        assert_eq!(REAL_DECISIONS.lines().count(), 68);
    }

    #[test]
    fn it_decides_every_fifteen_seconds_and_limits_its_steps() {
        let mut hpa = hpa(300);
        assert_eq!(hpa.decide(1, &[250], at(14)), 1);
        assert_eq!(hpa.decide(1, &[250], at(15)), 3);
        assert_eq!(hpa.decide(3, &[250, 0, 0], at(20)), 3);
        assert_eq!(hpa.decide(3, &[900, 900, 900], at(30)), 7);
        assert_eq!(hpa.decide(7, &[900; 7], at(45)), 14);
    }

    #[test]
    fn small_differences_change_nothing() {
        assert_eq!(hpa(300).decide(2, &[109, 109], at(15)), 2);
        assert_eq!(hpa(300).decide(2, &[111, 111], at(15)), 3);
        assert_eq!(hpa(0).decide(2, &[91, 91], at(15)), 2);
    }

    #[test]
    fn it_shrinks_to_the_highest_recommendation_of_its_window() {
        let mut hpa = hpa(60);
        assert_eq!(hpa.decide(8, &[100; 8], at(15)), 8);
        assert_eq!(hpa.decide(8, &[50; 8], at(30)), 8);
        assert_eq!(hpa.decide(8, &[10; 8], at(60)), 8);
        assert_eq!(hpa.decide(8, &[10; 8], at(75)), 4);
        assert_eq!(hpa.decide(4, &[20; 4], at(90)), 1);
    }
}
