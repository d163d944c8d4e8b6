//! Starts and stops the cluster, and injects faults into it.
//!
//! All calls block; asynchronous code must use a blocking task. A lock makes sure that only one
//! call at a time changes the cluster, across processes too. Changes need root.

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

/// The size and timings of a cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Options {
    /// Number of Kubernetes nodes, 1 to [`MAX_NODES`].
    pub nodes: usize,
    pub timings: Timings,
    #[serde(default)]
    pub release: Release,
    #[serde(default)]
    pub ip_family: IpFamily,
}

/// How fast Kubernetes detects and repairs failures.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Timings {
    /// A lost node is detected after 8 s, and its pods are evicted 10 s later.
    Tuned,
    /// The defaults of Kubernetes: 50 s and 300 s.
    Defaults,
}

/// Handle of the cluster on this host. The cluster keeps running when the handle is dropped.
#[derive(Debug, Clone)]
pub struct Cluster {
    pub(crate) options: Options,
    pub(crate) cgroups: Cgroups,
    pub(crate) programs: Programs,
}

impl Cluster {
    /// Gets what [`Self::start`] needs. This is the part of a start that needs no root.
    ///
    /// # Errors
    /// If the options do not fit the existing cluster, this host lacks a requirement, or a build fails.
    pub fn supplies(options: Options) -> Result<Supplies> {
        check_options(options)?;
        match Programs::saved() {
            // A running cluster keeps its programs, also after the user has installed others.
            Ok(programs) if saved_options().is_some() && programs.exist() => {
                requirements::ensure()?;
                Supplies::of(programs)
            }
            _ => Supplies::gather(options.release),
        }
    }

    /// Starts a cluster, or repairs and completes the existing one; returns once everything in it
    /// works.
    ///
    /// # Errors
    /// If the cluster does not become ready. Started processes keep running, so that their logs can be
    /// read; another start or stop continues from there.
    pub fn start(options: Options, supplies: &Supplies) -> Result<Self> {
        let _lock = Lock::acquire()?;
        check_options(options)?;
        let cluster = Self { options, cgroups: Cgroups::detect()?, programs: supplies.programs.clone() };
        cluster.install()?;
        cluster.start_machines(&supplies.images)?;
        info!("waiting for the API server");
        cluster.wait_for_api()?;
        cluster.apply_addons(&supplies.images)?;
        cluster.wait_ready()?;
        Ok(cluster)
    }

    /// Adds the add-ons of these supplies, such as metrics-server. Does not wait until they work.
    ///
    /// # Errors
    /// If their images cannot be loaded, or the API server rejects them.
    pub fn add(&mut self, supplies: &Supplies) -> Result<()> {
        let _lock = Lock::acquire()?;
        self.programs = supplies.programs.clone();
        self.programs.save()?;
        for image in supplies.images.values() {
            nodes::keep_image(&image.archive)?;
        }
        self.import_images()?;
        self.apply_addons(&supplies.images)
    }

    /// Loads the kept images into every running node.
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

    /// The cluster that is running on this host.
    ///
    /// # Errors
    /// If there is none.
    pub fn running() -> Result<Self> {
        let options =
            saved_options().context("no cluster is running on this host; start one with: devcluster up")?;
        Ok(Self { options, cgroups: Cgroups::detect()?, programs: Programs::saved()? })
    }

    /// Whether this host has a cluster, or what a crash has left of one.
    pub(crate) fn exists() -> Result<bool> {
        Ok(state().exists() || Path::new(LOCK).exists() || !Cgroups::detect()?.leftovers().is_empty())
    }

    /// Stops the cluster and removes everything that belongs to it, also after a crash.
    ///
    /// # Errors
    /// If a part of it cannot be removed.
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

    /// Number of Kubernetes nodes of the cluster.
    #[must_use]
    pub fn nodes(&self) -> usize {
        self.options.nodes
    }

    /// The options with which the cluster was started.
    #[must_use]
    pub fn options(&self) -> Options {
        self.options
    }

    /// The directory with kubectl, helm and ctr, for `PATH`.
    #[must_use]
    pub fn path(&self) -> PathBuf {
        state().join("path")
    }

    /// Runs kubectl as the administrator; returns its output.
    ///
    /// # Errors
    /// If kubectl fails, with its error output.
    pub fn kubectl(&self, arguments: &[&str]) -> Result<String> {
        self.kubectl_with_input(arguments, "")
    }

    /// Like [`Self::kubectl`], with standard input, such as manifests.
    ///
    /// # Errors
    /// If kubectl fails, with its error output.
    pub fn kubectl_with_input(&self, arguments: &[&str], input: &str) -> Result<String> {
        let mut command = Command::new(self.programs.path("kubectl"));
        command.arg("--kubeconfig").arg(kubeconfig()).args(arguments);
        run_with_input(&mut command, input, Duration::from_secs(180))
    }

    /// Disconnects a node from the network. Processes and pods on the node still reach each other.
    ///
    /// # Errors
    /// If there is no such node or it is powered off.
    pub fn cut(&self, node: usize) -> Result<()> {
        self.set_link(node, false)
    }

    /// Undoes [`Self::cut`].
    ///
    /// # Errors
    /// If there is no such node or it is powered off.
    pub fn heal(&self, node: usize) -> Result<()> {
        self.set_link(node, true)
    }

    /// Suspends all processes of a node; its network connections stay.
    ///
    /// # Errors
    /// If there is no such node or it is powered off.
    pub fn freeze(&self, node: usize) -> Result<()> {
        let _lock = Lock::acquire()?;
        self.cgroups.set_frozen(&self.running_node(node)?, true)
    }

    /// Undoes [`Self::freeze`].
    ///
    /// # Errors
    /// If there is no such node or it is powered off.
    pub fn thaw(&self, node: usize) -> Result<()> {
        let _lock = Lock::acquire()?;
        self.cgroups.set_frozen(&self.running_node(node)?, false)
    }

    /// Kills all processes of a node at once. Its disk stays; its mounts and its network are
    /// removed.
    ///
    /// # Errors
    /// If there is no such node, or its processes do not end.
    pub fn power_off(&self, node: usize) -> Result<()> {
        let _lock = Lock::acquire()?;
        machine::power_off(&self.cgroups, &self.known_node(node)?)
    }

    /// Boots a node that is powered off; returns once its daemons are started. Use
    /// [`Self::wait_ready`] to wait until Kubernetes is ready too.
    ///
    /// # Errors
    /// If there is no such node or it does not boot.
    pub fn power_on(&self, node: usize) -> Result<()> {
        let _lock = Lock::acquire()?;
        self.known_node(node)?;
        self.ensure_node(self.lan()?, node)
    }

    /// An `nsenter` command to which the caller adds a program and its arguments. The program sees
    /// the node's network, processes and mounts, and its own mounts end with the node.
    ///
    /// # Errors
    /// If there is no such node or it is powered off.
    pub fn command_on(&self, node: usize) -> Result<Command> {
        let name = self.running_node(node)?;
        let pid =
            machine::running(&self.cgroups, &name).with_context(|| format!("{name} has just stopped"))?;
        let mut command = Command::new("nsenter");
        command.args(["--target", &pid.to_string(), "--net", "--mount", "--pid", "--"]);
        Ok(command)
    }

    /// Whether a node's machine is running.
    #[must_use]
    pub fn is_powered(&self, node: usize) -> bool {
        machine::running(&self.cgroups, &node_name(node)).is_some()
    }

    /// Kills the API server, which stays down until [`Self::start_api_server`], and the controllers
    /// with it. In other clusters, these end by themselves: they lose their lease. If they went on, they
    /// would take every node for dead after the outage, and no Service would lead to a pod for up to a
    /// minute, not even that of the DNS.
    ///
    /// # Errors
    /// If the control plane is not running, or the process does not end.
    pub fn kill_api_server(&self) -> Result<()> {
        let _lock = Lock::acquire()?;
        machine::running(&self.cgroups, CONTROL_PLANE)
            .context("the control plane is not running; start it with: devcluster up")?;
        machine::hold(CONTROL_PLANE, control_plane::CONTROLLER_MANAGER)?;
        machine::hold(CONTROL_PLANE, control_plane::API_SERVER)?;
        self.wait(&[]).until("the end of the API server", || {
            ensure!(!api_port_answers(), "its port still answers");
            Ok(())
        })
    }

    /// Starts the API server again. Waits until it is ready and every running node has reported to it,
    /// and then starts the controllers.
    ///
    /// # Errors
    /// If that takes too long.
    pub fn start_api_server(&self) -> Result<()> {
        let _lock = Lock::acquire()?;
        machine::unhold(CONTROL_PLANE, control_plane::API_SERVER)?;
        self.wait_for_api()?;
        self.wait_nodes_ready_since(SystemTime::now())?;
        machine::unhold(CONTROL_PLANE, control_plane::CONTROLLER_MANAGER)
    }

    /// Loads an image archive (OCI layout or `docker save`) into every node, and keeps it for nodes
    /// that start later.
    ///
    /// # Errors
    /// If the archive cannot be read, or containerd on a node rejects it.
    pub fn load_image(&self, archive: &Path) -> Result<()> {
        let _lock = Lock::acquire()?;
        nodes::keep_image(archive)?;
        self.import_images()
    }

    /// Writes the cluster's options, programs and credentials before any machine starts, so that
    /// `up` and `down` work after a crash too.
    fn install(&self) -> Result<()> {
        for dir in ["bin", "path", "machines", "images", "pki"] {
            let dir = state().join(dir);
            fs::create_dir_all(&dir).with_context(|| format!("cannot create {}", dir.display()))?;
        }
        use std::os::unix::fs::PermissionsExt as _;
        fs::set_permissions(state().join("pki"), fs::Permissions::from_mode(0o700))?;
        self.programs.save()?;
        fs::write(state().join("cluster.json"), serde_json::to_string_pretty(&self.options)?)?;
        for program in ["kubectl", "helm", "ctr"] {
            let link = self.path().join(program);
            drop(fs::remove_file(&link));
            std::os::unix::fs::symlink(self.programs.path(program), &link)
                .with_context(|| format!("cannot create {}", link.display()))?;
        }
        let program = program_file()?;
        if fs::canonicalize(&program)? != own_program() {
            // The file of a running program cannot be overwritten, but it can be replaced by a
            // rename.
            let part = own_program().with_extension("new");
            fs::copy(&program, &part).with_context(|| format!("cannot copy {}", program.display()))?;
            fs::rename(&part, own_program())?;
        }
        control_plane::ensure_credentials()?;
        for index in 0..self.options.nodes {
            node::ensure_credentials(index)?;
        }
        Ok(())
    }

    fn start_machines(&self, images: &Images) -> Result<()> {
        machine::load_kernel_modules();
        let lan = MachineSpec::bare(LAN, self.programs.root());
        let lan = match machine::running(&self.cgroups, LAN) {
            Some(pid) if machine::runs_spec(&lan) && network::host_link_exists() => {
                network::route_host(self.options.nodes, self.options.ip_family)?;
                pid
            }
            _ => {
                // Without the bridge, no machine has a network: start all of them again.
                destroy_machines(&self.cgroups)?;
                info!("starting the network, the control plane and {} nodes", self.options.nodes);
                let pid = machine::boot(&own_program(), &self.cgroups, &lan)?;
                network::connect_host(pid, self.options.nodes, self.options.ip_family)?;
                pid
            }
        };
        machine::release(LAN)?;
        let control_plane = control_plane::spec(&self.programs, self.options);
        self.ensure_machine(lan, &control_plane, CONTROL_PLANE_NUMBER)?;
        for image in images.values() {
            nodes::keep_image(&image.archive)?;
        }
        self.on_every_node(|index| self.ensure_node(lan, index))
    }

    fn ensure_node(&self, lan: i32, index: usize) -> Result<()> {
        let spec = node::spec(&self.programs, index, self.options, &addons::pause_image(&self.programs)?);
        self.ensure_machine(lan, &spec, node_number(index))?;
        nodes::import_images(self, index)
    }

    /// Boots a machine, or undoes all injected faults on a running one.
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
        "the cluster runs another release of Kubernetes or other address families; stop it first: devcluster down"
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

/// Finds the `devcluster` program, which the machines run. This process may be a test or another
/// program that uses the library.
fn program_file() -> Result<PathBuf> {
    let own = std::env::current_exe().context("cannot find this program's own file")?;
    let places = [Some(own.clone()), sibling(own.parent()), sibling(own.parent().and_then(Path::parent))];
    let named = |path: &PathBuf| path.file_name().is_some_and(|name| name == "devcluster") && path.is_file();
    places.into_iter().flatten().find(named).with_context(|| {
        format!(
            "cannot find the program devcluster next to {}; build it with: cargo build -p devcluster",
            own.display()
        )
    })
}

fn sibling(directory: Option<&Path>) -> Option<PathBuf> {
    directory.map(|directory| directory.join("devcluster"))
}

/// Lists everything on this host that belongs to a cluster; empty after [`Cluster::stop`].
///
/// # Errors
/// If the state of this host cannot be read.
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
        // A zombie process has no command line any more.
        if command.contains(STATE) || command.contains(machine::TOOLS_MOUNT) {
            found.push(format!("process {} {command}", entry.file_name().display()));
        }
    }
    Ok(found)
}
