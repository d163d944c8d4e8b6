//! The software components of a cluster, their supported versions, and the packages that provide them.

use std::env;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use super::{FoundComponent, Version};
use crate::process::{SHORT_TIMEOUT, run_with_combined_output};

/// A software component of the cluster, such as Kubernetes or etcd.
///
/// A component's binaries are released together, so they must all come from the same source.
pub(super) struct Component {
    pub name: &'static str,
    /// Names of the component's binaries. The first binary is run to determine the component's version.
    pub binaries: &'static [&'static str],
    /// Range of supported versions, as `(major, minor)`.
    pub supported_versions: RangeInclusive<(u32, u32)>,
    /// Names of the conda-forge packages that provide this component.
    pub conda_packages: &'static [&'static str],
    /// Name of the Debian package that provides this component, if any.
    pub debian_package: Option<&'static str>,
}

pub(super) const COMPONENTS: [Component; 8] = [
    Component {
        name: "Kubernetes",
        binaries: &[
            super::API_SERVER,
            "kube-controller-manager",
            "kube-scheduler",
            "kubelet",
            "kube-proxy",
            "kubectl",
        ],
        supported_versions: (1, 30)..=(1, 37),
        conda_packages: &["kubernetes-server", "kubernetes-node", "kubernetes-client"],
        debian_package: None,
    },
    Component {
        name: "etcd",
        binaries: &["etcd"],
        supported_versions: (3, 4)..=(3, 7),
        conda_packages: &["etcd"],
        debian_package: None,
    },
    Component {
        name: "CoreDNS",
        binaries: &["coredns"],
        supported_versions: (1, 8)..=(1, 15),
        conda_packages: &["coredns"],
        debian_package: None,
    },
    Component {
        name: "helm",
        binaries: &["helm"],
        supported_versions: (4, 2)..=(4, 3),
        conda_packages: &["kubernetes-helm"],
        debian_package: None,
    },
    Component {
        name: "containerd",
        binaries: &["containerd", "containerd-shim-runc-v2", "ctr"],
        supported_versions: (1, 6)..=(2, 4),
        conda_packages: &[],
        debian_package: Some("containerd"),
    },
    Component {
        name: "runc",
        binaries: &["runc"],
        supported_versions: (1, 1)..=(1, 5),
        conda_packages: &["runc"],
        debian_package: Some("runc"),
    },
    Component {
        name: "CNI plugins",
        binaries: &["ptp", "host-local", "loopback", "portmap"],
        // These are CNI protocol versions, because some builds of the plugins do not report their own
        // version.
        supported_versions: (1, 0)..=(1, 1),
        conda_packages: &["cni-plugins"],
        debian_package: Some("containernetworking-plugins"),
    },
    Component {
        name: "pause",
        binaries: &["pause"],
        supported_versions: (0, 1)..=(0, 2),
        conda_packages: &[],
        debian_package: Some("catatonit"),
    },
];

/// Directories to search in addition to `PATH`. They contain binaries that users do not run directly.
const EXTRA_SEARCH_DIRS: [&str; 4] = ["/usr/sbin", "/usr/lib/cni", "/opt/cni/bin", "/usr/libexec/cni"];

/// Returns the name of the executable file that provides `program`.
///
/// This is `program` itself, except that `catatonit` is used in place of Kubernetes' `pause` binary.
fn executable_name(program: &str) -> &str {
    if program == "pause" { "catatonit" } else { program }
}

/// Searches `PATH` and [`EXTRA_SEARCH_DIRS`] for the missing components, and returns the components that were
/// found.
pub(super) fn find_in_path(missing: &[&'static Component]) -> Vec<FoundComponent> {
    let path = env::var_os("PATH").unwrap_or_default();
    let dirs: Vec<_> = env::split_paths(&path).chain(EXTRA_SEARCH_DIRS.map(PathBuf::from)).collect();
    missing.iter().filter_map(|component| find_component(component, &dirs)).collect()
}

/// Searches `dirs` for a component. Returns `None` if any of its binaries is missing or its version is not
/// supported.
pub(super) fn find_component(component: &'static Component, dirs: &[PathBuf]) -> Option<FoundComponent> {
    let file = |program: &&str| {
        let path = dirs.iter().map(|dir| dir.join(executable_name(program))).find(|path| path.is_file())?;
        Some(((*program).to_owned(), path))
    };
    let paths: Vec<_> = component.binaries.iter().map(file).collect::<Option<_>>()?;
    let version = query_version(component.binaries[0], &paths[0].1).ok()?;
    component.supported_versions.contains(&version.major_minor()).then_some(FoundComponent {
        component,
        version,
        paths,
    })
}

/// Runs the binary at `path` to determine its version.
pub(super) fn query_version(program: &str, path: &Path) -> Result<Version> {
    let mut command = Command::new(path);
    match program {
        "coredns" => command.arg("-version"),
        "helm" => command.args(["version", "--short"]),
        // When run without a request, a CNI plugin prints the protocol versions that it supports.
        "ptp" => &mut command,
        _ => command.arg("--version"),
    };
    let text = run_with_combined_output(&mut command, SHORT_TIMEOUT)?;
    let mut versions = Version::find_all(&text);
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

    fn write_fake_binary(dir: &Path, name: &str, prints: &str) {
        let path = dir.join(name);
        fs::write(&path, format!("#!/bin/sh\necho '{prints}'\n")).unwrap();
        fs::set_permissions(path, fs::Permissions::from_mode(0o755)).unwrap();
    }

    fn component(name: &str) -> &'static Component {
        COMPONENTS.iter().find(|component| component.name == name).unwrap()
    }

    #[test]
    fn a_binary_is_used_only_in_supported_versions() {
        for (prints, used) in [
            ("v4.2.0+g3e5ed4b", true),
            ("v3.19.0+g3d8990f", false),
            ("v5.0.0", false),
            ("Segmentation fault", false),
        ] {
            let dir = tempfile::tempdir().unwrap();
            write_fake_binary(dir.path(), "helm", prints);
            let found = find_component(component("helm"), &[dir.path().to_owned()]);
            assert_eq!(found.is_some(), used, "{prints}");
        }
    }

    #[test]
    fn a_component_is_used_only_if_it_is_complete() {
        let dir = tempfile::tempdir().unwrap();
        let find =
            || find_component(component("containerd"), &[dir.path().to_owned()]).map(|found| found.version);
        write_fake_binary(dir.path(), "containerd", "containerd github.com/containerd/containerd v2.1.0 abc");
        write_fake_binary(dir.path(), "ctr", "");
        assert_eq!(find(), None);
        write_fake_binary(dir.path(), "containerd-shim-runc-v2", "");
        assert_eq!(find(), Some(Version(2, 1, 0)));
    }
}
