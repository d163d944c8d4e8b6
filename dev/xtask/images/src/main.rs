//! Writes a container image of one program, with the list of the program's components, as archives
//! that container engines load. `cargo xtask images` builds the programs and calls this.

mod package;

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context, Result, bail};
use clap::Parser;
use devcluster::images::{ImageSpec, architecture, build};
use serde_json::Value;
use tar::Archive;

use crate::package::Package;

/// Write the image of a program of this workspace.
#[derive(Parser)]
struct Arguments {
    /// The static program, built for the platform of the image.
    #[arg(long)]
    binary: PathBuf,
    /// Package that the program was built from; also the name of the image.
    #[arg(long)]
    package: String,
    /// Further packages whose programs are beside the first one, and go into the same image.
    #[arg(long)]
    with: Vec<String>,
    /// Rust's name of the platform, such as aarch64-unknown-linux-gnu.
    #[arg(long)]
    target: String,
    /// Tag of the image, instead of the package's version.
    #[arg(long)]
    tag: Option<String>,
    /// Commit that the program was built from.
    #[arg(long)]
    revision: Option<String>,
    /// Directory for the archive and the list of components.
    #[arg(long)]
    output: PathBuf,
}

fn main() -> ExitCode {
    match run(&Arguments::parse()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(arguments: &Arguments) -> Result<()> {
    let package = Package::read(&arguments.package)?;
    let binary = &arguments.binary;
    let program = fs::read(binary).with_context(|| format!("cannot read {}", binary.display()))?;
    let architecture = architecture(&program)
        .with_context(|| format!("{} is not a Linux program for amd64 or arm64", binary.display()))?;
    let mut labels = package.labels();
    if let Some(revision) = &arguments.revision {
        labels.insert("org.opencontainers.image.revision".to_owned(), revision.clone());
    }
    let tag = arguments.tag.as_ref().unwrap_or(&package.version);
    let spec = ImageSpec {
        name: package.name.clone(),
        tag: Some(tag.clone()),
        binary: binary.clone(),
        files: arguments.with.iter().map(|name| (name.clone(), binary.with_file_name(name))).collect(),
        labels,
        ..ImageSpec::default()
    };
    let output = &arguments.output;
    let image = build(&spec, output)?;
    let stem = format!("{}-{tag}-{architecture}", package.name);
    let (image_file, components) =
        (output.join(format!("{stem}.tar")), output.join(format!("{stem}.cdx.json")));
    fs::rename(&image.archive, &image_file)
        .with_context(|| format!("cannot write {}", image_file.display()))?;
    fs::write(&components, package.components(&arguments.with, &arguments.target)?)
        .with_context(|| format!("cannot write {}", components.display()))?;
    println!("{}  {}  {}", digest(&image_file)?, image.reference, image_file.display());
    Ok(())
}

/// Digest of the manifest in an image archive, by which clusters can pin the image.
fn digest(archive: &Path) -> Result<String> {
    for entry in Archive::new(File::open(archive)?).entries()? {
        let entry = entry?;
        if entry.path()?.as_ref() == Path::new("index.json") {
            let index: Value = serde_json::from_reader(entry)?;
            let digest = index.pointer("/manifests/0/digest").and_then(Value::as_str);
            return digest.map(str::to_owned).context("the image archive has no manifest");
        }
    }
    bail!("the image archive has no index.json")
}
