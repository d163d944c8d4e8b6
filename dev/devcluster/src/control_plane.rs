//! The machine of the control plane: etcd, API server, controller-manager and scheduler, with their
//! certificates.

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

/// Creates the missing certificates and kubeconfigs of the control plane.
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
    // A client with a certificate of this authority can impersonate any user, so the authority
    // issues only this one.
    Authority::ensure("front-proxy-ca")?
        .issue("front-proxy", &Subject { common_name: "front-proxy-client", ..Subject::default() })?;
    ensure_token_keys()?;
    write_admin_kubeconfig()
}

/// The administrator of the cluster can become root on this host. Thus only root and the user who started the
/// cluster through sudo can read the key.
fn write_admin_kubeconfig() -> Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(admin_dir())?;
    remove_if_there(&kubeconfig())?;
    write_kubeconfig(&kubeconfig(), "admin")?;
    let directory = fs::metadata(admin_dir())?;
    let (user, group) = host::root::sudo_user().unwrap_or((directory.uid(), directory.gid()));
    for path in [kubeconfig(), admin_dir()] {
        lchown(&path, Some(user), Some(group))
            .with_context(|| format!("cannot give {} to user {user}", path.display()))?;
    }
    Ok(())
}

pub(crate) fn spec(programs: &Programs, options: Options) -> MachineSpec {
    let api = Endpoint::Tcp(SocketAddr::from((Ipv4Addr::LOCALHOST, API_PORT)));
    MachineSpec {
        daemons: vec![
            daemon(programs, "etcd", None, etcd()),
            daemon(
                programs,
                API_SERVER,
                Some(Endpoint::Tcp(SocketAddr::from((Ipv4Addr::LOCALHOST, 2379)))),
                api_server(programs.kubernetes, options),
            ),
            daemon(programs, CONTROLLER_MANAGER, Some(api.clone()), controller_manager(options.timings)),
            daemon(programs, "kube-scheduler", Some(api), scheduler()),
        ],
        ..MachineSpec::bare(CONTROL_PLANE, programs.root())
    }
}

pub(crate) fn daemon(
    programs: &Programs,
    program: &str,
    after: Option<Endpoint>,
    args: Vec<String>,
) -> Daemon {
    daemon_at(program, programs.inside(program), after, args)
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
    // Without fsync only a power failure of the host loses data; a killed process does not.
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
        // The second is on in OpenShift.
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
    // Newer releases have them without being asked, and older ones do not have this version of them.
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
        // The address plan assigns a fixed pod network to each node.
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
