//! Builds the project's binaries and their container images.

use std::{
    env::{self, consts::ARCH},
    ffi::OsString,
    fs,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, ensure};

use crate::{
    cmd::{Cmd, print_heading, target_dir},
    requirements,
};

/// Target triple of the binaries that run in the development cluster.
pub(crate) const TARGET: &str = "x86_64-unknown-linux-gnu";

/// Git commit of release 0.7.0, which is the target of the rollback in `cargo xtask test --full bad-week`.
///
/// This must be the latest release in which both the feature level and the CRD are older than in the current
/// sources.
const ROLLBACK_RELEASE: &str = "ae55c9b5";

/// Cargo arguments that select all libraries, binaries and integration tests, including those with `test = false`.
///
/// Do not combine them with `--tests`, which overrides the pattern and omits those targets.
pub(crate) const ALL_TARGETS: [&str; 3] = ["--lib", "--bins", "--test=*"];

/// The Cargo argument that optimises the crates which long tests depend on, and raises the number of random cases.
pub(crate) const THOROUGH_CONFIG: &str = "--config=.cargo/thorough.toml";

/// Builds the given binaries with the `dev` profile and [`THOROUGH_CONFIG`].
pub(crate) fn with_thorough_config(names: &[&str]) -> Result<()> {
    build_command(names).args([THOROUGH_CONFIG]).run()
}

/// Builds the given binaries with the plain `dev` profile, which compiles faster. `cargo test` reuses this build.
pub(crate) fn with_plain_dev_profile(names: &[&str]) -> Result<()> {
    build_command(names).run()
}

fn build_command(binaries: &[&str]) -> Cmd {
    // `--workspace` unifies features across all packages. With fewer packages, Cargo would rebuild the
    // dependencies with different features.
    let cargo = Cmd::cargo().args(["build", "--workspace"]);
    cargo.args(binaries.iter().flat_map(|binary| ["--bin", binary]))
}

/// Builds all binaries and tests of the workspace with the `dev` profile. Reuses the dependencies compiled by
/// [`with_thorough_config`].
pub(crate) fn build_with_tests() -> Result<()> {
    Cmd::cargo().args(["build", THOROUGH_CONFIG, "--workspace", "--bins", "--tests"]).run()?;
    Cmd::cargo().args(["test", "--no-run", "--quiet", THOROUGH_CONFIG, "--workspace"]).args(ALL_TARGETS).run()
}

/// Returns the path of the debug build of the binary `name`.
pub(crate) fn debug_binary_path(name: &str) -> PathBuf {
    target_dir().join("debug").join(name)
}

/// Builds the `devcluster` binary and returns its path.
pub(crate) fn build_devcluster() -> Result<PathBuf> {
    print_heading("building `devcluster`");
    with_thorough_config(&["devcluster"])?;
    Ok(debug_binary_path("devcluster"))
}

/// Cargo packages whose binaries are shipped in the container images.
pub(crate) const SHIPPED_PACKAGES: [&str; 3] = ["operator", "chat-node", "chatctl"];

/// Paths of the `operator` and `chat-node` binaries. `chatctl` is in the same directory.
pub(crate) struct Binaries {
    pub(crate) operator: PathBuf,
    pub(crate) chat_node: PathBuf,
}

impl Binaries {
    /// Returns the paths of the debug binaries, without building them.
    pub(crate) fn debug_paths() -> Self {
        Self { operator: debug_binary_path("operator"), chat_node: debug_binary_path("chat-node") }
    }

    /// Builds the statically linked release binaries and returns their paths.
    pub(crate) fn build_release() -> Result<Self> {
        print_heading("operator and chat node, static, for release");
        build_static_release(&SHIPPED_PACKAGES, Cmd::cargo().args(["build", "--target", TARGET]))?;
        let release = target_dir().join(TARGET).join("release");
        Ok(Self { operator: release.join("operator"), chat_node: release.join("chat-node") })
    }
}

/// Builds the older operator and chat node that the upgrade and rollback tests use, from the commit [`ROLLBACK_RELEASE`].
///
/// Returns the directory into which that commit was extracted.
pub(crate) fn build_rollback_release() -> Result<PathBuf> {
    let sources = target_dir().join(format!("release-{ROLLBACK_RELEASE}"));
    let archive = sources.with_extension("tar");
    fs::create_dir_all(&sources)?;
    let export = Cmd::new("git").args(["archive", ROLLBACK_RELEASE, "--output"]).args([&archive]).run();
    export
        .context("this needs the project's Git history; in a shallow clone, run `git fetch --unshallow`")?;
    Cmd::new("tar")
        .args(["--extract", "--file"])
        .args([&archive])
        .args(["--directory"])
        .args([&sources])
        .run()?;
    let build = Cmd::cargo().args(["build", "--quiet", "--locked"]);
    let build =
        build.args(["--package=operator", "--bin=operator", "--package=chat-node", "--bin=chat-node"]);
    let build = build.args(["--manifest-path"]).args([sources.join("Cargo.toml")]);
    build.env("CARGO_TARGET_DIR", sources.join("target")).env("CARGO_PROFILE_DEV_DEBUG", "false").run()?;
    Ok(sources)
}

/// Builds the load generator as a statically linked release binary and returns its path.
pub(crate) fn build_bench() -> Result<PathBuf> {
    print_heading("the load generator");
    build_static_release(&["bench"], Cmd::cargo().args(["build", "--target", TARGET]))?;
    Ok(target_dir().join(TARGET).join("release/bench"))
}

/// Builds statically linked release binaries of `packages`, which can run in an otherwise empty image.
///
/// `cargo_build` is the `cargo build` command to which the arguments are added.
pub(crate) fn build_static_release(packages: &[&str], cargo_build: Cmd) -> Result<()> {
    cargo_build
        .args(["--release"])
        .args(packages.iter().flat_map(|package| ["--package", package, "--bin", package]))
        .env("RUSTFLAGS", "-C target-feature=+crt-static")
        .run()
}

/// Checks that the libraries are installed that [`build_static_release`] links for `target`.
pub(crate) fn check_static_toolchain(target: &str) -> Result<()> {
    let rustc = env::var_os("RUSTC").map(PathBuf::from);
    let beside_cargo = || Some(PathBuf::from(env::var_os("CARGO")?).with_file_name("rustc"));
    let rustc =
        rustc.or_else(|| beside_cargo().filter(|path| path.is_file())).unwrap_or_else(|| "rustc".into());
    let directory = Cmd::new(rustc).args(["--print", "target-libdir", "--target", target]).output()?;
    let mut files = Path::new(directory.trim()).read_dir().into_iter().flatten().flatten();
    ensure!(
        files.any(|file| file.file_name().to_string_lossy().starts_with("libstd")),
        "Rust's standard library for {target} is missing. Install it with `rustup target add {target}`"
    );
    if target.starts_with(ARCH) {
        // The compiler prints the bare name of a file that it does not find.
        let libc = Cmd::new("cc").args(["-print-file-name=libc.a"]).output()?;
        ensure!(
            Path::new(libc.trim()).is_absolute(),
            "the static C library is missing. Install libc6-dev on Debian, or glibc-static on Fedora"
        );
    }
    Ok(())
}

/// References of the container images to deploy to a cluster.
pub(crate) struct Images {
    pub(crate) operator: String,
    pub(crate) chat_node: String,
    /// Image of the Valkey or Redis server. If `None`, the operator uses its default image.
    pub(crate) store: Option<String>,
    /// Name of the image pull Secret, if the registry requires one.
    pub(crate) pull_secret: Option<String>,
}

/// Builds the container images and loads them into the development cluster.
///
/// The Valkey image is built from the Valkey or Redis binary that is installed on this host.
pub(crate) fn build_devcluster_images(devcluster: &PathBuf, binaries: &Binaries) -> Result<Images> {
    let server = requirements::ensure_valkey_server()?;
    print_heading("images");
    let image = |name: &str, binary: &PathBuf, extra_args: &[&str]| -> Result<String> {
        let args = ["image", "--with-libraries", "--name", name, "--binary"].map(OsString::from);
        let args = args.into_iter().chain([binary.as_os_str().to_owned()]);
        let output = Cmd::new(devcluster).args(args).args(extra_args).output()?;
        let reference = output.lines().last().unwrap_or_default().trim().to_owned();
        eprintln!("    {reference}");
        Ok(reference)
    };
    let chatctl = format!("{}=/chatctl", binaries.operator.with_file_name("chatctl").display());
    Ok(Images {
        operator: image("operator", &binaries.operator, &["--file", &chatctl])?,
        chat_node: image("chat-node", &binaries.chat_node, &[])?,
        store: Some(image("store", &server, &["--link", "bin/redis-server=/store"])?),
        pull_secret: None,
    })
}

/// Returns the `KUBECONFIG` and `PATH` variables that `devcluster env` sets. The cluster's own kubectl and
/// helm come first in `PATH`.
pub(crate) fn devcluster_environment(devcluster: &PathBuf) -> Result<Vec<(String, String)>> {
    let script = r#"eval "$("$0" env)" && printf '%s\n%s\n' "$KUBECONFIG" "$PATH""#;
    let text = Cmd::new("sh").args(["-c", script]).args([devcluster]).output()?;
    let names = ["KUBECONFIG", "PATH"].map(str::to_owned);
    Ok(names.into_iter().zip(text.lines().map(str::to_owned)).collect())
}
