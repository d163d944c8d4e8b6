//! A machine: network, mount and PID namespaces, with an init process that keeps its daemons
//! running.
//!
//! Its mounts and its network are removed with its namespaces when its processes end, in whatever
//! way. Only its directory and its empty cgroups remain.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Write as _;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, bail};
use serde::{Deserialize, Serialize};

use crate::cgroup::Cgroups;
use crate::layout::machine_dir;
use crate::process::{SHORT, run};
use crate::wait::Wait;

pub(crate) mod init;

/// Path of the program cache inside a machine, whose own `/run` and `/var/lib` hide those of the
/// host.
pub(crate) const TOOLS_MOUNT: &str = "/run/devcluster-tools";

/// The configuration of a machine. A running machine is restarted if its spec changes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct MachineSpec {
    pub name: String,
    /// The host's program cache, mounted at [`TOOLS_MOUNT`].
    pub tools: PathBuf,
    /// Directories of this machine that are mounted over those of the system: `(inside, source)`.
    pub mounts: Vec<(PathBuf, PathBuf)>,
    /// Host-wide kernel settings that daemons check and would change. They see these values
    /// instead, and the host's stay as they are.
    pub pretended_sysctls: BTreeMap<String, String>,
    /// Kernel settings of this machine's network namespace.
    pub sysctls: BTreeMap<String, String>,
    /// Contents of the daemons' configuration files, by path in the machine's directory.
    pub files: BTreeMap<PathBuf, String>,
    pub daemons: Vec<Daemon>,
}

impl MachineSpec {
    /// A machine with a network namespace but no daemons.
    pub(crate) fn bare(name: &str, tools: &Path) -> Self {
        Self {
            name: name.to_owned(),
            tools: tools.to_owned(),
            mounts: Vec::new(),
            pretended_sysctls: BTreeMap::new(),
            sysctls: BTreeMap::new(),
            files: BTreeMap::new(),
            daemons: Vec::new(),
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Daemon {
    pub name: String,
    pub program: PathBuf,
    pub args: Vec<String>,
    pub env: BTreeMap<String, String>,
    /// The daemon starts once this endpoint accepts connections.
    pub after: Option<Endpoint>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Endpoint {
    UnixSocket(PathBuf),
    Tcp(SocketAddr),
}

/// Paths of the files in a machine's directory through which the machine and the commands
/// communicate.
#[derive(Debug, Clone)]
pub(crate) struct MachineFiles {
    pub dir: PathBuf,
}

impl MachineFiles {
    pub(crate) fn of(machine: &str) -> Self {
        Self { dir: machine_dir(machine) }
    }

    pub(crate) fn spec(&self) -> PathBuf {
        self.dir.join("machine.json")
    }

    /// Contains the process id, as seen by the host, of the process that holds the machine's
    /// namespaces.
    pub(crate) fn pid(&self) -> PathBuf {
        self.dir.join("pid")
    }

    /// Created by the init process once its mounts are set up.
    pub(crate) fn mounted(&self) -> PathBuf {
        self.dir.join("mounted")
    }

    /// Created from outside once the network is set up; then the daemons start.
    pub(crate) fn connected(&self) -> PathBuf {
        self.dir.join("connected")
    }

    /// While this file exists, the daemon is killed and not restarted.
    pub(crate) fn hold(&self, daemon: &str) -> PathBuf {
        self.dir.join("hold").join(daemon)
    }

    pub(crate) fn log(&self, daemon: &str) -> PathBuf {
        self.dir.join("log").join(format!("{daemon}.log"))
    }

    /// Has a line for each time that the daemon ended by itself, or could not be started.
    pub(crate) fn exits(&self, daemon: &str) -> PathBuf {
        self.log(daemon).with_extension("exits")
    }

    pub(crate) fn note_exit(&self, daemon: &str, reason: &str) -> std::io::Result<()> {
        let mut file = File::options().create(true).append(true).open(self.exits(daemon))?;
        file.write_all(format!("{reason}\n").as_bytes())
    }
}

/// Process id of the process that holds the machine's namespaces; `None` if the machine is not
/// running.
pub(crate) fn running(cgroups: &Cgroups, machine: &str) -> Option<i32> {
    let pid: i32 = fs::read_to_string(MachineFiles::of(machine).pid()).ok()?.trim().parse().ok()?;
    // Another process that has the same id by now is not in the machine's cgroup.
    cgroups.processes(machine).contains(&pid).then_some(pid)
}

/// Whether the machine was started with exactly this spec.
pub(crate) fn runs_spec(spec: &MachineSpec) -> bool {
    let text = fs::read_to_string(MachineFiles::of(&spec.name).spec()).unwrap_or_default();
    serde_json::from_str::<MachineSpec>(&text).is_ok_and(|old| old == *spec)
}

/// Creates the machine's namespaces; returns the id of the process that holds them. Its daemons
/// start only after [`release`].
pub(crate) fn boot(program: &Path, cgroups: &Cgroups, spec: &MachineSpec) -> Result<i32> {
    let files = MachineFiles::of(&spec.name);
    // Remove what a crash may have left of this machine.
    power_off(cgroups, &spec.name)?;
    cgroups.create(&spec.name)?;
    for dir in ["log", "hold"] {
        fs::create_dir_all(files.dir.join(dir))
            .with_context(|| format!("cannot create {}", files.dir.join(dir).display()))?;
    }
    for (_, source) in &spec.mounts {
        fs::create_dir_all(source).with_context(|| format!("cannot create {}", source.display()))?;
    }
    for (name, text) in &spec.files {
        write_file(&files.dir.join(name), text)?;
    }
    for marker in [files.mounted(), files.connected()] {
        remove_if_there(&marker)?;
    }
    fs::write(files.spec(), serde_json::to_string_pretty(spec)?)?;
    let log = File::options().create(true).append(true).open(files.log("machine"))?;
    // In a session of its own, the machine keeps running when the command and its terminal end.
    let status = Command::new("setsid")
        .arg("--fork")
        .arg(program)
        .args(["machine", "enter", &spec.name])
        .current_dir("/")
        .stdin(Stdio::null())
        .stdout(log.try_clone()?)
        .stderr(log)
        .status()
        .context("cannot start setsid")?;
    if !status.success() {
        bail!("cannot start the machine {}: setsid ended with {status}", spec.name);
    }
    Wait::on(cgroups, vec![spec.name.clone()], &[]).until(&format!("the machine {}", spec.name), || {
        if files.mounted().exists() {
            return Ok(());
        }
        bail!("its mounts are not set up yet; see its log {}", files.log("machine").display())
    })?;
    running(cgroups, &spec.name).with_context(|| {
        format!(
            "the machine {} ended during its start; see its log {}",
            spec.name,
            files.log("machine").display()
        )
    })
}

/// Kills all processes of a machine at once.
pub(crate) fn power_off(cgroups: &Cgroups, machine: &str) -> Result<()> {
    // Without this file, waits do not take the end for a crash.
    remove_if_there(&MachineFiles::of(machine).pid())?;
    cgroups.destroy(machine)
}

/// Allows the machine's daemons to start. A machine that is never released ends by itself, also one without daemons.
pub(crate) fn release(machine: &str) -> Result<()> {
    Ok(fs::write(MachineFiles::of(machine).connected(), "")?)
}

/// Kills a daemon, as a crash would, and keeps it from restarting until [`unhold`].
pub(crate) fn hold(machine: &str, daemon: &str) -> Result<()> {
    Ok(fs::write(MachineFiles::of(machine).hold(daemon), "")?)
}

pub(crate) fn unhold(machine: &str, daemon: &str) -> Result<()> {
    remove_if_there(&MachineFiles::of(machine).hold(daemon))
}

/// A command that runs a program of the host in the network namespace of a process.
pub(crate) fn in_network(pid: i32, program: &str) -> Command {
    let mut command = Command::new("nsenter");
    command.args([format!("--net=/proc/{pid}/ns/net"), "--".to_owned(), program.to_owned()]);
    command
}

/// The sum of the proportional set sizes of a machine's processes, in bytes.
pub(crate) fn memory(cgroups: &Cgroups, machine: &str) -> u64 {
    let kib = cgroups.processes(machine).into_iter().filter_map(|pid| {
        let rollup = fs::read_to_string(format!("/proc/{pid}/smaps_rollup")).ok()?;
        let line = rollup.lines().find_map(|line| line.strip_prefix("Pss:"))?;
        line.trim().trim_end_matches("kB").trim().parse::<u64>().ok()
    });
    kib.sum::<u64>() * 1024
}

fn write_file(path: &Path, text: &str) -> Result<()> {
    let parent = path.parent().with_context(|| format!("{} has no parent directory", path.display()))?;
    fs::create_dir_all(parent).with_context(|| format!("cannot create {}", parent.display()))?;
    fs::write(path, text).with_context(|| format!("cannot write {}", path.display()))
}

pub(crate) fn remove_if_there(path: &Path) -> Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
            Err(error).with_context(|| format!("cannot remove {}", path.display()))
        }
        _ => Ok(()),
    }
}

/// Loads the kernel modules that the cluster needs. Errors are ignored: a module may be built in,
/// and if it is missing, a later step fails.
pub(crate) fn load_kernel_modules() {
    for module in ["overlay", "bridge", "veth", "nf_tables", "nf_conntrack"] {
        drop(run(Command::new("modprobe").args(["--quiet", module]), SHORT));
    }
}
