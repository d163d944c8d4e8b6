//! Samples the resource usage of a node, and detects usage that keeps growing.

use std::{fs, os::unix::fs::MetadataExt, path::Path};

use anyhow::Result;

use crate::process::{anonymous_memory, open_descriptor_count};

/// Number of periods into which a run is divided. It is a multiple of three, because thirds are compared.
pub(super) const PERIODS: u32 = 12;
/// Factor by which the usage in the last third of a run may exceed the earlier usage.
const MAX_GROWTH_FACTOR: f64 = 1.1;

const MIB: f64 = (1 << 20) as f64;

#[derive(Clone, Copy, Debug)]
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
}

/// Returns the disk space of a directory tree. Files that the node deletes meanwhile count as empty.
fn allocated_bytes(path: &Path) -> u64 {
    let own_bytes = fs::symlink_metadata(path).map_or(0, |metadata| metadata.blocks() * 512);
    let children = fs::read_dir(path).into_iter().flatten().flatten();
    own_bytes + children.map(|child| allocated_bytes(&child.path())).sum::<u64>()
}

/// The samples of one period, indexed by node.
pub(super) type Period = Vec<Vec<NodeUsage>>;

/// Returns the lowest and the highest usage of `resource` on `node` in `periods`.
fn range(periods: &[Period], node: usize, resource: &Resource) -> (f64, f64) {
    let values = periods.iter().flat_map(|period| &period[node]).map(resource.value);
    values.fold((f64::INFINITY, 0.0), |(lowest, highest), value| (lowest.min(value), highest.max(value)))
}

/// Formats one table cell for each resource, with the range of each node.
pub(super) fn format_cells(period: &Period) -> String {
    let cell = |resource| {
        let ranges = (0..period.len()).map(|node| range(std::slice::from_ref(period), node, &resource));
        ranges.map(|(lowest, highest)| format!("{lowest:.0}–{highest:.0}")).collect::<Vec<_>>().join(", ")
    };
    RESOURCES.map(cell).join(" | ")
}

/// Describes each resource of each node that still grew in the last third of a run.
///
/// Snapshots make the usage a sawtooth with irregular peaks, so a small leak shows only in the troughs. The troughs of
/// the first third are ignored, because the buffers are still filling.
pub(super) fn find_growth(periods: &[Period]) -> Vec<String> {
    let third = periods.len() / 3;
    let (earlier, last) = periods.split_at(2 * third);
    let mut growth = Vec::new();
    for node in 0..periods[0].len() {
        for resource in &RESOURCES {
            let (earlier_trough, _) = range(&earlier[third..], node, resource);
            let (_, earlier_peak) = range(earlier, node, resource);
            let (trough, peak) = range(last, node, resource);
            for (kind, before, after) in [("trough", earlier_trough, trough), ("peak", earlier_peak, peak)] {
                if after > before * MAX_GROWTH_FACTOR {
                    growth.push(format!(
                        "node {node}: the {kind} grew from {before:.0} to {after:.0} {}",
                        resource.name
                    ));
                }
            }
        }
    }
    growth
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the growth in a run in which `disk_mib` gives the second node's trough and peak in each period.
    fn growth_of_disk(disk_mib: impl Fn(u32) -> [u32; 2]) -> Vec<String> {
        let steady = NodeUsage { memory_mib: 30.0, descriptors: 40.0, disk_mib: 100.0 };
        let samples = |period| disk_mib(period).map(|mib| NodeUsage { disk_mib: mib.into(), ..steady });
        let nodes = |period| vec![vec![steady], samples(period).to_vec()];
        find_growth(&(0..PERIODS).map(nodes).collect::<Vec<_>>())
    }

    #[test]
    fn rising_troughs_and_peaks_are_reported() {
        let troughs = growth_of_disk(|period| [100 + 5 * period, 300]);
        assert_eq!(troughs, ["node 1: the trough grew from 120 to 140 MiB on disk"]);
        let peaks = growth_of_disk(|period| [100, 100 + 5 * period]);
        assert_eq!(peaks, ["node 1: the peak grew from 135 to 155 MiB on disk"]);
    }

    #[test]
    fn a_warm_up_and_irregular_peaks_are_no_growth() {
        assert!(growth_of_disk(|period| [20 * period.min(4); 2]).is_empty());
        assert!(growth_of_disk(|period| [100, if period % 8 == 1 { 200 } else { 150 }]).is_empty());
    }
}
