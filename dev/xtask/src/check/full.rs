//! The parts of `--full`. Each builds what it needs, and ends within an hour on two cores with empty caches.

use anyhow::Result;
use clap::ValueEnum;

use super::{
    PUSH, as_root, packages,
    tiers::{self, Tier},
    tools::Tools,
};
use crate::{
    build::{self, Programs},
    parts::{LONG, Parts},
    step::{Step, target_dir},
};

/// Scenarios that run in other clusters as well: each kind of room is created, used, changed and deleted.
const IN_OTHER_CLUSTERS: [&str; 11] = [
    "operator_waits_for_the_crd",
    "operator_is_installed_by_helm",
    "invalid_specs_are_rejected",
    "room_becomes_ready",
    "image_is_rolled_out",
    "room_is_deleted",
    "stateless_room_becomes_ready",
    "stateless_room_is_deleted",
    "stateful_room_becomes_ready",
    "stateful_room_scales",
    "stateful_room_is_deleted",
];

#[derive(Clone, Copy, ValueEnum)]
pub(super) enum Part {
    /// The same as `cargo xtask test`, followed by `cargo xtask test --extended`.
    Everyday,
    /// 2,000 seeds of the simulation, 500 of the model of rights, and every transcript in a stateful room of its own.
    Seeds,
    /// The bugs that the simulation must find.
    KnownBugs,
    /// Links in comments, pushing images, and the development cluster's own test.
    Tools,
    /// All faults of Valkey as the store of a room.
    Valkey,
    /// All faults of PostgreSQL as the store of a room.
    Postgres,
    /// All faults of JetStream as the store of a room.
    Jetstream,
    /// Ten million messages in a node with 256 MiB, on Raft and in PostgreSQL, with backup and restore.
    History,
    /// In the newest Kubernetes: a room of one node, rooms that a team changes, and backups.
    Rooms,
    /// In the newest Kubernetes: rooms of several nodes are used, changed and broken.
    MultiNode,
    /// In the newest Kubernetes: a thousand rooms, other autoscalers, and a room that is larger than its volumes.
    Scale,
    /// In the newest Kubernetes: installations, upgrades and restores.
    Installations,
    /// In the newest Kubernetes: mistakes, outages and rollbacks to the last release that must delete nothing.
    BadWeek,
    /// The most important scenarios in a prebuilt Kubernetes, with IPv4 and with IPv6 only.
    Prebuilt,
    /// The most important scenarios in the oldest Kubernetes.
    Oldest,
}

impl Part {
    fn name(&self) -> String {
        self.to_possible_value().expect("no part is hidden").get_name().to_owned()
    }

    pub(super) fn needs_root(&self) -> bool {
        !matches!(self, Self::Seeds | Self::KnownBugs)
    }
}

/// Runs them one after the other, since each keeps the processors busy.
pub(super) fn run(parts: &Parts, chosen: &[Part]) -> Result<()> {
    parts.expect_checks(chosen.iter().filter(|part| !matches!(part, Part::Everyday)).count());
    chosen.iter().try_for_each(|part| match part {
        Part::Everyday => run_part(parts, *part),
        _ => parts.run_check(&format!("cargo xtask test --full {}", part.name()), || run_part(parts, *part)),
    })
}

fn run_part(parts: &Parts, part: Part) -> Result<()> {
    match part {
        Part::Everyday => {
            tiers::run(parts, &Tier::Standard).and_then(|()| tiers::run(parts, &Tier::Extended))
        }
        Part::Seeds => seeds(parts),
        Part::KnownBugs => known_bugs(parts),
        Part::Tools => tools(parts),
        // The other parts would compile for minutes, and then run nothing.
        _ if !as_root::is_there_for(parts, &format!("--full {}", part.name())) => Ok(()),
        Part::Valkey => store_faults(parts, "valkey"),
        Part::Postgres => store_faults(parts, "postgres"),
        Part::Jetstream => store_faults(parts, "jetstream"),
        Part::History => history(parts),
        Part::Rooms => in_newest_cluster(parts, "rooms", &[]),
        Part::MultiNode => in_newest_cluster(parts, "multi-node", &[]),
        Part::Scale => in_newest_cluster(parts, "scale", &[]),
        Part::Installations => in_newest_cluster(parts, "installations", &[]),
        Part::BadWeek => {
            let sources = parts.run("the operator of the last release", LONG, build::last_release)?;
            in_newest_cluster(parts, "bad-week", &["--last-release", &sources.to_string_lossy()])
        }
        Part::Prebuilt => in_other_clusters(parts, &[["--kubernetes", "prebuilt"], ["--ip-family", "ipv6"]]),
        Part::Oldest => in_other_clusters(parts, &[["--kubernetes", "oldest"]]),
    }
}

/// Installs the system packages, builds `devcluster` and these programs, and gets the tools.
fn prepare(parts: &Parts, programs: &[&str]) -> Result<Tools> {
    parts.run("system packages, and the programs for the tests", LONG, || {
        packages::install(parts, true)?;
        build::debug(&[&["devcluster"], programs].concat())
    })?;
    Tools::get(parts)?.with_nats_server(parts)
}

fn seeds(parts: &Parts) -> Result<()> {
    let tools = prepare(parts, &[])?;
    parts.run("more seeds and transcripts", LONG, || {
        let tests = "test(/^seeds::/) | test(/^rights::/) | binary(server) & test(/^transcripts::/)";
        tools
            .nextest()?
            .args(["--filterset", &packages::without_missing_packages(parts, tests)])
            .args(["--workspace", "--profile", "long"])
            .env("SIMULATION_SEEDS", "2000")
            .env("RIGHTS_SEEDS", "500")
            .env("ALL_TRANSCRIPTS", "1")
            .run()
    })
}

fn known_bugs(parts: &Parts) -> Result<()> {
    let tools = prepare(parts, &[])?;
    parts.run("bugs that the simulation must find", LONG, || {
        tools
            .nextest()?
            .args(["--package", "chat-simulation", "--features", "mutations", "--profile", "long"])
            // With openraft's checks of its own state, which everyday builds leave out.
            .args(["--config", "profile.dev.package.validit.debug-assertions=true"])
            .run()
    })
}

fn tools(parts: &Parts) -> Result<()> {
    let tools = prepare(parts, &[])?;
    // Not among the everyday tests: it checks all libraries once more, in another form.
    parts.run("links in comments", LONG, || {
        let document = ["doc", "--workspace", "--no-deps", "--document-private-items", "--quiet"];
        let flags = "--cfg tokio_unstable --allow warnings --deny rustdoc::broken_intra_doc_links";
        Step::cargo().args(document).env("RUSTDOCFLAGS", flags).run()
    })?;
    parts.run("pushing images to a registry", LONG, || {
        let push = tools.nextest()?.args(["--locked", "--manifest-path", PUSH]);
        push.args(["--target-dir".into(), target_dir().join("push")]).run()
    })?;
    as_root::self_test(parts)
}

fn store_faults(parts: &Parts, store: &str) -> Result<()> {
    as_root::store_faults(parts, &prepare(parts, &["bench", "chat-node"])?, store)
}

fn history(parts: &Parts) -> Result<()> {
    let bench = parts.run("system packages, and the programs as they are shipped", LONG, || {
        packages::install(parts, true)?;
        Programs::release()?;
        build::bench()
    })?;
    as_root::long_history(parts, &bench)
}

fn in_newest_cluster(parts: &Parts, stage: &str, more: &[&str]) -> Result<()> {
    let (tools, programs) = prepare_cluster(parts)?;
    let title = format!("the scenarios of the stage `{stage}` in the newest Kubernetes");
    as_root::scenarios(
        parts,
        &title,
        &tools,
        &programs,
        &[&["--full", "--kubernetes", "newest", "--stage", stage], more].concat(),
    )
}

fn in_other_clusters(parts: &Parts, clusters: &[[&str; 2]]) -> Result<()> {
    let (tools, programs) = prepare_cluster(parts)?;
    clusters.iter().try_for_each(|cluster| {
        let title = format!("the most important scenarios with {}", cluster.join(" "));
        let scenarios = IN_OTHER_CLUSTERS.iter().flat_map(|name| ["--scenario", name]);
        let arguments: Vec<_> = cluster.iter().copied().chain(scenarios).collect();
        as_root::scenarios(parts, &title, &tools, &programs, &arguments)
    })
}

fn prepare_cluster(parts: &Parts) -> Result<(Tools, Programs)> {
    Ok((prepare(parts, &["e2e"])?, parts.run("the programs as they are shipped", LONG, Programs::release)?))
}
