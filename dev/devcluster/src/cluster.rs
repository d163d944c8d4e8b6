//! Starts and stops the cluster, and injects faults into it.
//!
//! All calls block, so asynchronous code must use a blocking task. A file lock serializes changes to the
//! cluster, even across processes. Changes require root.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, bail, ensure};
use serde::{Deserialize, Serialize};
use tracing::info;

use crate::addons::{self, Images};
use crate::cgroup::Cgroups;
use crate::ip_family::IpFamily;
use crate::layout::{
    CONTROL_PLANE, CONTROL_PLANE_NUMBER, LAN, LOCK, MAX_NODES, STATE, kubeconfig, node_name, node_number,
    own_program, state,
};
use crate::lock::Lock;
use crate::machine::{self, MachineSpec};
use crate::process::{run, run_with_input};
use crate::programs::{Programs, Release};
use crate::readiness::{FOR_THE_API, api_port_answers};
use crate::supplies::Supplies;
use crate::{control_plane, network, node, nodes, requirements};

/// Configuration of a development cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Options {
    /// Number of Kubernetes nodes, from 1 to [`MAX_NODES`].
    pub nodes: usize,
    pub timings: Timings,
    #[serde(default)]
    pub release: Release,
    #[serde(default)]
    pub ip_family: IpFamily,
}

/// Selects how quickly Kubernetes detects a failed node and evicts its pods.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Timings {
    /// Shortened timeouts: a failed node is detected after 8 s, and its pods are evicted 10 s later.
    Tuned,
    /// The Kubernetes defaults: a failed node is detected after 50 s, and its pods are evicted 300 s later.
    Defaults,
}

/// A handle to the development cluster on this host. Dropping the handle does not stop the cluster.
#[derive(Debug, Clone)]
pub struct Cluster {
    pub(crate) options: Options,
    pub(crate) cgroups: Cgroups,
    pub(crate) binaries: Programs,
}

impl Cluster {
    /// Prepares the binaries and images that [`Self::start`] needs. Does not have to run as root.
    ///
    /// # Errors
    /// Fails if the options conflict with the existing cluster, a host requirement is missing, or a build
    /// fails.
    pub fn supplies(options: Options) -> Result<Supplies> {
        check_options(options)?;
        match Programs::saved() {
            // A running cluster keeps its binaries, even if the user has installed other versions since.
            Ok(binaries) if saved_options().is_some() && binaries.exist() => {
                requirements::ensure()?;
                Supplies::of(binaries)
            }
            _ => Supplies::gather(options.release),
        }
    }

    /// Starts a new cluster or repairs the existing one, and waits until it is ready.
    ///
    /// # Errors
    /// Fails if the cluster does not become ready. Its processes are left running so that their logs can be
    /// inspected. It is safe to call `start` or `stop` afterwards.
    pub fn start(options: Options, artifacts: &Supplies) -> Result<Self> {
        let _lock = Lock::acquire()?;
        check_options(options)?;
        let cluster = Self { options, cgroups: Cgroups::detect()?, binaries: artifacts.binaries.clone() };
        cluster.install()?;
        cluster.start_machines(&artifacts.images)?;
        info!("waiting for the API server");
        cluster.wait_for_api()?;
        cluster.apply_addons(&artifacts.images)?;
        cluster.wait_ready()?;
        Ok(cluster)
    }

    /// Installs the add-ons in `artifacts`, such as metrics-server, without waiting for them to become ready.
    ///
    /// # Errors
    /// Fails if an image cannot be loaded or the API server rejects a manifest.
    pub fn add(&mut self, artifacts: &Supplies) -> Result<()> {
        let _lock = Lock::acquire()?;
        self.binaries = artifacts.binaries.clone();
        self.binaries.save()?;
        for image in artifacts.images.values() {
            nodes::keep_image(&image.archive)?;
        }
        self.import_images()?;
        self.apply_addons(&artifacts.images)
    }

    /// Imports the stored image archives into every running Kubernetes node.
    fn import_images(&self) -> Result<()> {
        self.on_every_node(
            |index| {
                if self.is_powered(index) { nodes::import_images(self, index) } else { Ok(()) }
            },
        )
    }

    fn apply_addons(&self, images: &Images) -> Result<()> {
        let manifests = addons::manifests(images, self.options.nodes, self.options.ip_family)?;
        let apply = ["apply", "--server-side", "--force-conflicts", "-f", "-"];
        // On a slow host, requests can time out after the API server has become ready.
        self.wait(FOR_THE_API).until("the API server to accept the add-ons", || {
            self.kubectl_with_input(&apply, &manifests).map(drop)
        })
    }

    /// Returns a handle to the cluster that is running on this host.
    ///
    /// # Errors
    /// Fails if no cluster is running.
    pub fn running() -> Result<Self> {
        let options =
            saved_options().context("no cluster is running on this host; start one with: devcluster up")?;
        Ok(Self { options, cgroups: Cgroups::detect()?, binaries: Programs::saved()? })
    }

    /// Returns whether a cluster exists on this host, including leftovers from a crash.
    pub(crate) fn exists() -> Result<bool> {
        Ok(state().exists() || Path::new(LOCK).exists() || !Cgroups::detect()?.leftovers().is_empty())
    }

    /// Stops the cluster and removes its cgroups, network and files. Also cleans up after a crash.
    ///
    /// # Errors
    /// Fails if any of these resources cannot be removed.
    pub fn stop() -> Result<()> {
        let lock = Lock::acquire()?;
        let cgroups = Cgroups::detect()?;
        destroy_machines(&cgroups)?;
        cgroups.remove_root()?;
        network::disconnect_host()?;
        if state().exists() {
            fs::remove_dir_all(state()).with_context(|| format!("cannot remove {STATE}"))?;
        }
        lock.remove()
    }

    /// Returns the number of Kubernetes nodes in the cluster.
    #[must_use]
    pub fn nodes(&self) -> usize {
        self.options.nodes
    }

    /// Returns the options that the cluster was started with.
    #[must_use]
    pub fn options(&self) -> Options {
        self.options
    }

    /// Returns the directory that contains `kubectl`, `helm` and `ctr`, for adding to `PATH`.
    #[must_use]
    pub fn path(&self) -> PathBuf {
        state().join("path")
    }

    /// Runs kubectl as the cluster administrator and returns its standard output.
    ///
    /// # Errors
    /// Fails if kubectl fails. The error includes kubectl's standard error.
    pub fn kubectl(&self, arguments: &[&str]) -> Result<String> {
        self.kubectl_with_input(arguments, "")
    }

    /// Like [`Self::kubectl`], but writes `input` to kubectl's standard input.
    ///
    /// # Errors
    /// Fails if kubectl fails. The error includes kubectl's standard error.
    pub fn kubectl_with_input(&self, arguments: &[&str], input: &str) -> Result<String> {
        let mut command = Command::new(self.binaries.path("kubectl"));
        command.arg("--kubeconfig").arg(kubeconfig()).args(arguments);
        run_with_input(&mut command, input, Duration::from_secs(180))
    }

    /// Disconnects a Kubernetes node from the network. Processes and pods on that node can still reach each
    /// other.
    ///
    /// # Errors
    /// Fails if the node does not exist or is powered off.
    pub fn cut(&self, node: usize) -> Result<()> {
        self.set_link(node, false)
    }

    /// Reconnects a Kubernetes node to the network after [`Self::disconnect_node`].
    ///
    /// # Errors
    /// Fails if the node does not exist or is powered off.
    pub fn heal(&self, node: usize) -> Result<()> {
        self.set_link(node, true)
    }

    /// Suspends all processes on a Kubernetes node. Network connections stay open.
    ///
    /// # Errors
    /// Fails if the node does not exist or is powered off.
    pub fn freeze(&self, node: usize) -> Result<()> {
        let _lock = Lock::acquire()?;
        self.cgroups.set_frozen(&self.running_node(node)?, true)
    }

    /// Resumes the processes on a Kubernetes node after [`Self::freeze`].
    ///
    /// # Errors
    /// Fails if the node does not exist or is powered off.
    pub fn thaw(&self, node: usize) -> Result<()> {
        let _lock = Lock::acquire()?;
        self.cgroups.set_frozen(&self.running_node(node)?, false)
    }

    /// Simulates a power failure by killing all processes on a Kubernetes node.
    ///
    /// The node's files are preserved. Its mounts and network interfaces are removed.
    ///
    /// # Errors
    /// Fails if the node does not exist or its processes do not exit.
    pub fn power_off(&self, node: usize) -> Result<()> {
        let _lock = Lock::acquire()?;
        machine::power_off(&self.cgroups, &self.known_node(node)?)
    }

    /// Boots a powered-off Kubernetes node and starts its daemons.
    ///
    /// Use [`Self::wait_ready`] to wait for the node to become Ready.
    ///
    /// # Errors
    /// Fails if the node does not exist or does not boot.
    pub fn power_on(&self, node: usize) -> Result<()> {
        let _lock = Lock::acquire()?;
        self.known_node(node)?;
        self.ensure_node(self.lan()?, node)
    }

    /// Returns an `nsenter` command that enters the network, mount and PID namespaces of a Kubernetes node.
    ///
    /// The caller appends the binary to run and its arguments. Mounts that the command creates are removed
    /// when the node stops.
    ///
    /// # Errors
    /// Fails if the node does not exist or is powered off.
    pub fn command_on(&self, node: usize) -> Result<Command> {
        let name = self.running_node(node)?;
        let pid =
            machine::running(&self.cgroups, &name).with_context(|| format!("{name} has just stopped"))?;
        let mut command = Command::new("nsenter");
        command.args(["--target", &pid.to_string(), "--net", "--mount", "--pid", "--"]);
        Ok(command)
    }

    /// Returns whether the Kubernetes node with the given index is powered on.
    #[must_use]
    pub fn is_powered(&self, node: usize) -> bool {
        machine::running(&self.cgroups, &node_name(node)).is_some()
    }

    /// Kills the API server and the controller manager. Both stay down until [`Self::start_api_server`] is
    /// called.
    ///
    /// In a production cluster, the controller manager would lose its lease and exit by itself. If it kept
    /// running here, it would consider every node dead after the outage. All Services, including DNS, would
    /// then have no endpoints for up to a minute.
    ///
    /// # Errors
    /// Fails if the control plane is not running or the API server does not exit.
    pub fn kill_api_server(&self) -> Result<()> {
        let _lock = Lock::acquire()?;
        machine::running(&self.cgroups, CONTROL_PLANE)
            .context("the control plane is not running; start it with: devcluster up")?;
        machine::hold(CONTROL_PLANE, control_plane::CONTROLLER_MANAGER)?;
        machine::hold(CONTROL_PLANE, control_plane::API_SERVER)?;
        self.wait(&[]).until("the API server to exit", || {
            ensure!(!api_port_answers(), "its port still accepts connections");
            Ok(())
        })
    }

    /// Restarts the API server and the controller manager after [`Self::kill_api_server`].
    ///
    /// The controller manager starts only after every running node has reported to the API server.
    ///
    /// # Errors
    /// Fails if the API server or a node does not become ready in time.
    pub fn start_api_server(&self) -> Result<()> {
        let _lock = Lock::acquire()?;
        machine::unhold(CONTROL_PLANE, control_plane::API_SERVER)?;
        self.wait_for_api()?;
        self.wait_nodes_ready_since(SystemTime::now())?;
        machine::unhold(CONTROL_PLANE, control_plane::CONTROLLER_MANAGER)
    }

    /// Loads an image archive (OCI layout or `docker save`) into every Kubernetes node.
    ///
    /// The archive is stored so that nodes that start later load it too.
    ///
    /// # Errors
    /// Fails if the archive cannot be read or containerd rejects it.
    pub fn load_image(&self, archive: &Path) -> Result<()> {
        let _lock = Lock::acquire()?;
        nodes::keep_image(archive)?;
        self.import_images()
    }

    /// Writes the cluster's options, binary paths and credentials to the state directory.
    ///
    /// This runs before any machine starts, so that `up` and `down` also work after a crash.
    fn install(&self) -> Result<()> {
        for dir in ["bin", "path", "machines", "images", "pki"] {
            let dir = state().join(dir);
            fs::create_dir_all(&dir).with_context(|| format!("cannot create {}", dir.display()))?;
        }
        use std::os::unix::fs::PermissionsExt as _;
        fs::set_permissions(state().join("pki"), fs::Permissions::from_mode(0o700))?;
        self.binaries.save()?;
        fs::write(state().join("cluster.json"), serde_json::to_string_pretty(&self.options)?)?;
        for tool in ["kubectl", "helm", "ctr"] {
            let link = self.path().join(tool);
            drop(fs::remove_file(&link));
            std::os::unix::fs::symlink(self.binaries.path(tool), &link)
                .with_context(|| format!("cannot create {}", link.display()))?;
        }
        let executable = program_file()?;
        if fs::canonicalize(&executable)? != own_program() {
            // A running executable cannot be overwritten, but it can be replaced by a rename.
            let temp_path = own_program().with_extension("new");
            fs::copy(&executable, &temp_path)
                .with_context(|| format!("cannot copy {}", executable.display()))?;
            fs::rename(&temp_path, own_program())?;
        }
        control_plane::ensure_credentials()?;
        for index in 0..self.options.nodes {
            node::ensure_credentials(index)?;
        }
        Ok(())
    }

    fn start_machines(&self, images: &Images) -> Result<()> {
        machine::load_kernel_modules();
        let lan = MachineSpec::bare(LAN, self.binaries.root());
        let lan = match machine::running(&self.cgroups, LAN) {
            Some(pid) if machine::runs_spec(&lan) && network::host_link_exists() => {
                network::route_host(self.options.nodes, self.options.ip_family)?;
                pid
            }
            _ => {
                // No machine has a network without the bridge, so restart all machines.
                destroy_machines(&self.cgroups)?;
                info!("starting the network, the control plane and {} nodes", self.options.nodes);
                let pid = machine::boot(&own_program(), &self.cgroups, &lan)?;
                network::connect_host(pid, self.options.nodes, self.options.ip_family)?;
                pid
            }
        };
        machine::release(LAN)?;
        let control_plane = control_plane::spec(&self.binaries, self.options);
        self.ensure_machine(lan, &control_plane, CONTROL_PLANE_NUMBER)?;
        for image in images.values() {
            nodes::keep_image(&image.archive)?;
        }
        self.on_every_node(|index| self.ensure_node(lan, index))
    }

    fn ensure_node(&self, lan: i32, index: usize) -> Result<()> {
        let spec = node::spec(&self.binaries, index, self.options, &addons::pause_image(&self.binaries)?);
        self.ensure_machine(lan, &spec, node_number(index))?;
        nodes::import_images(self, index)
    }

    /// Boots a machine. If it is already running with the same spec, reverts all injected faults instead.
    fn ensure_machine(&self, lan: i32, spec: &MachineSpec, number: u8) -> Result<()> {
        let name = &spec.name;
        if machine::running(&self.cgroups, name).is_some() && machine::runs_spec(spec) {
            self.cgroups.set_frozen(name, false)?;
            network::set_link(lan, name, true)?;
        } else {
            let pid = machine::boot(&own_program(), &self.cgroups, spec)?;
            network::connect(lan, name, pid, number, self.options.ip_family)?;
        }
        for daemon in &spec.daemons {
            machine::unhold(name, &daemon.name)?;
        }
        machine::release(name)
    }

    fn on_every_node(&self, action: impl Fn(usize) -> Result<()> + Sync) -> Result<()> {
        std::thread::scope(|scope| {
            let action = &action;
            let threads: Vec<_> =
                (0..self.options.nodes).map(|index| scope.spawn(move || action(index))).collect();
            for (index, thread) in threads.into_iter().enumerate() {
                let result = thread.join().unwrap_or_else(|_| bail!("a thread panicked"));
                result.with_context(|| format!("on {}", node_name(index)))?;
            }
            Ok(())
        })
    }

    fn set_link(&self, node: usize, up: bool) -> Result<()> {
        let _lock = Lock::acquire()?;
        let name = self.running_node(node)?;
        network::set_link(self.lan()?, &name, up)
    }

    fn lan(&self) -> Result<i32> {
        machine::running(&self.cgroups, LAN).context("the cluster's network is down; run: devcluster up")
    }

    fn known_node(&self, node: usize) -> Result<String> {
        ensure!(
            node < self.options.nodes,
            "there is no node{node}; the cluster has node0 to node{}",
            self.options.nodes - 1
        );
        Ok(node_name(node))
    }

    fn running_node(&self, node: usize) -> Result<String> {
        let name = self.known_node(node)?;
        ensure!(self.is_powered(node), "{name} is powered off; start it with: devcluster power-on {node}");
        Ok(name)
    }
}

fn destroy_machines(cgroups: &Cgroups) -> Result<()> {
    std::thread::scope(|scope| {
        let threads: Vec<_> =
            cgroups.machines().into_iter().map(|name| scope.spawn(move || cgroups.destroy(&name))).collect();
        threads
            .into_iter()
            .try_for_each(|thread| thread.join().unwrap_or_else(|_| bail!("a thread panicked")))
    })
}

fn check_options(options: Options) -> Result<()> {
    ensure!(
        (1..=MAX_NODES).contains(&options.nodes),
        "a cluster has 1 to {MAX_NODES} nodes, not {}",
        options.nodes
    );
    let Some(old) = saved_options() else { return Ok(()) };
    ensure!(
        old.release == options.release && old.ip_family == options.ip_family,
        "the running cluster has a different Kubernetes release or IP family; stop it first: devcluster down"
    );
    ensure!(
        old.nodes <= options.nodes,
        "cannot reduce the cluster from {} to {} nodes; stop it first: devcluster down",
        old.nodes,
        options.nodes
    );
    Ok(())
}

fn saved_options() -> Option<Options> {
    serde_json::from_str(&fs::read_to_string(state().join("cluster.json")).ok()?).ok()
}

/// Returns the path of the `devcluster` binary.
///
/// This is not always the current executable, which may be a test or another binary that uses this library.
fn program_file() -> Result<PathBuf> {
    let own = std::env::current_exe().context("cannot determine the path of the current executable")?;
    let candidates = [Some(own.clone()), sibling(own.parent()), sibling(own.parent().and_then(Path::parent))];
    let is_devcluster =
        |path: &PathBuf| path.file_name().is_some_and(|name| name == "devcluster") && path.is_file();
    candidates.into_iter().flatten().find(is_devcluster).with_context(|| {
        format!(
            "cannot find the devcluster binary next to {}; build it with: cargo build -p devcluster",
            own.display()
        )
    })
}

fn sibling(directory: Option<&Path>) -> Option<PathBuf> {
    directory.map(|directory| directory.join("devcluster"))
}

/// Lists the cluster's cgroups, files, links, mounts, routes and processes that still exist on this host.
///
/// The list is empty after [`Cluster::stop`].
///
/// # Errors
/// Fails if the state of the host cannot be read.
pub fn leftovers() -> Result<Vec<String>> {
    let cgroups = Cgroups::detect()?;
    let mut found: Vec<String> =
        cgroups.leftovers().iter().map(|dir| format!("cgroup {}", dir.display())).collect();
    for path in [state(), Path::new(LOCK)] {
        if path.exists() {
            found.push(format!("file {}", path.display()));
        }
    }
    if network::host_link_exists() {
        found.push(format!("link {}", crate::layout::HOST_LINK));
    }
    let mounts = fs::read_to_string("/proc/self/mountinfo")?;
    found.extend(mounts.lines().filter(|line| line.contains(STATE)).map(|line| format!("mount {line}")));
    for family in ["-4", "-6"] {
        let routes = run(Command::new("ip").args([family, "-o", "route", "show"]), crate::process::SHORT)?;
        let to_pods =
            routes.lines().filter(|line| line.starts_with("10.244.") || line.starts_with("fd89:244:"));
        found.extend(to_pods.map(|line| format!("route {line}")));
    }
    for entry in fs::read_dir("/proc")?.flatten() {
        let command = fs::read(entry.path().join("cmdline")).unwrap_or_default();
        let command = String::from_utf8_lossy(&command).replace('\0', " ");
        // Zombie processes do not match, because their command line is empty.
        if command.contains(STATE) || command.contains(machine::TOOLS_MOUNT) {
            found.push(format!("process {} {command}", entry.file_name().display()));
        }
    }
    Ok(found)
}
