//! Programs from conda-forge, installed into a folder of the cache by whichever of its tools is on this
//! host.

use std::env;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};
use sha2::{Digest, Sha256};
use tracing::{info, warn};

use super::Found;
use super::parts::{Part, find as find_in};
use crate::images::hex;
use crate::process::run;
use crate::prune;

/// Includes the downloads, some 200 MB.
const DEADLINE: Duration = Duration::from_secs(15 * 60);

/// The tools, best first. Shells know `conda` and `mamba` as functions, and have their paths in these
/// variables.
const TOOLS: [(&str, &str); 4] =
    [("micromamba", "MAMBA_EXE"), ("mamba", "MAMBA_EXE"), ("conda", "CONDA_EXE"), ("pixi", "PIXI_EXE")];

/// Installs the packages of these parts, unless the cache has them. Without a tool, or if it fails, there
/// are none.
pub(super) fn find(cache: &Path, missing: &[&'static Part]) -> Result<Vec<Found>> {
    let parts: Vec<_> = missing.iter().copied().filter(|part| !part.conda.is_empty()).collect();
    let packages: Vec<_> = parts.iter().flat_map(|part| specifications(part)).collect();
    if packages.is_empty() {
        return Ok(Vec::new());
    }
    let folders = folders(cache, &packages)?;
    Ok(parts.into_iter().filter_map(|part| find_in(part, &folders)).collect())
}

/// The folders with the programs of these packages, which are installed unless the cache has them. Without a tool, or if
/// it fails, there are none.
pub(super) fn folders(cache: &Path, packages: &[String]) -> Result<Vec<PathBuf>> {
    let folder = cache.join(format!("conda-{}", &hex(&Sha256::digest(packages.join(" ")))[..16]));
    let complete = folder.join("complete");
    if complete.exists() {
        prune::used(&folder)?;
    } else {
        let Some(tool) = tool() else { return Ok(Vec::new()) };
        if folder.exists() {
            fs::remove_dir_all(&folder)?;
        }
        info!("downloading {} from conda-forge", packages.join(", "));
        if let Err(error) = install(&tool, &folder, packages) {
            warn!("conda-forge's packages cannot be installed, so other sources are tried: {error:#}");
            return Ok(Vec::new());
        }
        File::create(complete)?;
    }
    let prefixes = [folder.clone(), folder.join(PIXI_PREFIX)];
    Ok(prefixes.iter().flat_map(|prefix| ["bin", "lib/cni"].map(|folder| prefix.join(folder))).collect())
}

/// The packages of a part, with the versions that work.
fn specifications(part: &'static Part) -> impl Iterator<Item = String> {
    let (from, to) = (part.versions.start(), part.versions.end());
    // The plugins' range is that of their protocol, which every package in the channel speaks.
    let range = match part.name {
        "CNI plugins" => String::new(),
        _ => format!(">={}.{},<{}.{}", from.0, from.1, to.0, to.1 + 1),
    };
    part.conda.iter().map(move |package| format!("{package}{range}"))
}

fn tool() -> Option<PathBuf> {
    TOOLS.iter().find_map(|(name, variable)| {
        let named =
            || env::var_os(variable).map(PathBuf::from).filter(|path| path.ends_with(name) && path.is_file());
        host::root::find(name).or_else(named)
    })
}

/// Where pixi installs the programs of a project.
const PIXI_PREFIX: &str = ".pixi/envs/default";

fn install(tool: &Path, folder: &Path, packages: &[String]) -> Result<()> {
    let mut command = Command::new(tool);
    if tool.ends_with("pixi") {
        let manifest = folder.join("pixi.toml");
        fs::create_dir_all(folder)?;
        fs::write(&manifest, pixi_project(packages))
            .with_context(|| format!("cannot write {}", manifest.display()))?;
        command.args(["install", "--manifest-path"]).arg(manifest);
    } else {
        command.args(["create", "--yes", "--prefix"]).arg(folder);
        command.args(["--override-channels", "--channel", "conda-forge"]).args(packages);
    }
    run(&mut command, DEADLINE).map(drop)
}

fn pixi_project(packages: &[String]) -> String {
    let platform = if cfg!(target_arch = "aarch64") { "linux-aarch64" } else { "linux-64" };
    let mut text = format!(
        "[project]\nname = \"devcluster\"\nchannels = [\"conda-forge\"]\nplatforms = [\"{platform}\"]\n\n[dependencies]\n"
    );
    for package in packages {
        let (name, range) = package.split_at(package.find(">=").unwrap_or(package.len()));
        let range = if range.is_empty() { "*" } else { range };
        text.push_str(&format!("{name} = \"{range}\"\n"));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::super::parts::PARTS;
    use super::*;

    #[test]
    fn packages_have_the_versions_that_the_tests_cover() {
        let packages: Vec<_> = PARTS.iter().flat_map(specifications).collect();
        assert!(packages.contains(&"kubernetes-server>=1.30,<1.38".to_owned()), "{packages:?}");
        let project = pixi_project(&packages);
        assert!(project.contains("\nkubernetes-server = \">=1.30,<1.38\"\n"), "{project}");
        assert!(project.contains("\ncni-plugins = \"*\"\n"), "{project}");
    }
}
