//! The programs that a cluster runs: Kubernetes, and what it needs.
//!
//! Programs that exist are used, from PATH, conda-forge and the system's packages, in the versions that
//! the tests cover. The rest is compiled from Go modules.

mod compile;
mod conda;
mod go;
mod packages;
mod parts;
mod version;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use anyhow::{Context, Result, ensure};
use clap::ValueEnum;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use tracing::info;

use crate::layout::{cache, state};
use crate::lock::Lock;
use crate::machine::TOOLS_MOUNT;
use crate::prune;
use parts::{PARTS, Part};
pub(crate) use version::Version;

pub(crate) use go::ensure as ensure_go;

/// Kubernetes' server, which decides what the others can do.
const API_SERVER: &str = "kube-apiserver";
/// A cluster works without it, but for `kubectl top` and autoscaling on CPU. Nobody packages it.
pub(crate) const METRICS_SERVER: &str = "metrics-server";

/// The release of Kubernetes that a cluster runs.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ValueEnum)]
pub enum Release {
    /// Programs that exist, from PATH, conda-forge and the system's packages. Only what is missing is
    /// compiled.
    #[default]
    Prebuilt,
    /// Kubernetes 1.37, compiled.
    Newest,
    /// Kubernetes 1.30, the oldest that the charts accept, compiled.
    Oldest,
}

/// Path of a program for tests, from PATH or from a package of conda-forge; `None` if that cannot be installed.
pub(crate) fn from_conda_forge(program: &str, package: &str) -> Result<Option<PathBuf>> {
    from_cache(program, |cache| conda::folders(cache, &[package.to_owned()]))
}

/// The same from the first of these packages of Debian that has the program.
pub(crate) fn from_debian(program: &str, packages: &[String]) -> Result<Option<PathBuf>> {
    let found = packages.iter().map(|package| from_cache(program, |cache| packages::folders(cache, package)));
    found.filter_map(Result::transpose).next().transpose()
}

fn from_cache(program: &str, install: impl FnOnce(&Path) -> Result<Vec<PathBuf>>) -> Result<Option<PathBuf>> {
    if let Some(found) = host::root::find(program) {
        return Ok(Some(found));
    }
    let cache = cache()?.join("programs");
    fs::create_dir_all(&cache).with_context(|| format!("cannot create the cache {}", cache.display()))?;
    let _lock = lock(&cache)?;
    Ok(install(&cache)?.iter().map(|folder| folder.join(program)).find(|file| file.is_file()))
}

/// Where each program is on this host.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Programs {
    cache: PathBuf,
    paths: BTreeMap<String, PathBuf>,
    /// Versions that decide how the daemons are configured.
    pub kubernetes: Version,
    pub containerd: Version,
}

impl Programs {
    /// Finds the programs, downloads or compiles those that are missing, and says where they are from.
    pub(crate) fn ensure(release: Release) -> Result<Self> {
        let cache = cache()?.join("programs");
        fs::create_dir_all(&cache).with_context(|| format!("cannot create the cache {}", cache.display()))?;
        let _lock = lock(&cache)?;
        prune::prune(&cache)?;
        let mut programs = Self { cache, ..Self::default() };
        if release == Release::Prebuilt {
            for (source, find) in SOURCES {
                let missing = programs.missing_parts();
                if !missing.is_empty() {
                    programs.add(source, find(&programs.cache, &missing)?);
                }
            }
        }
        programs.compile(release)?;
        let version = |program| parts::version_of(program, programs.path(program));
        (programs.kubernetes, programs.containerd) = (version(API_SERVER)?, version("containerd")?);
        Ok(programs)
    }

    /// The programs of the running cluster.
    pub(crate) fn saved() -> Result<Self> {
        let file = saved_file();
        let text = fs::read_to_string(&file).with_context(|| format!("cannot read {}", file.display()))?;
        serde_json::from_str(&text).with_context(|| format!("{} is damaged", file.display()))
    }

    pub(crate) fn save(&self) -> Result<()> {
        fs::write(saved_file(), serde_json::to_string_pretty(self)?)
            .context("cannot save the list of programs")
    }

    /// Whether all of them still exist. The cache may have been deleted, or a package removed.
    pub(crate) fn exist(&self) -> bool {
        self.paths.values().all(|path| path.is_file())
    }

    /// Compiles metrics-server, unless it is there.
    pub(crate) fn add_metrics_server(&mut self) -> Result<()> {
        if !self.has_metrics_server() {
            let _lock = lock(&self.cache)?;
            self.paths.extend(compile::ensure(&self.cache, Release::Newest, &[METRICS_SERVER])?);
        }
        Ok(())
    }

    pub(crate) fn has_metrics_server(&self) -> bool {
        self.paths.contains_key(METRICS_SERVER)
    }

    /// Programs that are nowhere, for tests of configurations.
    #[cfg(test)]
    pub(crate) fn for_tests() -> Self {
        let names = PARTS.iter().flat_map(|part| part.programs);
        let paths = names.map(|name| ((*name).to_owned(), Path::new("/cache/programs").join(name)));
        Self { cache: "/cache/programs".into(), paths: paths.collect(), ..Self::default() }
    }

    /// The folder that the machines mount at [`TOOLS_MOUNT`].
    pub(crate) fn root(&self) -> &Path {
        &self.cache
    }

    /// The path of a program on the host.
    pub(crate) fn path(&self, program: &str) -> &Path {
        self.paths.get(program).expect("every program of PARTS was found or compiled")
    }

    /// The path of a program inside a machine, which hides the host's `/run` and `/var/lib`.
    pub(crate) fn inside(&self, program: &str) -> PathBuf {
        let path = self.path(program);
        path.strip_prefix(&self.cache)
            .map_or_else(|_| path.to_owned(), |path| Path::new(TOOLS_MOUNT).join(path))
    }

    /// Identifies the content of a program.
    pub(crate) fn key(&self, program: &str) -> Result<String> {
        let path = self.path(program);
        let file = fs::metadata(path).with_context(|| format!("cannot read {}", path.display()))?;
        let changed = file.modified()?.duration_since(UNIX_EPOCH).unwrap_or_default();
        let hash = Sha256::digest(format!("{} {} {changed:?}", path.display(), file.len()));
        Ok(crate::images::hex(&hash)[..16].to_owned())
    }

    fn missing_parts(&self) -> Vec<&'static Part> {
        PARTS.iter().filter(|part| !self.paths.contains_key(part.programs[0])).collect()
    }

    fn add(&mut self, source: &str, found: Vec<Found>) {
        let names: Vec<_> =
            found.iter().map(|found| format!("{} {}", found.part.name, found.version)).collect();
        if !names.is_empty() {
            info!("from {source}: {}", names.join(", "));
        }
        self.paths.extend(found.into_iter().flat_map(|found| found.paths));
    }

    fn compile(&mut self, release: Release) -> Result<()> {
        let missing: Vec<_> = self.missing_parts().iter().flat_map(|part| part.programs).copied().collect();
        self.paths.extend(compile::ensure(&self.cache, release, &missing)?);
        if release == Release::Prebuilt {
            self.paths.extend(compile::cached(&self.cache, Release::Newest, &[METRICS_SERVER]));
        } else {
            self.paths.extend(compile::ensure(&self.cache, release, &[METRICS_SERVER])?);
        }
        ensure!(self.missing_parts().is_empty(), "some programs were not compiled");
        Ok(())
    }
}

/// A part that exists, with the path of each program.
struct Found {
    part: &'static Part,
    version: Version,
    paths: Vec<(String, PathBuf)>,
}

type Find = fn(cache: &Path, missing: &[&'static Part]) -> Result<Vec<Found>>;

/// Where programs may exist, best first.
const SOURCES: [(&str, Find); 3] = [
    ("this system", |_, missing| Ok(parts::find_in_path(missing))),
    ("conda-forge", conda::find),
    ("Debian's packages", packages::find),
];

/// Waits for other processes that change the cache.
fn lock(cache: &Path) -> Result<Lock> {
    Lock::at(&cache.with_extension("lock"))
}

fn saved_file() -> PathBuf {
    state().join("programs.json")
}
