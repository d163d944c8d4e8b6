//! `up` and `down`.

use anyhow::{Context, Result, anyhow};
use clap::Args;
use host::root;

use crate::{
    build::{self, Images, Programs},
    images::{self, Tag},
    install::{self, Target},
    load::KubernetesNodes,
    parts::{LONG, side_by_side, with_limit},
    push,
    step::{Step, heading},
};

/// The purpose of root in commands that start a cluster.
pub(crate) const FOR_A_CLUSTER: &str =
    "to run a Kubernetes cluster (namespaces, cgroups, mounts, routes) and to install missing packages";

const WITHOUT_ROOT: &str = "These ways need no root:
  cargo run --bin chat-node -- --data ./data    # one chat node; then open http://localhost:8080/
  cargo xtask up --context CONTEXT              # in a cluster that you have; see --help";

#[derive(Args)]
pub(crate) struct Options {
    /// Kubernetes nodes of the development cluster.
    #[arg(long, default_value_t = 3, conflicts_with = "context")]
    nodes: u8,
    /// Run optimised binaries, as they are shipped, for measurements. They take minutes longer to
    /// build.
    #[arg(long, conflicts_with = "context")]
    release: bool,
    /// Use the existing cluster of this kubeconfig context instead of starting one. kind, minikube, k3d,
    /// Docker Desktop, and k3s on this machine get the images without a registry.
    #[arg(long)]
    context: Option<String>,
    /// Push the images to this registry, with the login from Docker's configuration file, and let the
    /// cluster pull them from there.
    #[arg(long, requires = "context")]
    registry: Option<String>,
    /// Build and push nothing: use REGISTRY/operator:TAG and REGISTRY/chat-node:TAG.
    #[arg(long, requires = "registry")]
    tag: Option<String>,
    /// Secret with the registry's login, which exists in the namespaces chatroom-system and default.
    #[arg(long, requires = "registry")]
    pull_secret: Option<String>,
}

pub(crate) fn up(options: &Options) -> Result<()> {
    let (target, images) = match &options.context {
        Some(context) => with_limit(LONG, || use_existing_cluster(context, options))?,
        None => start_devcluster(options.nodes, options.release)?,
    };
    install::operator(&target, &images)?;
    install::room(&target, &images)?;
    print_next_steps(&target)
}

fn start_devcluster(nodes: u8, release: bool) -> Result<(Target, Images)> {
    root::obtain(FOR_A_CLUSTER).map_err(|error| anyhow!("{error}.\n\n{WITHOUT_ROOT}"))?;
    heading("the project's binaries");
    if !release {
        eprintln!(
            "    quickly compiled, hardly optimised: an idle node takes twice the processor time of a shipped one. To \
             measure, use --release"
        );
    }
    build::debug(&["devcluster", "operator", "chat-node"])?;
    let devcluster = build::program("devcluster");
    let programs = if release { Programs::release()? } else { Programs::debug() };
    heading("a Kubernetes cluster on this host");
    // The cluster mostly downloads and waits, so the last binaries are compiled beside it.
    side_by_side(
        || Step::new(&devcluster).args(["up", "--nodes", &nodes.to_string()]).run(),
        || build::debug(&["chatctl", "kubectl-chatroom"]),
    )?;
    let images = build::images(&devcluster, &programs)?;
    let environment = build::environment(&devcluster)?;
    Ok((Target { environment, context: None }, images))
}

fn use_existing_cluster(context: &str, options: &Options) -> Result<(Target, Images)> {
    let target = Target { environment: Vec::new(), context: Some(context.to_owned()) };
    heading(&format!("the Kubernetes cluster of context {context}"));
    target.kubectl().args(["version"]).run().with_context(|| {
        format!(
            "kubectl cannot reach the cluster of context {context}. `kubectl config get-contexts` lists all contexts"
        )
    })?;
    target
        .helm()
        .args(["version", "--short"])
        .run()
        .context("cannot run helm. Install it: https://helm.sh")?;
    let references = match (&options.registry, &options.tag) {
        (Some(registry), Some(tag)) => {
            ["operator", "chat-node"].map(|name| format!("{registry}/{name}:{tag}")).into()
        }
        (registry, _) => build_images(&target, context, registry.as_deref())?,
    };
    let image = |name: &str| {
        let is_it = |reference: &&String| reference.contains(&format!("/{name}:"));
        references.iter().find(is_it).cloned().with_context(|| format!("there is no image {name}"))
    };
    let (operator, chat_node) = (image("operator")?, image("chat-node")?);
    Ok((target, Images { operator, chat_node, store: None, pull_secret: options.pull_secret.clone() }))
}

/// Builds the images for the cluster's processors, and takes them there. Returns their names.
fn build_images(target: &Target, context: &str, registry: Option<&str>) -> Result<Vec<String>> {
    let nodes = KubernetesNodes::read(target)?;
    if registry.is_none() {
        nodes.check_loadable(context)?;
    }
    let archives = images::build(&nodes.platforms, &Tag::Content)?;
    let names = archives.iter().map(|archive| archive.image.clone());
    let Some(registry) = registry else {
        nodes.load(context, &archives)?;
        return Ok(names.collect());
    };
    push::images(registry, &archives)?;
    let name = |image: &String| image.rsplit('/').next().map(|name| format!("{registry}/{name}"));
    Ok(names.filter_map(|image| name(&image)).collect())
}

fn print_next_steps(target: &Target) -> Result<()> {
    println!("\nThe room `lounge` is running. Next steps:\n");
    let say = |command: &str, what: &str| println!("  {command:<58} # {what}");
    let kubectl = match &target.context {
        None => {
            // Unlike a port-forward, the Service's address outlives every pod.
            let address = ["get", "service", "lounge", "--namespace", "default", "--output"];
            let address = target.kubectl().args(address).args(["jsonpath={.spec.clusterIP}"]).output()?;
            println!("  Open http://{}:8080/ in two tabs, or", bracketed(&address));
            say(&format!("irssi --connect {address}"), "and /join #lounge");
            say("eval \"$(target/debug/devcluster env)\"", "use this cluster's kubectl and helm");
            say("kubectl chatroom status lounge", "nodes, guarantees and problems");
            say("kubectl delete pod lounge-0", "nobody in the room will notice");
            "kubectl".to_owned()
        }
        Some(context) => {
            let kubectl = format!("kubectl --context {context}");
            let forward = format!("{kubectl} port-forward service/lounge 6667:6667 8080:8080");
            say(&forward, "then http://localhost:8080/");
            say("irssi --connect localhost", "and /join #lounge");
            say("cargo install --locked --path operator/chatctl", "the plugin `kubectl chatroom`");
            kubectl
        }
    };
    println!("  {kubectl} get chatrooms --output wide");
    say(&format!("{kubectl} explain chatroom.spec"), "all settings of a room");
    match &target.context {
        None => {
            say(
                "target/debug/devcluster metrics",
                "for `kubectl top` and autoscaling on CPU; compiles for minutes",
            );
            say("cargo xtask down", "remove the cluster");
        }
        Some(context) => say(
            &format!("helm --kube-context {context} uninstall lounge --namespace default"),
            "delete the room; its volumes stay",
        ),
    }
    Ok(())
}

/// An address as part of a URL.
fn bracketed(address: &str) -> String {
    if address.contains(':') { format!("[{address}]") } else { address.to_owned() }
}

pub(crate) fn down() -> Result<()> {
    let devcluster = build::devcluster()?;
    Step::new(&devcluster).args(["down"]).run().context("cannot remove the cluster completely")
}
