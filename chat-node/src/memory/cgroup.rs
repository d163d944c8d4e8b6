//! Reads the memory limit and usage from the Linux memory controller, for cgroup v1 and v2.

use std::{
    fs,
    path::{Path, PathBuf},
};

/// Limits at or above this value mean "unlimited". cgroup v1 reports a huge number instead of "max".
const UNLIMITED_BYTES: u64 = 1 << 60;

/// The file names and statistics keys of the memory controller in one cgroup version.
struct CgroupVersion {
    limit_file: &'static str,
    usage_file: &'static str,
    /// The keys in `memory.stat` that count caches, which the kernel reclaims before it kills a process.
    reclaimable_keys: &'static [&'static str],
}

const CGROUP_V1: CgroupVersion = CgroupVersion {
    limit_file: "memory.limit_in_bytes",
    usage_file: "memory.usage_in_bytes",
    reclaimable_keys: &["total_active_file", "total_inactive_file"],
};
const CGROUP_V2: CgroupVersion = CgroupVersion {
    limit_file: "memory.max",
    usage_file: "memory.current",
    reclaimable_keys: &["active_file", "inactive_file", "slab_reclaimable"],
};

/// A cgroup with a memory limit.
pub(super) struct Cgroup {
    pub(super) limit: u64,
    directory: PathBuf,
    version: &'static CgroupVersion,
}

impl Cgroup {
    pub(super) fn for_current_process() -> Option<Self> {
        Self::find_most_restrictive(
            Path::new("/sys/fs/cgroup"),
            &fs::read_to_string("/proc/self/cgroup").ok()?,
        )
    }

    /// Returns the cgroup with the lowest memory limit among the process's cgroup and its ancestors, or
    /// `None` if none has a limit.
    ///
    /// `cgroups` is the content of `/proc/self/cgroup`. Inside a container, `root` is the container's own
    /// cgroup.
    fn find_most_restrictive(root: &Path, cgroups: &str) -> Option<Self> {
        let hierarchies = cgroups.lines().filter_map(|line| {
            let (controllers, path) = line.split_once(':')?.1.split_once(":/")?;
            match controllers {
                "" => Some((root.to_owned(), path, &CGROUP_V2)),
                _ => controllers
                    .split(',')
                    .any(|name| name == "memory")
                    .then(|| (root.join("memory"), path, &CGROUP_V1)),
            }
        });
        let limited = hierarchies.flat_map(|(mount, path, version)| {
            Path::new(path).ancestors().filter_map(move |cgroup| {
                let directory = mount.join(cgroup);
                Some(Self { limit: read_number(&directory.join(version.limit_file))?, directory, version })
            })
        });
        limited.filter(|cgroup| cgroup.limit < UNLIMITED_BYTES).min_by_key(|cgroup| cgroup.limit)
    }

    /// Reads the memory limit again, because a running container can be resized.
    pub(super) fn reload_limit(&mut self) {
        let Ok(text) = fs::read_to_string(self.directory.join(self.version.limit_file)) else { return };
        self.limit = text.trim().parse().unwrap_or(UNLIMITED_BYTES);
    }

    /// Returns the cgroup's memory usage in bytes, excluding reclaimable caches. Returns `None` if it cannot
    /// be read.
    ///
    /// The usage covers all processes in the cgroup and the kernel's memory for their sockets.
    pub(super) fn used_bytes(&self) -> Option<u64> {
        let usage = || read_number(&self.directory.join(self.version.usage_file));
        let before = usage()?;
        let stat = fs::read_to_string(self.directory.join("memory.stat")).ok()?;
        let caches = stat.lines().filter_map(|line| {
            let (name, bytes) = line.split_once(' ')?;
            bytes.parse::<u64>().ok().filter(|_| self.version.reclaimable_keys.contains(&name))
        });
        // Use the lower of two readings, because a large file may have entered or left the page cache in
        // between.
        Some(before.min(usage()?).saturating_sub(caches.sum()))
    }
}

fn read_number(file: &Path) -> Option<u64> {
    fs::read_to_string(file).ok()?.trim().parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_the_lowest_limit_and_excludes_caches_in_v1_and_v2() {
        let root = tempfile::tempdir().unwrap();
        let files = [
            ("pod/memory.max", "500\n"),
            ("pod/memory.current", "490\n"),
            (
                "pod/memory.stat",
                "anon 100\nfile 370\ninactive_file 300\nactive_file 50\nslab_reclaimable 10\n",
            ),
            ("pod/node/memory.max", "max\n"),
            ("memory/memory.limit_in_bytes", "300\n"),
            ("memory/memory.usage_in_bytes", "280\n"),
            ("memory/memory.stat", "active_file 1\ntotal_inactive_file 200\ntotal_active_file 30\n"),
            ("memory/free/memory.limit_in_bytes", "9223372036854771712\n"),
        ];
        for (file, text) in files {
            let file = root.path().join(file);
            fs::create_dir_all(file.parent().unwrap()).and_then(|()| fs::write(file, text)).unwrap();
        }
        let find = |cgroups| {
            Cgroup::find_most_restrictive(root.path(), cgroups).map(|found| (found.limit, found.used_bytes()))
        };
        assert_eq!(find("0::/pod/node\n"), Some((500, Some(130))));
        assert_eq!(find("5:cpu:/pod\n4:memory:/outside/the/container\n0::/\n"), Some((300, Some(50))));
        assert_eq!(find("0::/other\n"), None);
        fs::remove_file(root.path().join("memory/memory.limit_in_bytes")).unwrap();
        assert_eq!(find("4:memory:/free\n"), None);
    }
}
