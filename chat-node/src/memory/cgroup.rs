//! The memory controller of Linux, in both versions.

use std::{
    fs,
    path::{Path, PathBuf},
};

/// The first version has a huge number in place of "max".
const NO_LIMIT: u64 = 1 << 60;

struct Version {
    limit: &'static str,
    usage: &'static str,
    /// The lines of `memory.stat` with caches, which the kernel frees before it kills a process.
    caches: &'static [&'static str],
}

const FIRST: Version = Version {
    limit: "memory.limit_in_bytes",
    usage: "memory.usage_in_bytes",
    caches: &["total_active_file", "total_inactive_file"],
};
const SECOND: Version = Version {
    limit: "memory.max",
    usage: "memory.current",
    caches: &["active_file", "inactive_file", "slab_reclaimable"],
};

/// A cgroup with a memory limit.
pub(super) struct Cgroup {
    pub(super) limit: u64,
    directory: PathBuf,
    version: &'static Version,
}

impl Cgroup {
    pub(super) fn of_process() -> Option<Self> {
        Self::find(Path::new("/sys/fs/cgroup"), &fs::read_to_string("/proc/self/cgroup").ok()?)
    }

    /// Of the process's cgroup and those above it, the one with the lowest limit. In a container, the root is its own.
    fn find(root: &Path, cgroups: &str) -> Option<Self> {
        let hierarchies = cgroups.lines().filter_map(|line| {
            let (controllers, path) = line.split_once(':')?.1.split_once(":/")?;
            match controllers {
                "" => Some((root.to_owned(), path, &SECOND)),
                _ => controllers
                    .split(',')
                    .any(|name| name == "memory")
                    .then(|| (root.join("memory"), path, &FIRST)),
            }
        });
        let limited = hierarchies.flat_map(|(mount, path, version)| {
            Path::new(path).ancestors().filter_map(move |cgroup| {
                let directory = mount.join(cgroup);
                Some(Self { limit: number(&directory.join(version.limit))?, directory, version })
            })
        });
        limited.filter(|cgroup| cgroup.limit < NO_LIMIT).min_by_key(|cgroup| cgroup.limit)
    }

    /// A running container may be resized.
    pub(super) fn reload_limit(&mut self) {
        let Ok(text) = fs::read_to_string(self.directory.join(self.version.limit)) else { return };
        self.limit = text.trim().parse().unwrap_or(NO_LIMIT);
    }

    /// Bytes that the kernel cannot free: of all processes in the cgroup, and its own for their sockets.
    pub(super) fn used(&self) -> Option<u64> {
        let usage = || number(&self.directory.join(self.version.usage));
        let before = usage()?;
        let stat = fs::read_to_string(self.directory.join("memory.stat")).ok()?;
        let caches = stat.lines().filter_map(|line| {
            let (name, bytes) = line.split_once(' ')?;
            bytes.parse::<u64>().ok().filter(|_| self.version.caches.contains(&name))
        });
        // A large file may have left or entered the cache between two reads.
        Some(before.min(usage()?).saturating_sub(caches.sum()))
    }
}

fn number(file: &Path) -> Option<u64> {
    fs::read_to_string(file).ok()?.trim().parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lowest_limit_counts_and_caches_do_not_in_both_versions() {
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
        let find = |cgroups| Cgroup::find(root.path(), cgroups).map(|found| (found.limit, found.used()));
        assert_eq!(find("0::/pod/node\n"), Some((500, Some(130))));
        assert_eq!(find("5:cpu:/pod\n4:memory:/outside/the/container\n0::/\n"), Some((300, Some(50))));
        assert_eq!(find("0::/other\n"), None);
        fs::remove_file(root.path().join("memory/memory.limit_in_bytes")).unwrap();
        assert_eq!(find("4:memory:/free\n"), None);
    }
}
