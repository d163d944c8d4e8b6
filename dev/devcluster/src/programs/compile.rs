//! Compiles the programs of a cluster from Go modules, and caches them.
//!
//! All programs but runc come from a single module and one call of `go build`, so that each library
//! is compiled only once. An older release of Kubernetes needs other versions of the libraries, and
//! thus a module of its own. The modules' files are embedded in this program, and their hash is the
//! cache key: any change to them, comments included, causes a new build.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use sha2::{Digest, Sha256};
use tracing::info;

use super::{Release, go};
use crate::process::{run, run_with_stderr_lines};
use crate::{prune, requirements};

/// The nice value of builds, which lets other processes run first.
const NICE: i32 = 10;
/// Time limit for a build with its downloads on a slow and busy host.
const BUILD_DEADLINE: Duration = Duration::from_secs(45 * 60);

/// A Go module, and the programs that are built from it.
#[derive(Debug)]
struct Module {
    name: &'static str,
    files: &'static [(&'static str, &'static str)],
    /// The packages that have programs. Each program has the name of the last part of its package's
    /// path.
    packages: &'static [&'static str],
    tags: &'static str,
    ldflags: &'static str,
    /// Whether the programs need a C library. Programs for images must not, since they must be
    /// static.
    cgo: bool,
}

macro_rules! files {
    ($module:literal: $($name:literal)*) => {
        &[$(($name, include_str!(concat!("../../tools/", $module, "/", $name)))),*]
    };
}

/// Where two modules have the same program, the first is used.
const MODULES: [Module; 3] = [
    Module {
        name: "oldest-kubernetes",
        files: files!("oldest-kubernetes": "go.mod" "go.sum"),
        packages: &[
            "k8s.io/kubernetes/cmd/kube-apiserver",
            "k8s.io/kubernetes/cmd/kube-controller-manager",
            "k8s.io/kubernetes/cmd/kube-proxy",
            "k8s.io/kubernetes/cmd/kube-scheduler",
            "k8s.io/kubernetes/cmd/kubelet",
        ],
        tags: "",
        ldflags: "-s -w -X k8s.io/component-base/version.gitVersion=v1.30.14 \
                  -X k8s.io/component-base/version.gitMajor=1 -X k8s.io/component-base/version.gitMinor=30",
        cgo: false,
    },
    Module {
        name: "runc",
        files: files!("runc": "go.mod" "go.sum"),
        packages: &["github.com/opencontainers/runc"],
        tags: "seccomp",
        ldflags: "-s -w",
        cgo: true,
    },
    Module {
        name: "kubernetes",
        files: files!("kubernetes": "go.mod" "go.sum" "coredns/main.go" "etcd/main.go" "pause/main.go"),
        packages: &[
            "./coredns",
            "./etcd",
            "./pause",
            "github.com/containerd/containerd/v2/cmd/containerd",
            "github.com/containerd/containerd/v2/cmd/containerd-shim-runc-v2",
            "github.com/containerd/containerd/v2/cmd/ctr",
            "github.com/containernetworking/plugins/plugins/ipam/host-local",
            "github.com/containernetworking/plugins/plugins/main/loopback",
            "github.com/containernetworking/plugins/plugins/main/ptp",
            "github.com/containernetworking/plugins/plugins/meta/portmap",
            "helm.sh/helm/v4/cmd/helm",
            "k8s.io/kubernetes/cmd/kube-apiserver",
            "k8s.io/kubernetes/cmd/kube-controller-manager",
            "k8s.io/kubernetes/cmd/kube-proxy",
            "k8s.io/kubernetes/cmd/kube-scheduler",
            "k8s.io/kubernetes/cmd/kubectl",
            "k8s.io/kubernetes/cmd/kubelet",
            "sigs.k8s.io/metrics-server/cmd/metrics-server",
        ],
        tags: "no_btrfs,no_zfs,no_devmapper,no_aufs",
        // Some clients reject a server that does not report its version.
        ldflags: "-s -w -X github.com/containerd/containerd/v2/version.Version=v2.4.2 \
                  -X k8s.io/component-base/version.gitVersion=v1.37.1 \
                  -X k8s.io/component-base/version.gitMajor=1 -X k8s.io/component-base/version.gitMinor=37",
        cgo: false,
    },
];

/// The programs of one module that are built together, and their folder in the cache.
struct Build {
    module: &'static Module,
    packages: Vec<&'static str>,
}

/// Builds these programs, unless the cache has them. Returns their paths by name.
pub(super) fn ensure(cache: &Path, release: Release, programs: &[&str]) -> Result<Vec<(String, PathBuf)>> {
    let mut paths = Vec::new();
    for build in builds(release, programs) {
        let folder = cache.join(build.folder());
        if folder.exists() {
            prune::used(&folder)?;
        } else {
            build.run(&folder)?;
        }
        paths.extend(build.paths(cache));
    }
    Ok(paths)
}

/// The programs among these that are built already.
pub(super) fn cached(cache: &Path, release: Release, programs: &[&str]) -> Vec<(String, PathBuf)> {
    let builds = builds(release, programs).into_iter();
    builds.filter(|build| cache.join(build.folder()).exists()).flat_map(|build| build.paths(cache)).collect()
}

fn builds(release: Release, programs: &[&str]) -> Vec<Build> {
    let modules = match release {
        Release::Oldest => &MODULES[..],
        Release::Newest | Release::Prebuilt => &MODULES[1..],
    };
    let mut left = programs.to_vec();
    let mut builds = Vec::new();
    for module in modules {
        let packages: Vec<_> =
            module.packages.iter().copied().filter(|package| left.contains(&program_of(package))).collect();
        left.retain(|program| !packages.iter().any(|package| program_of(package) == *program));
        if !packages.is_empty() {
            builds.push(Build { module, packages });
        }
    }
    builds
}

fn program_of(package: &'static str) -> &'static str {
    package.rsplit('/').next().unwrap_or(package)
}

impl Build {
    /// The cache key is a hash of the module's files, the build flags and the programs.
    fn folder(&self) -> String {
        let Self { module, packages } = self;
        let mut hash = Sha256::new();
        let flags = format!("{} {} {} {packages:?}", module.tags, module.ldflags, module.cgo);
        for (name, text) in module.files.iter().chain(&[("flags", flags.as_str())]) {
            hash.update(format!("{name} {}\n{text}", text.len()));
        }
        format!("{}-{}", module.name, &crate::images::hex(&hash.finalize())[..16])
    }

    fn paths(&self, cache: &Path) -> Vec<(String, PathBuf)> {
        let folder = cache.join(self.folder());
        self.packages
            .iter()
            .map(|&package| (program_of(package).to_owned(), folder.join(program_of(package))))
            .collect()
    }

    fn run(&self, folder: &Path) -> Result<()> {
        let Self { module, packages } = self;
        if module.cgo {
            requirements::ensure_for_cgo()?;
        }
        let go_program = go::ensure()?;
        let work = folder.with_extension("building");
        if work.exists() {
            fs::remove_dir_all(&work)?;
        }
        let (source, built) = (work.join("source"), work.join("built"));
        fs::create_dir_all(&built)?;
        for (name, text) in module.files {
            let file = source.join(name);
            fs::create_dir_all(file.parent().unwrap_or(&source))?;
            fs::write(file, text)?;
        }
        let started = Instant::now();
        let programs: Vec<_> = packages.iter().map(|package| program_of(package)).collect();
        info!("compiling {}", programs.join(", "));
        let nice = more_nice()?.to_string();
        let go = |verb: &str| {
            let mut command = Command::new("nice");
            command.args(["-n", &nice]).arg(&go_program).args([verb, "-mod=readonly", "-tags", module.tags]);
            command.current_dir(&source).env("GOWORK", "off").env("GOFLAGS", "");
            command.env("CGO_ENABLED", if module.cgo { "1" } else { "0" });
            command
        };
        let failed = || format!("cannot build {} from its Go module", module.name);
        // This also downloads the modules.
        let list = run(go("list").arg("-deps").args(packages), BUILD_DEADLINE).with_context(failed)?;
        let mut progress = Progress::new(list.lines().count());
        let mut build = go("build");
        build.args(["-v", "-trimpath", "-buildvcs=false", "-ldflags", module.ldflags, "-o"]);
        build.arg(&built).args(packages);
        run_with_stderr_lines(&mut build, "", BUILD_DEADLINE, |_| progress.step()).with_context(failed)?;
        // The rename makes sure that the cache never has an incomplete build.
        fs::rename(&built, folder).context("cannot move the build into the cache")?;
        fs::remove_dir_all(&work)?;
        info!("compiled {} in {} s", programs.join(", "), started.elapsed().as_secs());
        Ok(())
    }
}

/// Counts the compiled packages of a build, and logs the number every 20 seconds.
struct Progress {
    of: usize,
    compiled: usize,
    logged_at: Instant,
}

impl Progress {
    const EVERY: Duration = Duration::from_secs(20);

    fn new(of: usize) -> Self {
        Self { of, compiled: 0, logged_at: Instant::now() }
    }

    fn step(&mut self) {
        self.compiled += 1;
        if self.logged_at.elapsed() >= Self::EVERY {
            info!("{} of {} packages compiled", self.compiled, self.of);
            self.logged_at = Instant::now();
        }
    }
}

/// The adjustment that gives a build the nice value [`NICE`]. If this program itself runs under
/// `nice`, adding the whole value would leave the build almost no CPU time on a busy host.
fn more_nice() -> Result<i32> {
    let own = rustix::process::getpriority_process(None).context("cannot read this process's priority")?;
    Ok((NICE - own).max(0))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn folders(release: Release, programs: &[&str]) -> Vec<String> {
        builds(release, programs).iter().map(Build::folder).collect()
    }

    #[test]
    fn only_missing_programs_are_built() {
        let all: Vec<_> =
            MODULES.iter().flat_map(|module| module.packages).map(|package| program_of(package)).collect();
        assert_eq!(builds(Release::Newest, &[]).len(), 0);
        let one = builds(Release::Newest, &["metrics-server"]);
        assert_eq!(one[0].packages, ["sigs.k8s.io/metrics-server/cmd/metrics-server"]);
        assert_ne!(folders(Release::Newest, &all)[1], one[0].folder());
    }

    #[test]
    fn each_release_has_its_own_kubernetes_and_shares_the_rest() {
        let programs = ["kube-apiserver", "containerd"];
        let (newest, oldest) = (folders(Release::Newest, &programs), folders(Release::Oldest, &programs));
        assert_eq!((newest.len(), oldest.len()), (1, 2));
        assert_eq!(folders(Release::Newest, &["containerd"]), oldest[1..]);
    }
}
