//! The software components of a cluster, their supported versions, and the packages that provide them.

use std::env;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use super::{Found, Version};
use crate::process::{SHORT, run_for_text};

/// A software component of the cluster, such as Kubernetes or etcd.
///
/// A component's binaries are released together, so they must all come from the same source.
pub(super) struct Part {
    pub name: &'static str,
    /// Names of the component's binaries. The first binary is run to determine the component's version.
    pub binaries: &'static [&'static str],
    /// Range of supported versions, as `(major, minor)`.
    pub versions: RangeInclusive<(u32, u32)>,
    /// Names of the conda-forge packages that provide this component.
    pub conda: &'static [&'static str],
    /// Name of the Debian package that provides this component, if any.
    pub debian: Option<&'static str>,
}

pub(super) const PARTS: [Part; 8] = [
    Part {
        name: "Kubernetes",
        binaries: &[
            super::API_SERVER,
            "kube-controller-manager",
            "kube-scheduler",
            "kubelet",
            "kube-proxy",
            "kubectl",
        ],
        versions: (1, 30)..=(1, 37),
        conda: &["kubernetes-server", "kubernetes-node", "kubernetes-client"],
        debian: None,
    },
    Part { name: "etcd", binaries: &["etcd"], versions: (3, 4)..=(3, 7), conda: &["etcd"], debian: None },
    Part {
        name: "CoreDNS",
        binaries: &["coredns"],
        versions: (1, 8)..=(1, 15),
        conda: &["coredns"],
        debian: None,
    },
    Part {
        name: "helm",
        binaries: &["helm"],
        versions: (4, 2)..=(4, 3),
        conda: &["kubernetes-helm"],
        debian: None,
    },
    Part {
        name: "containerd",
        binaries: &["containerd", "containerd-shim-runc-v2", "ctr"],
        versions: (1, 6)..=(2, 4),
        conda: &[],
        debian: Some("containerd"),
    },
    Part {
        name: "runc",
        binaries: &["runc"],
        versions: (1, 1)..=(1, 5),
        conda: &["runc"],
        debian: Some("runc"),
    },
    Part {
        name: "CNI plugins",
        binaries: &["ptp", "host-local", "loopback", "portmap"],
        // These are CNI protocol versions, because some builds of the plugins do not report their own
        // version.
        versions: (1, 0)..=(1, 1),
        conda: &["cni-plugins"],
        debian: Some("containernetworking-plugins"),
    },
    Part {
        name: "pause",
        binaries: &["pause"],
        versions: (0, 1)..=(0, 2),
        conda: &[],
        debian: Some("catatonit"),
    },
];

/// Directories to search in addition to `PATH`. They contain binaries that users do not run directly.
const MORE_FOLDERS: [&str; 4] = ["/usr/sbin", "/usr/lib/cni", "/opt/cni/bin", "/usr/libexec/cni"];

/// Returns the file name to search for when looking for a binary.
///
/// For `pause`, this is `catatonit`, which can serve as a replacement.
fn files_of(program: &str) -> &str {
    if program == "pause" { "catatonit" } else { program }
}

/// Searches `PATH` and [`EXTRA_SEARCH_DIRS`] for the missing components, and returns the components that were
/// found.
pub(super) fn find_in_path(missing: &[&'static Part]) -> Vec<Found> {
    let path = env::var_os("PATH").unwrap_or_default();
    let dirs: Vec<_> = env::split_paths(&path).chain(MORE_FOLDERS.map(PathBuf::from)).collect();
    missing.iter().filter_map(|component| find(component, &dirs)).collect()
}

/// Searches `dirs` for a component. Returns `None` if any of its binaries is missing or its version is not
/// supported.
pub(super) fn find(component: &'static Part, dirs: &[PathBuf]) -> Option<Found> {
    let file = |program: &&str| {
        let path = dirs.iter().map(|dir| dir.join(files_of(program))).find(|path| path.is_file())?;
        Some(((*program).to_owned(), path))
    };
    let paths: Vec<_> = component.binaries.iter().map(file).collect::<Option<_>>()?;
    let version = version_of(component.binaries[0], &paths[0].1).ok()?;
    component.versions.contains(&version.minor()).then_some(Found { component, version, paths })
}

/// Runs the binary at `path` to determine its version.
pub(super) fn version_of(program: &str, path: &Path) -> Result<Version> {
    let mut command = Command::new(path);
    match program {
        "coredns" => command.arg("-version"),
        "helm" => command.args(["version", "--short"]),
        // When run without a request, a CNI plugin prints the protocol versions that it supports.
        "ptp" => &mut command,
        _ => command.arg("--version"),
    };
    let text = run_for_text(&mut command, SHORT)?;
    let mut versions = Version::all_in(&text);
    let version = if program == "ptp" { versions.next_back() } else { versions.next() };
    version.with_context(|| {
        format!("cannot determine the version of {} from its output: {}", path.display(), text.trim())
    })
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    fn program(dir: &Path, name: &str, prints: &str) {
        let path = dir.join(name);
        fs::write(&path, format!("#!/bin/sh\necho '{prints}'\n")).unwrap();
        fs::set_permissions(path, fs::Permissions::from_mode(0o755)).unwrap();
    }

    fn component(name: &str) -> &'static Part {
        PARTS.iter().find(|component| component.name == name).unwrap()
    }

    #[test]
    fn a_program_is_used_in_versions_that_the_tests_cover() {
        for (prints, used) in [
            ("v4.2.0+g3e5ed4b", true),
            ("v3.19.0+g3d8990f", false),
            ("v5.0.0", false),
            ("Segmentation fault", false),
        ] {
            let dir = tempfile::tempdir().unwrap();
            program(dir.path(), "helm", prints);
            let found = find(component("helm"), &[dir.path().to_owned()]);
            assert_eq!(found.is_some(), used, "{prints}");
        }
    }

    #[test]
    fn a_part_is_used_only_if_it_is_complete() {
        let dir = tempfile::tempdir().unwrap();
        let find = || find(component("containerd"), &[dir.path().to_owned()]).map(|found| found.version);
        program(dir.path(), "containerd", "containerd github.com/containerd/containerd v2.1.0 abc");
        program(dir.path(), "ctr", "");
        assert_eq!(find(), None);
        program(dir.path(), "containerd-shim-runc-v2", "");
        assert_eq!(find(), Some(Version(2, 1, 0)));
    }
}
