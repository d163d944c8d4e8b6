//! Builds the project's programs, and images of them.

use std::{ffi::OsString, fs, path::PathBuf};

use anyhow::{Context, Result};

use crate::{
    requirements,
    step::{Step, heading, target_dir},
};

/// Target of the programs that run in the development cluster.
const TARGET: &str = "x86_64-unknown-linux-gnu";

/// The commit of version 0.3.0, to which `--full bad-week` rolls a cluster back. It must be the newest release that has
/// a lower feature level and an older CRD than this tree.
const ROLLBACK_RELEASE: &str = "b13d451";

/// Builds these binaries of the workspace with the `dev` profile.
pub(crate) fn debug(programs: &[&str]) -> Result<()> {
    // Builds with the features of the whole workspace. For fewer packages, Cargo would build
    // libraries again with other features.
    let cargo = Step::cargo().args(["build", "--workspace"]);
    cargo.args(programs.iter().flat_map(|program| ["--bin", program])).run()
}

/// Builds all binaries and tests of the workspace. They use the same libraries as [`debug`].
pub(crate) fn debug_with_tests() -> Result<()> {
    Step::cargo().args(["build", "--workspace", "--bins", "--tests"]).run()
}

/// Path at which [`debug`] puts a program.
pub(crate) fn program(name: &str) -> PathBuf {
    target_dir().join("debug").join(name)
}

/// Builds the `devcluster` program and returns its path.
pub(crate) fn devcluster() -> Result<PathBuf> {
    heading("the development cluster's command");
    debug(&["devcluster"])?;
    Ok(program("devcluster"))
}

/// Packages whose programs are in the images.
pub(crate) const SHIPPED: [&str; 3] = ["operator", "chat-node", "chatctl"];

/// Paths of the programs `operator` and `chat-node`. `chatctl` is beside them.
pub(crate) struct Programs {
    pub(crate) operator: PathBuf,
    pub(crate) chat_node: PathBuf,
}

impl Programs {
    /// The programs that [`debug`] builds.
    pub(crate) fn debug() -> Self {
        Self { operator: program("operator"), chat_node: program("chat-node") }
    }

    /// Builds the programs as they are shipped.
    pub(crate) fn release() -> Result<Self> {
        heading("operator and chat node, static, for release");
        static_release(&SHIPPED, Step::cargo().args(["build", "--target", TARGET]))?;
        let release = target_dir().join(TARGET).join("release");
        Ok(Self { operator: release.join("operator"), chat_node: release.join("chat-node") })
    }
}

/// Builds the operator of the last release from the Git history. Returns the folder of its sources.
pub(crate) fn last_release() -> Result<PathBuf> {
    let sources = target_dir().join("last-release");
    let archive = sources.with_extension("tar");
    fs::create_dir_all(&sources)?;
    let export = Step::new("git").args(["archive", ROLLBACK_RELEASE, "--output"]).args([&archive]).run();
    export
        .context("this needs the project's Git history; in a shallow clone, run `git fetch --unshallow`")?;
    Step::new("tar")
        .args(["--extract", "--file"])
        .args([&archive])
        .args(["--directory"])
        .args([&sources])
        .run()?;
    let build =
        Step::cargo().args(["build", "--quiet", "--locked", "--package", "operator", "--bin", "operator"]);
    let build = build.args(["--manifest-path"]).args([sources.join("Cargo.toml")]);
    build.env("CARGO_TARGET_DIR", sources.join("target")).env("CARGO_PROFILE_DEV_DEBUG", "false").run()?;
    Ok(sources)
}

/// Builds the load generator in the same way as the programs that it measures.
pub(crate) fn bench() -> Result<PathBuf> {
    heading("the load generator");
    static_release(&["bench"], Step::cargo().args(["build", "--target", TARGET]))?;
    Ok(target_dir().join(TARGET).join("release/bench"))
}

/// Completes a `cargo build` with the settings of shipped programs. They are static, so that an image
/// is one program and runs anywhere.
pub(crate) fn static_release(packages: &[&str], build: Step) -> Result<()> {
    build
        .args(["--release"])
        .args(packages.iter().flat_map(|package| ["--package", package, "--bin", package]))
        .env("RUSTFLAGS", "-C target-feature=+crt-static")
        .run()
}

/// Names of the images in a cluster.
pub(crate) struct Images {
    pub(crate) operator: String,
    pub(crate) chat_node: String,
    /// `None` lets the operator choose the image.
    pub(crate) store: Option<String>,
    /// Secret with the login of their registry.
    pub(crate) pull_secret: Option<String>,
}

/// Builds the images and loads them into the development cluster. Its stores run the server that is
/// installed on this host.
pub(crate) fn images(devcluster: &PathBuf, programs: &Programs) -> Result<Images> {
    let server = requirements::store()?;
    heading("images");
    let image = |name: &str, binary: &PathBuf, more: &[&str]| -> Result<String> {
        let args = ["image", "--with-libraries", "--name", name, "--binary"].map(OsString::from);
        let args = args.into_iter().chain([binary.as_os_str().to_owned()]);
        let output = Step::new(devcluster).args(args).args(more).output()?;
        let reference = output.lines().last().unwrap_or_default().trim().to_owned();
        eprintln!("    {reference}");
        Ok(reference)
    };
    let chatctl = format!("{}=/chatctl", programs.operator.with_file_name("chatctl").display());
    Ok(Images {
        operator: image("operator", &programs.operator, &["--file", &chatctl])?,
        chat_node: image("chat-node", &programs.chat_node, &[])?,
        store: Some(image("store", &server, &["--link", "bin/redis-server=/store"])?),
        pull_secret: None,
    })
}

/// KUBECONFIG and PATH as `devcluster env` sets them. The cluster's own kubectl and helm are first
/// in PATH.
pub(crate) fn environment(devcluster: &PathBuf) -> Result<Vec<(String, String)>> {
    let script = r#"eval "$("$0" env)" && printf '%s\n%s\n' "$KUBECONFIG" "$PATH""#;
    let text = Step::new("sh").args(["-c", script]).args([devcluster]).output()?;
    let names = ["KUBECONFIG", "PATH"].map(str::to_owned);
    Ok(names.into_iter().zip(text.lines().map(str::to_owned)).collect())
}
