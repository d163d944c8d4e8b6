//! The parts of a cluster, the versions of them that the tests cover, and where packages have them.

use std::env;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use super::{Found, Version};
use crate::process::{SHORT, run_for_text};

/// Programs that are released together, and so must be from one place.
pub(super) struct Part {
    pub name: &'static str,
    /// The first one is asked for its version.
    pub programs: &'static [&'static str],
    /// The versions that work, as `(major, minor)`.
    pub versions: RangeInclusive<(u32, u32)>,
    /// Packages of conda-forge.
    pub conda: &'static [&'static str],
    /// Debian's package.
    pub debian: Option<&'static str>,
}

pub(super) const PARTS: [Part; 8] = [
    Part {
        name: "Kubernetes",
        programs: &[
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
    Part { name: "etcd", programs: &["etcd"], versions: (3, 4)..=(3, 7), conda: &["etcd"], debian: None },
    Part {
        name: "CoreDNS",
        programs: &["coredns"],
        versions: (1, 8)..=(1, 15),
        conda: &["coredns"],
        debian: None,
    },
    Part {
        name: "helm",
        programs: &["helm"],
        versions: (4, 2)..=(4, 3),
        conda: &["kubernetes-helm"],
        debian: None,
    },
    Part {
        name: "containerd",
        programs: &["containerd", "containerd-shim-runc-v2", "ctr"],
        versions: (1, 6)..=(2, 4),
        conda: &[],
        debian: Some("containerd"),
    },
    Part {
        name: "runc",
        programs: &["runc"],
        versions: (1, 1)..=(1, 5),
        conda: &["runc"],
        debian: Some("runc"),
    },
    Part {
        name: "CNI plugins",
        programs: &["ptp", "host-local", "loopback", "portmap"],
        // The versions of the protocol, since not every build knows its own.
        versions: (1, 0)..=(1, 1),
        conda: &["cni-plugins"],
        debian: Some("containernetworking-plugins"),
    },
    Part {
        name: "pause",
        programs: &["pause"],
        versions: (0, 1)..=(0, 2),
        conda: &[],
        debian: Some("catatonit"),
    },
];

/// Folders with programs that are not in PATH, since only other programs run them.
const MORE_FOLDERS: [&str; 4] = ["/usr/sbin", "/usr/lib/cni", "/opt/cni/bin", "/usr/libexec/cni"];

/// File names of a program. `catatonit` does the same as `pause` when it is told to.
fn files_of(program: &str) -> &str {
    if program == "pause" { "catatonit" } else { program }
}

/// Looks in PATH.
pub(super) fn find_in_path(missing: &[&'static Part]) -> Vec<Found> {
    let path = env::var_os("PATH").unwrap_or_default();
    let folders: Vec<_> = env::split_paths(&path).chain(MORE_FOLDERS.map(PathBuf::from)).collect();
    missing.iter().filter_map(|part| find(part, &folders)).collect()
}

/// The part, if all its programs are in these folders and have a version that works.
pub(super) fn find(part: &'static Part, folders: &[PathBuf]) -> Option<Found> {
    let file = |program: &&str| {
        let path = folders.iter().map(|folder| folder.join(files_of(program))).find(|path| path.is_file())?;
        Some(((*program).to_owned(), path))
    };
    let paths: Vec<_> = part.programs.iter().map(file).collect::<Option<_>>()?;
    let version = version_of(part.programs[0], &paths[0].1).ok()?;
    part.versions.contains(&version.minor()).then_some(Found { part, version, paths })
}

/// Asks a program for its version.
pub(super) fn version_of(program: &str, path: &Path) -> Result<Version> {
    let mut command = Command::new(path);
    match program {
        "coredns" => command.arg("-version"),
        "helm" => command.args(["version", "--short"]),
        // Without a request, a plugin prints the versions of the protocol that it speaks.
        "ptp" => &mut command,
        _ => command.arg("--version"),
    };
    let text = run_for_text(&mut command, SHORT)?;
    let mut versions = Version::all_in(&text);
    let version = if program == "ptp" { versions.next_back() } else { versions.next() };
    version.with_context(|| format!("{} does not tell its version: {}", path.display(), text.trim()))
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    fn program(folder: &Path, name: &str, prints: &str) {
        let path = folder.join(name);
        fs::write(&path, format!("#!/bin/sh\necho '{prints}'\n")).unwrap();
        fs::set_permissions(path, fs::Permissions::from_mode(0o755)).unwrap();
    }

    fn part(name: &str) -> &'static Part {
        PARTS.iter().find(|part| part.name == name).unwrap()
    }

    #[test]
    fn a_program_is_used_in_versions_that_the_tests_cover() {
        for (prints, used) in [
            ("v4.2.0+g3e5ed4b", true),
            ("v3.19.0+g3d8990f", false),
            ("v5.0.0", false),
            ("Segmentation fault", false),
        ] {
            let folder = tempfile::tempdir().unwrap();
            program(folder.path(), "helm", prints);
            let found = find(part("helm"), &[folder.path().to_owned()]);
            assert_eq!(found.is_some(), used, "{prints}");
        }
    }

    #[test]
    fn a_part_is_used_only_if_it_is_complete() {
        let folder = tempfile::tempdir().unwrap();
        let find = || find(part("containerd"), &[folder.path().to_owned()]).map(|found| found.version);
        program(folder.path(), "containerd", "containerd github.com/containerd/containerd v2.1.0 abc");
        program(folder.path(), "ctr", "");
        assert_eq!(find(), None);
        program(folder.path(), "containerd-shim-runc-v2", "");
        assert_eq!(find(), Some(Version(2, 1, 0)));
    }
}
