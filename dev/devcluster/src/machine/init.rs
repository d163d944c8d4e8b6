//! The two steps of booting a machine. `enter` creates the namespaces, and `init` sets up the mounts and
//! supervises the daemons.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::fs::{self, File};
use std::net::TcpStream;
use std::os::unix::net::UnixStream;
use std::os::unix::process::{CommandExt, ExitStatusExt as _};
use std::path::Path;
use std::process::{Command, ExitStatus, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use host::ProgressTimeout;
use rustix::mount::{MountFlags, MountPropagationFlags, mount, mount_bind_recursive, mount_change};
use rustix::process::{Pid, Signal, WaitOptions, kill_process, wait};

use super::{BINARY_CACHE_MOUNT, Daemon, Endpoint, MachineFiles, MachineSpec};
use crate::cgroup::Cgroups;
use crate::layout::STATE_DIR;

/// Interval at which the init process checks its daemons.
const SUPERVISE_INTERVAL: Duration = Duration::from_millis(50);
/// Delay before restarting a daemon that has exited.
const RESTART_DELAY: Duration = Duration::from_secs(1);
/// Size above which a daemon's log file is truncated when the daemon restarts.
const MAX_LOG_BYTES: u64 = 64 << 20;

/// Moves this process into the simulated machine's cgroups, then executes `unshare` to start the machine's
/// init process in new namespaces. Returns only on error.
pub(crate) fn enter(machine: &str) -> Result<Infallible> {
    let files = MachineFiles::for_machine(machine);
    Cgroups::detect()?.join(machine)?;
    // Write the PID file atomically. A concurrent wait would mistake an empty file for a crash.
    let temp_path = files.pid_file().with_extension("new");
    fs::write(&temp_path, std::process::id().to_string())
        .and_then(|()| fs::rename(&temp_path, files.pid_file()))?;
    let program = std::env::current_exe().context("cannot determine the path of the current executable")?;
    let error = Command::new("unshare")
        .args(["--mount", "--net", "--pid", "--fork", "--kill-child", "--mount-proc"])
        .args(["--propagation", "private", "--"])
        .arg(program)
        .args(["machine", "init", machine])
        .exec();
    Err(error).context("cannot run unshare")
}

/// Runs the machine's init process. Returns only if the machine cannot be set up.
pub(crate) fn init(machine: &str) -> Result<Infallible> {
    let files = MachineFiles::for_machine(machine);
    let text = fs::read_to_string(files.spec_file())
        .with_context(|| format!("cannot read {}", files.spec_file().display()))?;
    let spec: MachineSpec = serde_json::from_str(&text)?;
    set_up_mounts(&spec)?;
    for (name, value) in &spec.sysctls {
        fs::write(sysctl_path(name), value).with_context(|| format!("cannot set {name}"))?;
    }
    fs::write(files.mounted_marker(), "")?;
    let mounted = Instant::now();
    while !files.connected_marker().exists() {
        ensure!(
            mounted.elapsed() < ProgressTimeout::MAX_WAIT,
            "timed out waiting for this machine to be connected to the network"
        );
        thread::sleep(Duration::from_millis(10));
    }
    let mut supervised: Vec<_> = spec.daemons.iter().map(SupervisedDaemon::new).collect();
    loop {
        while let Ok(Some((pid, status))) = wait(WaitOptions::NOHANG) {
            for daemon in supervised.iter_mut().filter(|daemon| daemon.pid == Some(pid)) {
                daemon.handle_exit(&files, &ExitStatus::from_raw(status.as_raw()).to_string());
            }
        }
        for daemon in &mut supervised {
            daemon.supervise(&files);
        }
        thread::sleep(SUPERVISE_INTERVAL);
    }
}

/// A daemon that the init process supervises, with its current PID and earliest restart time.
struct SupervisedDaemon<'a> {
    daemon: &'a Daemon,
    pid: Option<Pid>,
    not_before: Instant,
}

impl<'a> SupervisedDaemon<'a> {
    fn new(daemon: &'a Daemon) -> Self {
        Self { daemon, pid: None, not_before: Instant::now() }
    }

    fn supervise(&mut self, files: &MachineFiles) {
        let held = files.disabled_marker(&self.daemon.name).exists();
        match self.pid {
            Some(pid) if held => drop(kill_process(pid, Signal::KILL)),
            Some(_) => {}
            None if held => self.not_before = Instant::now(),
            None if Instant::now() < self.not_before || !is_reachable(self.daemon.wait_for.as_ref()) => {}
            None => match start(self.daemon, files) {
                Ok(pid) => self.pid = Some(pid),
                Err(error) => self.handle_exit(files, &format!("{error:#}")),
            },
        }
    }

    fn handle_exit(&mut self, files: &MachineFiles, reason: &str) {
        let name = &self.daemon.name;
        self.pid = None;
        self.not_before = Instant::now() + RESTART_DELAY;
        if !files.disabled_marker(name).exists() {
            // This write fails if the disk is full. Waits then time out instead of detecting the crash loop.
            drop(files.record_exit(name, reason));
        }
    }
}

fn start(daemon: &Daemon, files: &MachineFiles) -> Result<Pid> {
    let path = files.log_file(&daemon.name);
    let is_too_large = fs::metadata(&path).is_ok_and(|metadata| metadata.len() > MAX_LOG_BYTES);
    let log = if is_too_large {
        File::create(&path)
    } else {
        File::options().create(true).append(true).open(&path)
    };
    let log = log.with_context(|| format!("cannot open {}", path.display()))?;
    let child = Command::new(&daemon.program)
        .args(&daemon.args)
        .env_clear()
        .envs(&daemon.env)
        .current_dir("/")
        .stdin(Stdio::null())
        .stdout(log.try_clone()?)
        .stderr(log)
        .process_group(0)
        .spawn()
        .with_context(|| format!("cannot start {}", daemon.program.display()))?;
    // The loop in `init` reaps this child, along with any orphans that the init process inherits.
    Ok(Pid::from_child(&child))
}

fn is_reachable(endpoint: Option<&Endpoint>) -> bool {
    match endpoint {
        None => true,
        Some(Endpoint::UnixSocket(path)) => UnixStream::connect(path).is_ok(),
        Some(Endpoint::Tcp(address)) => {
            TcpStream::connect_timeout(address, Duration::from_millis(200)).is_ok()
        }
    }
}

/// Sets up the machine's mounts. The machine gets a private `/run`, `/var/lib` and `/var/log`, so that it
/// does not write to the host's directories.
fn set_up_mounts(spec: &MachineSpec) -> Result<()> {
    let bind = |source: &Path, target: &Path| {
        fs::create_dir_all(target).with_context(|| format!("cannot create {}", target.display()))?;
        mount_bind_recursive(source, target)
            .with_context(|| format!("cannot mount {} on {}", source.display(), target.display()))
    };
    let empty = |target: &str| {
        mount("tmpfs", target, "tmpfs", MountFlags::NOSUID | MountFlags::NODEV, Some(c"mode=755"))
            .with_context(|| format!("cannot mount a tmpfs on {target}"))
    };
    // The new /run and /var/lib will hide the mount sources. Stage the sources under /mnt, which no daemon
    // uses, until they can be mounted at their final paths.
    empty("/mnt")?;
    let (state, tools) = (Path::new("/mnt/state"), Path::new("/mnt/tools"));
    bind(Path::new(STATE_DIR), state)?;
    bind(&spec.binary_cache, tools)?;
    let sources: Vec<_> = (0..spec.mounts.len()).map(|i| Path::new("/mnt").join(i.to_string())).collect();
    for (staged, (_, source)) in sources.iter().zip(&spec.mounts) {
        bind(source, staged)?;
    }
    empty("/run")?;
    empty("/var/lib")?;
    empty("/var/log")?;
    bind(state, Path::new(STATE_DIR))?;
    bind(tools, Path::new(BINARY_CACHE_MOUNT))?;
    for (staged, (inside, _)) in sources.iter().zip(&spec.mounts) {
        bind(staged, inside)?;
    }
    mount_fake_sysctls(&spec.fake_sysctls)?;
    rustix::mount::unmount("/mnt", rustix::mount::UnmountFlags::DETACH).context("cannot unmount /mnt")?;
    // Containers with mount propagation must see the mounts that daemons create later.
    mount_change("/", MountPropagationFlags::SHARED | MountPropagationFlags::REC)
        .context("cannot make the machine's mounts shared")
}

/// Hides the real values of host-wide sysctls by bind-mounting files with fake values over their entries in
/// `/proc/sys`.
fn mount_fake_sysctls(sysctls: &BTreeMap<String, String>) -> Result<()> {
    fs::create_dir_all("/run/sysctl")?;
    for (name, value) in sysctls {
        let (own, path) = (format!("/run/sysctl/{name}"), sysctl_path(name));
        if !Path::new(&path).exists() {
            continue;
        }
        fs::write(&own, format!("{value}\n"))?;
        rustix::mount::mount_bind(&own, &path).with_context(|| format!("cannot mount over {path}"))?;
    }
    Ok(())
}

fn sysctl_path(name: &str) -> String {
    format!("/proc/sys/{}", name.replace('.', "/"))
}
