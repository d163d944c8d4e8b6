//! The `devcluster` command line. Commands that require root re-execute themselves through sudo.

use std::env;
use std::ffi::OsString;
use std::fs::File;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{Command, ExitCode};
use std::time::Instant;

use anyhow::{Context, Result, bail, ensure};
use clap::{Args, Parser, Subcommand};
use host::root;
use rustix::fs::Mode;
use rustix::process::umask;
use tracing::info;
use tracing_subscriber::EnvFilter;

use crate::cluster::{Cluster, Options, Timings};
use crate::images::{ImageSpec, build};
use crate::ip_family::IpFamily;
use crate::layout::{cache, kubeconfig};
use crate::machine::init;
use crate::programs::{self, Release};
use crate::supplies::Supplies;
use crate::{agent, self_test, status};

/// Default number of Kubernetes nodes. With three nodes, a majority remains when one node is isolated.
const DEFAULT_NODES: usize = 3;

const TO_REACH_MACHINES: &str = "to reach the cluster's machines";

/// Run a real Kubernetes cluster on this Linux host.
#[derive(Debug, Parser)]
#[command(name = "devcluster", version)]
struct Arguments {
    #[command(subcommand)]
    verb: Verb,
    /// JSON description of the prepared binaries and images. Passed internally when re-executing as root.
    #[arg(long = "supplies", hide = true)]
    artifacts: Option<String>,
}

#[derive(Debug, Subcommand)]
enum Verb {
    /// Start a cluster or repair the existing one. Missing binaries are downloaded or compiled first.
    Up(Start),
    /// Stop and remove the cluster. Cached binaries and images are kept.
    Down,
    /// Show the state and memory usage of each simulated machine, and list the Kubernetes nodes.
    Status,
    /// Disconnect a node from the network.
    Cut { node: usize },
    /// Reconnect a node to the network.
    Heal { node: usize },
    /// Suspend all processes of a node.
    Freeze { node: usize },
    /// Resume the processes of a frozen node.
    Thaw { node: usize },
    /// Simulate a power failure by killing all processes of a node.
    PowerOff { node: usize },
    /// Boot a node, and wait until it is Ready.
    PowerOn { node: usize },
    /// Run a command from this host in a node's network, PID and mount namespaces. Example: devcluster exec 0
    /// -- df -h
    Exec {
        node: usize,
        #[arg(last = true, required = true)]
        command: Vec<String>,
    },
    /// Load an image archive into every node.
    LoadImage { file: PathBuf },
    /// Build a container image from a binary, and load it into the cluster if one is running.
    Image {
        /// Name of the image. The full name is localhost/chat/NAME.
        #[arg(long)]
        name: String,
        /// Tag of the image. Defaults to a hash of the image's content.
        #[arg(long)]
        tag: Option<String>,
        /// Path of the binary to use as the image's entry point.
        #[arg(long)]
        binary: PathBuf,
        /// Copy the binary's shared libraries from this host into the image. Without this flag, the binary
        /// must be statically linked.
        #[arg(long)]
        with_libraries: bool,
        /// Add a symbolic link at PATH in the image that points to TARGET. May be repeated.
        #[arg(long = "link", value_name = "PATH=TARGET")]
        links: Vec<String>,
        /// Copy the host file SOURCE to PATH in the image. May be repeated.
        #[arg(long = "file", value_name = "SOURCE=PATH")]
        files: Vec<String>,
    },
    /// Kill or start the API server.
    ApiServer {
        #[command(subcommand)]
        action: ApiServerAction,
    },
    /// Install metrics-server, which `kubectl top` and CPU-based autoscaling need. It is compiled with Go.
    Metrics,
    /// Download or build all binaries and images without starting a cluster.
    Build {
        /// Kubernetes release to use.
        #[arg(long, default_value = "prebuilt")]
        kubernetes: Release,
        /// Compile metrics-server as well.
        #[arg(long)]
        metrics_server: bool,
    },
    /// Print the path of the Go compiler, installing Go first if necessary.
    #[command(hide = true)]
    Go,
    /// Print the path of a binary, installing it from conda-forge if necessary. Prints nothing if it is
    /// unavailable.
    #[command(hide = true)]
    Conda { program: String, package: String },
    /// Print the path of a binary, extracting it from one of the given Debian packages if necessary. Prints
    /// nothing if it is unavailable.
    #[command(hide = true)]
    Debian { program: String, packages: Vec<String> },
    /// Print shell commands that set PATH and KUBECONFIG: eval "$(devcluster env)"
    Env,
    /// Start a cluster, inject every kind of fault, and check that the cluster recovers and can be removed
    /// completely.
    SelfTest {
        #[arg(long, default_value_t = DEFAULT_NODES)]
        nodes: usize,
    },
    /// Run the agent that enforces NetworkPolicies and provisions volumes on a Kubernetes node.
    #[command(hide = true)]
    NodeAgent {
        #[arg(long)]
        node: String,
        #[arg(long)]
        kubeconfig: PathBuf,
    },
    /// Run one step of booting a simulated machine. For internal use by `devcluster`.
    #[command(hide = true)]
    Machine {
        #[command(subcommand)]
        step: MachineStep,
    },
}

#[derive(Debug, Args)]
struct Start {
    /// Number of Kubernetes nodes. Defaults to the size of the running cluster, or 3 for a new cluster.
    #[arg(long)]
    nodes: Option<usize>,
    /// Use the slower Kubernetes default timeouts for detecting node failures and evicting pods.
    #[arg(long)]
    default_timings: bool,
    /// Kubernetes release to use. Defaults to the running cluster's release, or `prebuilt` for a new cluster.
    #[arg(long)]
    kubernetes: Option<Release>,
    /// IP family of pods, Services and nodes. Defaults to the running cluster's family, or IPv4 for a new
    /// cluster.
    #[arg(long)]
    ip_family: Option<IpFamily>,
}

impl Start {
    fn options(&self) -> Options {
        let running = Cluster::running().ok().map(|cluster| cluster.options());
        Options {
            nodes: self.nodes.or(running.map(|running| running.nodes)).unwrap_or(DEFAULT_NODES),
            timings: if self.default_timings { Timings::Defaults } else { Timings::Tuned },
            release: self.kubernetes.or(running.map(|running| running.release)).unwrap_or_default(),
            ip_family: self.ip_family.or(running.map(|running| running.ip_family)).unwrap_or_default(),
        }
    }
}

#[derive(Debug, Clone, Copy, Subcommand)]
enum ApiServerAction {
    Stop,
    Start,
}

#[derive(Debug, Subcommand)]
enum MachineStep {
    Enter { name: String },
    Init { name: String },
}

/// Parses the command line, runs the requested command and returns the exit code.
#[must_use]
pub fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let filter = EnvFilter::try_from_default_env().unwrap_or_else(|_| EnvFilter::new("info"));
    tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_timer(tracing_subscriber::fmt::time::uptime())
        .with_target(false)
        .with_level(false)
        .with_ansi(false)
        .with_writer(std::io::stderr)
        .init();
    match run(arguments) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(Arguments { verb, artifacts }: Arguments) -> Result<()> {
    ensure!(
        !verb.fills_the_cache() || root::needless_sudo(&env::current_exe()?).is_none(),
        "run this command without sudo: it writes to your cache directory, and calls sudo itself when it needs root"
    );
    let purpose = verb.purpose_of_root()?;
    purpose.map_or(Ok(()), root::obtain)?;
    let artifacts = match artifacts {
        Some(text) => Some(serde_json::from_str(&text).context("--supplies is invalid")?),
        None => verb.supplies()?,
    };
    if purpose.is_some() {
        if !root::is_root() {
            let artifacts = artifacts.as_ref().map(serde_json::to_string).transpose()?;
            let arguments = artifacts.map(|text| OsString::from(format!("--supplies={text}")));
            let error = as_root(arguments.into_iter().chain(env::args_os().skip(1)))?.exec();
            return Err(error).context("cannot start sudo");
        }
        // sudo inherits the user's umask. A strict umask would keep the user from reading the cluster's
        // options.
        umask(Mode::WGRP | Mode::WOTH);
    }
    carry_out(verb, || artifacts.expect("the artifacts were prepared above"))
}

/// Returns a command that runs the current executable as root with the given arguments.
fn as_root(arguments: impl IntoIterator<Item = OsString>) -> Result<Command> {
    let mut command =
        Command::new(env::current_exe().context("cannot determine the path of the current executable")?);
    command.args(arguments);
    Ok(root::elevated(command))
}

impl Verb {
    /// Returns the reason why this command requires root, or `None` if it does not.
    fn purpose_of_root(&self) -> Result<Option<&'static str>> {
        Ok(match self {
            Self::Up(_) | Self::SelfTest { .. } => {
                Some("to create the cluster's namespaces, cgroups, mounts and routes")
            }
            Self::Down => {
                Cluster::exists()?.then_some("to stop the cluster's processes and remove its files")
            }
            Self::Status
            | Self::Cut { .. }
            | Self::Heal { .. }
            | Self::Freeze { .. }
            | Self::Thaw { .. }
            | Self::PowerOff { .. }
            | Self::PowerOn { .. }
            | Self::Exec { .. }
            | Self::LoadImage { .. }
            | Self::ApiServer { .. }
            | Self::Metrics => Cluster::running().map(|_| Some(TO_REACH_MACHINES))?,
            Self::Image { .. }
            | Self::Build { .. }
            | Self::Go
            | Self::Conda { .. }
            | Self::Debian { .. }
            | Self::Env
            | Self::NodeAgent { .. }
            | Self::Machine { .. } => None,
        })
    }

    fn fills_the_cache(&self) -> bool {
        matches!(
            self,
            Self::Up(_) | Self::Metrics | Self::SelfTest { .. } | Self::Build { .. } | Self::Image { .. }
        )
    }

    /// Prepares the binaries and images that this command needs, or returns `None` if it needs none.
    ///
    /// This runs before the process re-executes itself as root.
    fn supplies(&self) -> Result<Option<Supplies>> {
        match self {
            Self::Up(start) => Cluster::supplies(start.options()),
            Self::Metrics => Supplies::of(Cluster::running()?.binaries)?.with_metrics_server(),
            Self::SelfTest { .. } => Supplies::gather(Release::default())?.with_metrics_server(),
            _ => return Ok(None),
        }
        .map(Some)
    }
}

fn carry_out(verb: Verb, artifacts: impl FnOnce() -> Supplies) -> Result<()> {
    match verb {
        Verb::Up(start) => up(start.options(), &artifacts()),
        Verb::Down if !root::is_root() => Ok(()),
        Verb::Down => Cluster::stop(),
        Verb::Status => {
            print!("{}", status::report(&Cluster::running()?)?);
            Ok(())
        }
        Verb::Cut { node } => Cluster::running()?.cut(node),
        Verb::Heal { node } => Cluster::running()?.heal(node),
        Verb::Freeze { node } => Cluster::running()?.freeze(node),
        Verb::Thaw { node } => Cluster::running()?.thaw(node),
        Verb::PowerOff { node } => Cluster::running()?.power_off(node),
        Verb::PowerOn { node } => {
            let cluster = Cluster::running()?;
            cluster.power_on(node)?;
            cluster.wait_nodes_ready()
        }
        Verb::Exec { node, command } => exec(node, &command),
        Verb::LoadImage { file } => Cluster::running()?.load_image(&file),
        Verb::Image { name, tag, binary, with_libraries, links, files } => {
            let spec = ImageSpec { name, tag, binary, with_libraries, ..ImageSpec::default() };
            image(spec, &links, &files)
        }
        Verb::ApiServer { action: ApiServerAction::Stop } => Cluster::running()?.kill_api_server(),
        Verb::ApiServer { action: ApiServerAction::Start } => Cluster::running()?.start_api_server(),
        Verb::Build { kubernetes, metrics_server: false } => Supplies::gather(kubernetes).map(drop),
        Verb::Build { kubernetes, .. } => Supplies::gather(kubernetes)?.with_metrics_server().map(drop),
        Verb::Metrics => Cluster::running()?.add(&artifacts()),
        Verb::Go => {
            println!("{}", programs::ensure_go()?.display());
            Ok(())
        }
        Verb::Conda { program, package } => programs::from_conda_forge(&program, &package).map(print_path),
        Verb::Debian { program, packages } => programs::from_debian(&program, &packages).map(print_path),
        Verb::Env => print_environment(),
        Verb::SelfTest { nodes } => self_test::run(nodes, artifacts()),
        Verb::NodeAgent { node, kubeconfig } => {
            // Every node runs an agent, so use a single thread to save memory.
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            runtime.block_on(agent::run(&node, &kubeconfig))
        }
        Verb::Machine { step: MachineStep::Enter { name } } => init::enter(&name).map(|never| match never {}),
        Verb::Machine { step: MachineStep::Init { name } } => init::init(&name).map(|never| match never {}),
    }
}

fn print_path(path: Option<PathBuf>) {
    if let Some(path) = path {
        println!("{}", path.display());
    }
}

fn up(options: Options, artifacts: &Supplies) -> Result<()> {
    let started = Instant::now();
    let cluster = Cluster::start(options, artifacts)?;
    info!("the cluster became ready after {:.1} s", started.elapsed().as_secs_f32());
    println!(
        "Kubernetes is running with {} node(s); kubeconfig: {}\n\
         \n  eval \"$(devcluster env)\"        # kubectl, helm and ctr in PATH, KUBECONFIG set\
         \n  kubectl get pods -A\
         \n  devcluster down                 # stop and remove the cluster",
        cluster.nodes(),
        kubeconfig().display(),
    );
    Ok(())
}

fn exec(node: usize, command: &[String]) -> Result<()> {
    let status =
        Cluster::running()?.command_on(node)?.args(command).status().context("cannot start nsenter")?;
    if !status.success() {
        bail!("`{}` failed on node {node} ({status})", command.join(" "));
    }
    Ok(())
}

fn print_environment() -> Result<()> {
    let cluster = Cluster::running()?;
    if let Err(error) = File::open(kubeconfig()) {
        bail!(
            "cannot read {}: {error}. It belongs to the user who started the cluster. To take ownership, run: devcluster up",
            kubeconfig().display()
        );
    }
    println!("export KUBECONFIG='{}'", kubeconfig().display());
    // Add this executable's directory so that kubectl finds the plugins built alongside it. The directory
    // comes last in PATH so that it does not shadow other commands.
    let plugin_dir = env::current_exe()?.with_file_name("");
    println!("export PATH='{}':\"$PATH\":'{}'", cluster.path().display(), plugin_dir.display());
    Ok(())
}

fn image(mut spec: ImageSpec, links: &[String], files: &[String]) -> Result<()> {
    for file in files {
        let Some((source, path)) = file.split_once('=') else {
            bail!("--file must be SOURCE=PATH-INSIDE, not {file:?}");
        };
        spec.files.insert(path.to_owned(), PathBuf::from(source));
    }
    for link in links {
        let Some((path, target)) = link.split_once('=') else {
            bail!("--link must be PATH-INSIDE=TARGET, not {link:?}");
        };
        spec.links.insert(path.to_owned(), target.to_owned());
    }
    let image = build(&spec, &cache()?.join("images"))?;
    if Cluster::running().is_ok() {
        root::obtain(TO_REACH_MACHINES)?;
        let loaded = as_root(["load-image".into(), image.archive.clone().into()])?.status()?;
        ensure!(loaded.success(), "the image was built, but cannot be loaded ({loaded})");
        info!("loaded the image into every node");
    }
    info!("archive {} ({} KiB)", image.archive.display(), image.bytes >> 10);
    println!("{}", image.reference);
    Ok(())
}
