//! The `images` command. Builds the operator and chat node container images without a container engine.

use std::{
    env::{self, consts::ARCH},
    fs,
    hash::{DefaultHasher, Hasher as _},
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, bail};
use clap::{Args, ValueEnum};

use crate::{
    build,
    cmd::{Cmd, print_heading, target_dir},
    push,
    requirements::{self, Requirement},
};

/// The container images to build. Each entry holds the image's main Cargo package, and the other packages
/// whose binaries the image includes.
const IMAGES: [(&str, &[&str]); 2] = [("operator", &["chatctl"]), ("chat-node", &[])];

#[derive(Args)]
pub(crate) struct Options {
    /// CPU architectures to build for, separated by commas.
    #[arg(long, value_delimiter = ',', default_values = ["amd64", "arm64"])]
    platform: Vec<Platform>,
    /// Push the images and charts to this registry, such as ghcr.io/organisation. Uses the credentials in
    /// Docker's configuration file.
    #[arg(long, value_name = "REGISTRY")]
    push: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, ValueEnum)]
pub(crate) enum Platform {
    #[value(alias = "linux/amd64")]
    Amd64,
    #[value(alias = "linux/arm64")]
    Arm64,
}

impl Platform {
    /// Parses the CPU architecture that a Kubernetes node reports, such as `amd64`.
    pub(crate) fn from_architecture(name: &str) -> Option<Self> {
        Self::from_str(name, false).ok()
    }

    fn target(self) -> &'static str {
        match self {
            Self::Amd64 => "x86_64-unknown-linux-gnu",
            Self::Arm64 => "aarch64-unknown-linux-gnu",
        }
    }

    /// Returns the C cross-compiler for this platform, with the Debian packages that provide it.
    fn cross_compiler(self) -> Requirement {
        match self {
            Self::Amd64 => {
                Requirement::new(&["x86_64-linux-gnu-gcc"], "gcc-x86-64-linux-gnu libc6-dev-amd64-cross")
            }
            Self::Arm64 => {
                Requirement::new(&["aarch64-linux-gnu-gcc"], "gcc-aarch64-linux-gnu libc6-dev-arm64-cross")
            }
        }
    }

    /// Returns a `cargo build` command for this platform. Installs a cross-compiler if necessary.
    fn cargo_build(self) -> Result<Cmd> {
        let target = self.target();
        check_standard_library(target)?;
        let build = Cmd::cargo().args(["build", "--target", target]);
        let linker = format!("CARGO_TARGET_{}_LINKER", target.replace('-', "_").to_uppercase());
        if target.starts_with(ARCH) || env::var_os(&linker).is_some() {
            return Ok(build);
        }
        let compiler = self.cross_compiler();
        requirements::install_missing(&[compiler])?;
        Ok(build.env(&linker, compiler.names[0]))
    }
}

pub(crate) fn run(options: &Options) -> Result<()> {
    if options.push.is_some() {
        push::check_prerequisites()?;
    }
    let archives = build(&options.platform, &TagStrategy::Version)?;
    print_heading("images: digest, name, archive");
    for ImageArchive { digest, reference, file } in &archives {
        println!("{digest}  {reference}  {}", file.display());
    }
    let Some(registry) = &options.push else { return Ok(()) };
    push::images(registry, &archives)?;
    push::charts(registry)
}

/// How the tag of an image is chosen.
pub(crate) enum TagStrategy {
    Version,
    /// Uses the package version plus a hash of the binaries, so that a cluster never reuses a stale image.
    ContentHash,
}

/// A container image archive for one CPU architecture.
pub(crate) struct ImageArchive {
    digest: String,
    /// Image reference, such as `localhost/chat/operator:0.1.0`.
    pub(crate) reference: String,
    pub(crate) file: PathBuf,
}

/// Builds the operator and chat node images for each of `platforms`.
pub(crate) fn build(platforms: &[Platform], tag: &TagStrategy) -> Result<Vec<ImageArchive>> {
    print_heading("building the image writer");
    build::debug_binaries(&["images"])?;
    for platform in platforms {
        print_heading(&format!("operator and chat node for {}", platform.target()));
        build::build_static_release(&build::SHIPPED_PACKAGES, platform.cargo_build()?)?;
    }
    let mut archives = Vec::new();
    for (package, with) in IMAGES {
        let binary_paths = |name: &str| {
            let path = |platform: &Platform| target_dir().join(platform.target()).join("release").join(name);
            platforms.iter().map(path).collect::<Vec<_>>()
        };
        let programs = binary_paths(package);
        let tag = match tag {
            TagStrategy::Version => None,
            TagStrategy::ContentHash => Some(content_tag(
                programs.iter().chain(&with.iter().flat_map(|name| binary_paths(name)).collect::<Vec<_>>()),
            )?),
        };
        for (platform, program) in platforms.iter().zip(&programs) {
            archives.push(write_image((package, with), platform.target(), program, tag.as_deref())?);
        }
    }
    Ok(archives)
}

fn content_tag<'a>(programs: impl Iterator<Item = &'a PathBuf>) -> Result<String> {
    let mut hasher = DefaultHasher::new();
    for program in programs {
        hasher.write(&fs::read(program).with_context(|| format!("cannot read {}", program.display()))?);
    }
    Ok(format!("{}-{:016x}", env!("CARGO_PKG_VERSION"), hasher.finish()))
}

fn write_image(
    (package, with): (&str, &[&str]),
    target: &str,
    program: &Path,
    tag: Option<&str>,
) -> Result<ImageArchive> {
    let revision = git_revision().map(|commit| ["--revision".to_owned(), commit]);
    let output = target_dir().join("images");
    let written = Cmd::new(build::debug_binary_path("images"))
        .args(["--package", package, "--target", target])
        .args(["--binary".as_ref(), program.as_os_str(), "--output".as_ref(), output.as_os_str()])
        .args(with.iter().flat_map(|name| ["--with", name]))
        .args(tag.into_iter().flat_map(|tag| ["--tag", tag]))
        .args(revision.into_iter().flatten())
        .output()?;
    let mut words = written.trim_end().splitn(3, "  ").map(str::to_owned);
    let mut word = || words.next().with_context(|| format!("unexpected output of `images`: {written}"));
    Ok(ImageArchive { digest: word()?, reference: word()?, file: word()?.into() })
}

/// Returns the current Git commit, or `None` if there are uncommitted changes or this is not a Git checkout.
fn git_revision() -> Option<String> {
    let git = |arguments: &[&str]| Cmd::new("git").args(arguments).output().ok();
    let unchanged = git(&["status", "--porcelain", "--untracked-files=no"])?.is_empty();
    unchanged.then(|| git(&["rev-parse", "HEAD"]))?.map(|commit| commit.trim().to_owned())
}

fn check_standard_library(target: &str) -> Result<()> {
    let rustc = env::var_os("RUSTC").map(PathBuf::from);
    let beside_cargo = || Some(PathBuf::from(env::var_os("CARGO")?).with_file_name("rustc"));
    let rustc = rustc.or_else(beside_cargo).unwrap_or_else(|| "rustc".into());
    let directory = Cmd::new(rustc).args(["--print", "target-libdir", "--target", target]).output()?;
    let mut files = Path::new(directory.trim()).read_dir().into_iter().flatten().flatten();
    if files.any(|file| file.file_name().to_string_lossy().starts_with("libstd")) {
        return Ok(());
    }
    bail!(
        "Rust's standard library for {target} is missing. Install it with `rustup target add {target}`, \
         or select other architectures with --platform"
    )
}
