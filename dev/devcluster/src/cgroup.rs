//! Manages the cluster's cgroups. Every cluster process belongs to a machine's cgroup, which is used to list,
//! freeze and kill that machine's processes.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use host::ProgressTimeout;
use rustix::process::{Pid, Signal, kill_process};

use crate::layout::ROOT_CGROUP;

/// Maximum time to wait without progress while freezing or killing a machine's processes.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);

/// The cgroup hierarchies mounted on the host. cgroup v1 has several hierarchies, and cgroup v2 has one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Cgroups {
    hierarchies: Vec<PathBuf>,
    unified: bool,
}

impl Cgroups {
    pub(crate) fn detect() -> Result<Self> {
        Self::parse(&fs::read_to_string("/proc/self/mountinfo").context("cannot read /proc/self/mountinfo")?)
    }

    /// Creates a fake cgroup hierarchy in `directory`, with one machine that contains the given process IDs.
    #[cfg(test)]
    pub(crate) fn for_tests(directory: &Path, pids: &str) -> Self {
        let machine = directory.join(ROOT_CGROUP).join("machine");
        fs::create_dir_all(&machine).and_then(|()| fs::write(machine.join("cgroup.procs"), pids)).unwrap();
        Self { hierarchies: vec![directory.to_owned()], unified: true }
    }

    fn parse(mountinfo: &str) -> Result<Self> {
        let mut version1 = BTreeSet::new();
        let mut version2 = BTreeSet::new();
        for line in mountinfo.lines() {
            let Some((left, right)) = line.split_once(" - ") else { continue };
            let Some(path) = left.split(' ').nth(4) else { continue };
            match right.split(' ').next() {
                Some("cgroup") => version1.insert(PathBuf::from(path)),
                Some("cgroup2") => version2.insert(PathBuf::from(path)),
                _ => false,
            };
        }
        // If both versions are mounted, v1 has the controllers, but runc creates cgroups in both.
        if !version1.is_empty() {
            version1.append(&mut version2);
            return Ok(Self { hierarchies: version1.into_iter().collect(), unified: false });
        }
        match version2.into_iter().next() {
            Some(path) => Ok(Self { hierarchies: vec![path], unified: true }),
            None => bail!("no cgroup file system is mounted; mount it (systemd does) and try again"),
        }
    }

    /// Creates a machine's cgroups, including a `system` child cgroup for its daemons.
    ///
    /// The kubelet creates the cgroups for pods.
    pub(crate) fn create(&self, machine: &str) -> Result<()> {
        for hierarchy in &self.hierarchies {
            let mut dir = hierarchy.clone();
            for part in [ROOT_CGROUP, machine, "system"] {
                if self.unified {
                    delegate_controllers(&dir);
                }
                let parent = dir.clone();
                dir.push(part);
                fs::create_dir_all(&dir)
                    .with_context(|| format!("cannot create the cgroup {}", dir.display()))?;
                // A process cannot join a cpuset that has no CPUs or memory nodes, so copy the parent's.
                for file in ["cpuset.cpus", "cpuset.mems"] {
                    if !self.unified && dir.join(file).exists() {
                        fs::write(dir.join(file), fs::read(parent.join(file))?)
                            .with_context(|| format!("cannot set {} of {}", file, dir.display()))?;
                    }
                }
            }
        }
        Ok(())
    }

    /// Moves the calling process into a machine's `system` cgroup.
    pub(crate) fn join(&self, machine: &str) -> Result<()> {
        for hierarchy in &self.hierarchies {
            let procs = hierarchy.join(ROOT_CGROUP).join(machine).join("system/cgroup.procs");
            fs::write(&procs, "0").with_context(|| format!("cannot join {}", procs.display()))?;
        }
        Ok(())
    }

    /// Returns the PIDs of all processes in the cgroups of `machine`, as seen from the host's PID namespace.
    pub(crate) fn process_ids(&self, machine: &str) -> BTreeSet<i32> {
        let mut found = BTreeSet::new();
        for hierarchy in &self.hierarchies {
            collect_processes(&hierarchy.join(ROOT_CGROUP).join(machine), &mut found);
        }
        found
    }

    /// Returns the names of all machines that have cgroups, whether or not they are running.
    pub(crate) fn machine_names(&self) -> BTreeSet<String> {
        let dirs = self.hierarchies.iter().flat_map(|hierarchy| child_cgroups(&hierarchy.join(ROOT_CGROUP)));
        dirs.filter_map(|dir| Some(dir.file_name()?.to_str()?.to_owned())).collect()
    }

    pub(crate) fn set_frozen(&self, machine: &str, frozen: bool) -> Result<()> {
        let (file, value, wanted) = match (self.unified, frozen) {
            (true, true) => ("cgroup.freeze", "1", "1"),
            (true, false) => ("cgroup.freeze", "0", "0"),
            (false, true) => ("freezer.state", "FROZEN", "FROZEN"),
            (false, false) => ("freezer.state", "THAWED", "THAWED"),
        };
        let Some(path) = self.control_file(machine, file) else {
            bail!("the machine {machine} has no cgroup to freeze; is it powered on?");
        };
        let mut patience = ProgressTimeout::new(STALL_TIMEOUT, Instant::now());
        loop {
            fs::write(&path, value).with_context(|| format!("cannot write {}", path.display()))?;
            if fs::read_to_string(&path)?.trim() == wanted {
                return Ok(());
            }
            patience
                .observe("", Instant::now())
                .with_context(|| format!("gave up waiting for {} to become {value}", path.display()))?;
            thread::sleep(Duration::from_millis(10));
        }
    }

    pub(crate) fn is_frozen(&self, machine: &str) -> bool {
        let file = if self.unified { "cgroup.freeze" } else { "freezer.state" };
        let state = self.control_file(machine, file).and_then(|path| fs::read_to_string(path).ok());
        matches!(state.as_deref().map(str::trim), Some("1" | "FROZEN" | "FREEZING"))
    }

    /// Kills all of a machine's processes with SIGKILL and removes its cgroups.
    pub(crate) fn destroy(&self, machine: &str) -> Result<()> {
        let mut patience = ProgressTimeout::new(STALL_TIMEOUT, Instant::now());
        loop {
            let alive = self.process_ids(machine);
            for &id in &alive {
                // An error means that the process has already exited.
                let _ = Pid::from_raw(id).map(|pid| kill_process(pid, Signal::KILL));
            }
            // Frozen processes do not exit until they are thawed.
            if self.is_frozen(machine) {
                self.set_frozen(machine, false)?;
            }
            let mut left = Vec::new();
            if alive.is_empty() {
                for hierarchy in &self.hierarchies {
                    remove_tree(&hierarchy.join(ROOT_CGROUP).join(machine), &mut left);
                }
                if left.is_empty() {
                    return Ok(());
                }
            }
            let state = format!("remaining processes {alive:?}, remaining cgroups {left:?}");
            patience
                .observe(&state, Instant::now())
                .with_context(|| format!("cannot stop {machine}: {state}"))?;
            thread::sleep(Duration::from_millis(10));
        }
    }

    /// Removes the cluster's root cgroup. All machines must have been destroyed first.
    pub(crate) fn remove_root(&self) -> Result<()> {
        for hierarchy in &self.hierarchies {
            let dir = hierarchy.join(ROOT_CGROUP);
            if dir.exists() {
                fs::remove_dir(&dir)
                    .with_context(|| format!("cannot remove the cgroup {}", dir.display()))?;
            }
        }
        Ok(())
    }

    /// Returns the paths of the cluster's root cgroups that still exist.
    pub(crate) fn existing_roots(&self) -> Vec<PathBuf> {
        self.hierarchies
            .iter()
            .map(|hierarchy| hierarchy.join(ROOT_CGROUP))
            .filter(|dir| dir.exists())
            .collect()
    }

    fn control_file(&self, machine: &str, file: &str) -> Option<PathBuf> {
        let paths =
            self.hierarchies.iter().map(|hierarchy| hierarchy.join(ROOT_CGROUP).join(machine).join(file));
        paths.into_iter().find(|path| path.exists())
    }
}

/// Enables all available controllers for the children of a v2 cgroup.
fn delegate_controllers(dir: &Path) {
    let Ok(controllers) = fs::read_to_string(dir.join("cgroup.controllers")) else { return };
    for controller in controllers.split_whitespace() {
        // Write each controller separately: a write fails as a whole if any controller cannot be enabled.
        drop(fs::write(dir.join("cgroup.subtree_control"), format!("+{controller}")));
    }
}

fn child_cgroups(dir: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    entries
        .filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()))
        .map(|entry| entry.path())
        .collect()
}

fn collect_processes(dir: &Path, found: &mut BTreeSet<i32>) {
    let procs = fs::read_to_string(dir.join("cgroup.procs")).unwrap_or_default();
    // Processes outside of our PID namespace are listed as 0.
    found.extend(procs.lines().filter_map(|line| line.parse::<i32>().ok()).filter(|&id| id > 0));
    for child in child_cgroups(dir) {
        collect_processes(&child, found);
    }
}

fn remove_tree(dir: &Path, remaining: &mut Vec<PathBuf>) {
    for child in child_cgroups(dir) {
        remove_tree(&child, remaining);
    }
    if dir.exists() && fs::remove_dir(dir).is_err() {
        remaining.push(dir.to_owned());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn version_1_is_used_if_both_are_mounted() {
        let cgroups = Cgroups::parse(
            "36 31 0:33 / /sys/fs/cgroup/pids rw - cgroup cgroup rw,pids\n\
             37 31 0:34 / /sys/fs/cgroup/freezer rw - cgroup cgroup rw,freezer\n\
             41 31 0:38 / /sys/fs/cgroup/unified rw - cgroup2 cgroup2 rw\n",
        )
        .unwrap();
        let names = ["freezer", "pids", "unified"];
        let paths = names.map(|name| Path::new("/sys/fs/cgroup").join(name)).to_vec();
        assert_eq!(cgroups, Cgroups { hierarchies: paths, unified: false });
    }

    #[test]
    fn version_2_alone_is_unified() {
        let cgroups =
            Cgroups::parse("41 31 0:38 / /sys/fs/cgroup rw shared:9 - cgroup2 cgroup2 rw\n").unwrap();
        assert_eq!(cgroups, Cgroups { hierarchies: vec!["/sys/fs/cgroup".into()], unified: true });
    }

    #[test]
    fn no_cgroups_is_an_error() {
        assert!(Cgroups::parse("23 1 254:0 / / rw - ext4 /dev/vda rw\n").is_err());
    }
}
