//! Configuration and certificates of the control plane: etcd, the API server, the controller manager and the
//! scheduler.

use std::fs::{self, DirBuilder};
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, lchown};
use std::path::PathBuf;

use anyhow::{Context, Result};

use crate::cluster::{Options, Timings};
use crate::ip_family::{IpFamily, join};
use crate::layout::{
    API_PORT, CONTROL_PLANE, CONTROL_PLANE_NUMBER, admin_dir, kubeconfig, machine_dir, pki_dir,
};
use crate::machine::{Daemon, Endpoint, MachineSpec, remove_if_there};
use crate::pki::{Authority, Subject, crt, ensure_token_keys, key, write_kubeconfig};
use crate::programs::{Programs, Version};

pub(crate) const API_SERVER: &str = "kube-apiserver";
pub(crate) const CONTROLLER_MANAGER: &str = "kube-controller-manager";
const ETCD: &str = "http://127.0.0.1:2379";

/// Creates the control plane's certificates and kubeconfigs. Existing certificates are kept.
pub(crate) fn ensure_credentials() -> Result<()> {
    fs::create_dir_all(pki_dir())?;
    let ca = Authority::ensure("ca")?;
    let service = "kubernetes.default.svc.cluster.local";
    let services = IpFamily::kubernetes_services();
    let own = IpFamily::Dual.machine_addresses(CONTROL_PLANE_NUMBER);
    ca.issue(
        "apiserver",
        &Subject {
            common_name: "kube-apiserver",
            dns_names: &["kubernetes", "kubernetes.default", "kubernetes.default.svc", service, "localhost"],
            addresses: &[&[Ipv4Addr::LOCALHOST.into()][..], &services, &own].concat(),
            ..Subject::default()
        },
    )?;
    ca.issue(
        "admin",
        &Subject { common_name: "admin", organization: Some("system:masters"), ..Subject::default() },
    )?;
    for (name, user) in [
        ("controller-manager", "system:kube-controller-manager"),
        ("scheduler", "system:kube-scheduler"),
        ("proxy", "system:kube-proxy"),
        ("agent", "devcluster:node-agent"),
    ] {
        ca.issue(name, &Subject { common_name: user, ..Subject::default() })?;
        write_kubeconfig(&pki_dir().join(format!("{name}.kubeconfig")), name)?;
    }
    // Any client certificate from this CA can impersonate any user, so the CA issues only this certificate.
    Authority::ensure("front-proxy-ca")?
        .issue("front-proxy", &Subject { common_name: "front-proxy-client", ..Subject::default() })?;
    ensure_token_keys()?;
    write_admin_kubeconfig()
}

/// Writes the administrator's kubeconfig, readable only by root and the user who started the cluster.
///
/// Access is restricted because a cluster administrator can gain root on the host.
fn write_admin_kubeconfig() -> Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(admin_dir())?;
    remove_if_there(&kubeconfig())?;
    write_kubeconfig(&kubeconfig(), "admin")?;
    let directory = fs::metadata(admin_dir())?;
    let (user, group) = host::root::sudo_user().unwrap_or((directory.uid(), directory.gid()));
    for path in [kubeconfig(), admin_dir()] {
        lchown(&path, Some(user), Some(group))
            .with_context(|| format!("cannot change the owner of {} to user {user}", path.display()))?;
    }
    Ok(())
}

pub(crate) fn spec(binaries: &Programs, options: Options) -> MachineSpec {
    let api = Endpoint::Tcp(SocketAddr::from((Ipv4Addr::LOCALHOST, API_PORT)));
    MachineSpec {
        daemons: vec![
            daemon(binaries, "etcd", None, etcd()),
            daemon(
                binaries,
                API_SERVER,
                Some(Endpoint::Tcp(SocketAddr::from((Ipv4Addr::LOCALHOST, 2379)))),
                api_server(binaries.kubernetes, options),
            ),
            daemon(binaries, CONTROLLER_MANAGER, Some(api.clone()), controller_manager(options.timings)),
            daemon(binaries, "kube-scheduler", Some(api), scheduler()),
        ],
        ..MachineSpec::bare(CONTROL_PLANE, binaries.root())
    }
}

pub(crate) fn daemon(
    binaries: &Programs,
    program: &str,
    after: Option<Endpoint>,
    args: Vec<String>,
) -> Daemon {
    daemon_at(program, binaries.inside(program), after, args)
}

pub(crate) fn daemon_at(name: &str, program: PathBuf, after: Option<Endpoint>, args: Vec<String>) -> Daemon {
    let path = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
    let env = [("PATH", path), ("HOME", "/root")].map(|(name, value)| (name.to_owned(), value.to_owned()));
    Daemon { name: name.to_owned(), program, args, env: env.into(), after }
}

pub(crate) fn args<const N: usize>(flags: [(&str, String); N]) -> Vec<String> {
    flags.into_iter().map(|(name, value)| format!("--{name}={value}")).collect()
}

fn etcd() -> Vec<String> {
    let data = machine_dir(CONTROL_PLANE).join("etcd");
    let mut args = args([
        ("data-dir", data.display().to_string()),
        ("listen-client-urls", ETCD.to_owned()),
        ("advertise-client-urls", ETCD.to_owned()),
        ("listen-peer-urls", "http://127.0.0.1:2380".to_owned()),
        ("log-level", "warn".to_owned()),
    ]);
    // Without fsync, data is lost only if the host itself loses power. Killing the process loses nothing.
    args.push("--unsafe-no-fsync".to_owned());
    args
}

fn api_server(kubernetes: Version, options: Options) -> Vec<String> {
    let Options { timings, ip_family, .. } = options;
    let file = |path: PathBuf| path.display().to_string();
    let mut args = args([
        ("etcd-servers", ETCD.to_owned()),
        ("service-cluster-ip-range", join(ip_family.service_networks())),
        ("bind-address", ip_family.any_address().to_string()),
        ("advertise-address", ip_family.api_server().to_string()),
        ("secure-port", API_PORT.to_string()),
        ("tls-cert-file", file(crt("apiserver"))),
        ("tls-private-key-file", file(key("apiserver"))),
        ("client-ca-file", file(crt("ca"))),
        ("service-account-issuer", "https://kubernetes.default.svc.cluster.local".to_owned()),
        ("service-account-key-file", file(pki_dir().join("tokens.pub"))),
        ("service-account-signing-key-file", file(key("tokens"))),
        ("authorization-mode", "Node,RBAC".to_owned()),
        ("kubelet-client-certificate", file(crt("admin"))),
        ("kubelet-client-key", file(key("admin"))),
        // OpenShift enables `OwnerReferencesPermissionEnforcement`.
        ("enable-admission-plugins", "NodeRestriction,OwnerReferencesPermissionEnforcement".to_owned()),
        ("allow-privileged", "true".to_owned()),
        ("kubelet-preferred-address-types", "InternalIP".to_owned()),
        ("requestheader-client-ca-file", file(crt("front-proxy-ca"))),
        ("requestheader-allowed-names", "front-proxy-client".to_owned()),
        ("requestheader-username-headers", "X-Remote-User".to_owned()),
        ("requestheader-group-headers", "X-Remote-Group".to_owned()),
        ("requestheader-extra-headers-prefix", "X-Remote-Extra-".to_owned()),
        ("proxy-client-cert-file", file(crt("front-proxy"))),
        ("proxy-client-key-file", file(key("front-proxy"))),
        // This machine has no kube-proxy: the API server connects to the pods of a Service
        // directly.
        ("enable-aggregator-routing", "true".to_owned()),
    ]);
    // Later releases enable MutatingAdmissionPolicy by default. Earlier releases do not have its v1beta1 API.
    if matches!(kubernetes.minor(), (1, 34..=35)) {
        args.push("--feature-gates=MutatingAdmissionPolicy=true".to_owned());
        args.push("--runtime-config=admissionregistration.k8s.io/v1beta1=true".to_owned());
    }
    if timings == Timings::Tuned {
        args.push("--default-not-ready-toleration-seconds=10".to_owned());
        args.push("--default-unreachable-toleration-seconds=10".to_owned());
    }
    args
}

fn controller_manager(timings: Timings) -> Vec<String> {
    let file = |path: PathBuf| path.display().to_string();
    let mut args = args([
        ("kubeconfig", file(pki_dir().join("controller-manager.kubeconfig"))),
        ("service-account-private-key-file", file(key("tokens"))),
        ("root-ca-file", file(crt("ca"))),
        ("cluster-signing-cert-file", file(crt("ca"))),
        ("cluster-signing-key-file", file(key("ca"))),
        ("use-service-account-credentials", "true".to_owned()),
        // Each node has a fixed pod CIDR, which is derived from its index.
        ("allocate-node-cidrs", "false".to_owned()),
        ("leader-elect", "false".to_owned()),
    ]);
    if timings == Timings::Tuned {
        args.extend(
            [
                "--node-monitor-grace-period=8s",
                "--node-monitor-period=1s",
                "--horizontal-pod-autoscaler-sync-period=5s",
                "--horizontal-pod-autoscaler-downscale-stabilization=20s",
                "--horizontal-pod-autoscaler-cpu-initialization-period=20s",
                "--horizontal-pod-autoscaler-initial-readiness-delay=5s",
            ]
            .map(str::to_owned),
        );
    }
    args
}

fn scheduler() -> Vec<String> {
    let kubeconfig = pki_dir().join("scheduler.kubeconfig");
    args([("kubeconfig", kubeconfig.display().to_string()), ("leader-elect", "false".to_owned())])
}
