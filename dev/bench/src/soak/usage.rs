//! Samples the resource usage of a node, and detects usage that keeps growing.

use std::{fs, os::unix::fs::MetadataExt, path::Path};

use anyhow::Result;

use crate::process::{anonymous_memory, open_descriptor_count};

/// Number of periods into which a run is divided. It is a multiple of three, because thirds are compared.
pub(super) const PERIODS: u32 = 12;
/// Factor by which a peak in the last third of a run may exceed the peak in the middle third. Peaks vary, because the
/// shards take their snapshots at different times.
const MAX_GROWTH_FACTOR: f64 = 1.1;

const MIB: f64 = (1 << 20) as f64;

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct NodeUsage {
    memory_mib: f64,
    descriptors: f64,
    disk_mib: f64,
}

struct Resource {
    /// The unit and name of the resource, as they follow a number in a message.
    name: &'static str,
    value: fn(&NodeUsage) -> f64,
}

const RESOURCES: [Resource; 3] = [
    Resource { name: "MiB of memory", value: |usage| usage.memory_mib },
    Resource { name: "file descriptors", value: |usage| usage.descriptors },
    Resource { name: "MiB on disk", value: |usage| usage.disk_mib },
];

impl NodeUsage {
    pub(super) fn read(pid: u32, data_directory: &Path) -> Result<Self> {
        Ok(Self {
            memory_mib: anonymous_memory(pid)? as f64 / MIB,
            descriptors: open_descriptor_count(pid)? as f64,
            disk_mib: allocated_bytes(data_directory) as f64 / MIB,
        })
    }

    /// Returns the higher usage of each resource.
    pub(super) fn max(self, other: Self) -> Self {
        Self {
            memory_mib: self.memory_mib.max(other.memory_mib),
            descriptors: self.descriptors.max(other.descriptors),
            disk_mib: self.disk_mib.max(other.disk_mib),
        }
    }
}

/// Returns the disk space of a directory tree. Files that the node deletes meanwhile count as empty.
fn allocated_bytes(path: &Path) -> u64 {
    let own_bytes = fs::symlink_metadata(path).map_or(0, |metadata| metadata.blocks() * 512);
    let children = fs::read_dir(path).into_iter().flatten().flatten();
    own_bytes + children.map(|child| allocated_bytes(&child.path())).sum::<u64>()
}

/// Formats one table cell for each resource, with the values of all nodes.
pub(super) fn format_cells(nodes: &[NodeUsage]) -> String {
    let cell = |Resource { value, .. }| {
        nodes.iter().map(|usage| format!("{:.0}", value(usage))).collect::<Vec<_>>().join(", ")
    };
    RESOURCES.map(cell).join(" | ")
}

/// Describes each resource of each node that still grew in the last third of a run. The first third is the warm-up.
///
/// `peaks_by_period` is indexed by period, and then by node.
pub(super) fn find_growth(peaks_by_period: &[Vec<NodeUsage>]) -> Vec<String> {
    let third = peaks_by_period.len() / 3;
    let (middle, last) = peaks_by_period[third..].split_at(third);
    let mut growth = Vec::new();
    for node in 0..peaks_by_period[0].len() {
        for Resource { name, value } in RESOURCES {
            let peak = |periods: &[Vec<NodeUsage>]| {
                periods.iter().map(|nodes| value(&nodes[node])).fold(0.0, f64::max)
            };
            let (before, after) = (peak(middle), peak(last));
            if after > before * MAX_GROWTH_FACTOR {
                growth.push(format!("node {node} grew from {before:.0} to {after:.0} {name}"));
            }
        }
    }
    growth
}

#[cfg(test)]
mod tests {
    use super::*;

    fn growth_of_disk(disk_mib: impl Fn(u32) -> u32) -> Vec<String> {
        let steady = NodeUsage { memory_mib: 30.0, descriptors: 40.0, disk_mib: 100.0 };
        let nodes = |period| vec![steady, NodeUsage { disk_mib: disk_mib(period).into(), ..steady }];
        find_growth(&(0..PERIODS).map(nodes).collect::<Vec<_>>())
    }

    #[test]
    fn a_steady_leak_is_reported_but_not_a_warm_up_or_a_sawtooth() {
        assert_eq!(growth_of_disk(|period| 100 + 5 * period), ["node 1 grew from 135 to 155 MiB on disk"]);
        assert!(growth_of_disk(|period| 20 * period.min(5)).is_empty());
        assert!(growth_of_disk(|period| 100 + 50 * (period % 3)).is_empty());
    }
}
