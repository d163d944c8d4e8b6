//! The cluster under test, controlled with `devcluster`, `kubectl` and `helm`.

use std::{
    env,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener},
    path::{Path, PathBuf},
    process::Stdio,
    time::Duration,
};

use anyhow::{Context, Result, bail};
use kube::{
    Config,
    api::{GetParams, ListParams, Request},
    config::{KubeConfigOptions, Kubeconfig},
};
use serde_json::Value;
use tokio::{
    io::AsyncWriteExt,
    process::{Child, Command},
    time::{Instant, sleep, timeout, timeout_at},
};

const ANSWERS_WITHIN: Duration = Duration::from_secs(30);

/// A running development cluster.
#[derive(Clone)]
pub struct Cluster {
    devcluster: PathBuf,
    kubeconfig: String,
    /// Answers what is asked often: each start of kubectl takes a fifth of a second of processor time.
    client: Option<kube::Client>,
    path: String,
    pub nodes: usize,
    /// Whether this release of Kubernetes has MutatingAdmissionPolicies only as a preview.
    has_early_policies: bool,
    /// Whether pods, Services and Kubernetes nodes have IPv6 addresses only.
    is_ipv6: bool,
}

impl Cluster {
    /// Starts a cluster with this release of Kubernetes and these address families, or uses the one
    /// that is running.
    pub async fn up(devcluster: &Path, nodes: usize, release: &str, ip_family: &str) -> Result<Self> {
        let mut cluster = Self {
            devcluster: devcluster.to_owned(),
            kubeconfig: String::new(),
            client: None,
            path: env::var("PATH").unwrap_or_default(),
            nodes,
            has_early_policies: false,
            is_ipv6: ip_family == "ipv6",
        };
        // The first start may compile Kubernetes.
        let up = ["up", "--nodes", &nodes.to_string(), "--kubernetes", release, "--ip-family", ip_family];
        cluster.devcluster_within(&up, Duration::from_secs(3000)).await?;
        let script = r#"eval "$("$0" env)" && printf '%s\n%s\n' "$KUBECONFIG" "$PATH""#;
        let program = devcluster.to_string_lossy();
        let output = cluster.command("sh", &["-c", script, &program], "", Duration::from_secs(10)).await?;
        let mut lines = output.lines();
        cluster.kubeconfig = lines.next().context("`devcluster env` does not set KUBECONFIG")?.to_owned();
        cluster.path = lines.next().context("`devcluster env` does not set PATH")?.to_owned();
        let kubeconfig = Kubeconfig::read_from(&cluster.kubeconfig)?;
        let config = Config::from_custom_kubeconfig(kubeconfig, &KubeConfigOptions::default()).await?;
        cluster.client = Some(kube::Client::try_from(config)?);
        let kinds = cluster.kubectl(&["get", "--raw", "/apis/admissionregistration.k8s.io/v1"]).await?;
        cluster.has_early_policies = !kinds.contains("mutatingadmissionpolicies");
        Ok(cluster)
    }

    /// Adds Kubernetes nodes until the cluster has this many.
    pub async fn grow(&mut self, nodes: usize) -> Result<()> {
        if self.nodes < nodes {
            self.devcluster(&["up", "--nodes", &nodes.to_string()]).await?;
            self.nodes = nodes;
        }
        Ok(())
    }

    /// Adds metrics-server, which may have to be compiled, and waits until it answers.
    pub async fn add_metrics_server(&self) -> Result<()> {
        self.devcluster_within(&["metrics"], Duration::from_secs(1200)).await?;
        self.wait_for_all_apis().await
    }

    pub async fn devcluster(&self, args: &[&str]) -> Result<String> {
        self.devcluster_within(args, Duration::from_secs(180)).await
    }

    async fn devcluster_within(&self, args: &[&str], within: Duration) -> Result<String> {
        let program = self.devcluster.to_string_lossy().into_owned();
        self.command(&program, args, "", within).await
    }

    pub async fn kubectl(&self, args: &[&str]) -> Result<String> {
        self.command("kubectl", args, "", Duration::from_secs(180)).await
    }

    /// Denies all traffic of a namespace's pods that no other NetworkPolicy allows.
    pub async fn deny_all_traffic(&self, namespace: &str) -> Result<()> {
        let policy = format!(
            "{{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {{name: deny-all, namespace: {namespace}}}, \
             spec: {{podSelector: {{}}, policyTypes: [Ingress, Egress]}}}}"
        );
        self.apply(&policy).await.map(drop)
    }

    /// Deletes namespaces, and waits until they are gone.
    pub async fn delete_namespaces(&self, names: &[&str]) -> Result<()> {
        self.wait_for_all_apis().await?;
        let delete = [&["delete", "namespace"], names, &["--wait", "--timeout=120s"]].concat();
        self.kubectl(&delete).await.map(drop)
    }

    /// Kubernetes deletes no namespace while an API does not answer. After its machine has lost power, metrics-server
    /// can end up in a back-off of minutes, which a new pod does not inherit.
    async fn wait_for_all_apis(&self) -> Result<()> {
        let wait = |timeout| ["wait", "apiservices", "--all", "--for=condition=Available", timeout];
        if self.kubectl(&wait("--timeout=20s")).await.is_ok() {
            return Ok(());
        }
        let pod = ["--namespace=kube-system", "--selector=k8s-app=metrics-server"];
        let log = self.kubectl(&[&["logs", "--previous", "--tail=5"][..], &pod].concat()).await;
        eprintln!("    metrics-server does not answer and is replaced. Its last run: {log:?}");
        self.kubectl(&[&["delete", "pod", "--wait=false"][..], &pod].concat()).await?;
        self.kubectl(&wait("--timeout=150s")).await.map(drop)
    }

    /// Runs a program of this project with the cluster's kubeconfig and `PATH`.
    pub async fn run(&self, program: &str, args: &[&str], within: Duration) -> Result<String> {
        self.command(program, args, "", within).await
    }

    /// Runs kubectl with this standard input; the time limit allows for deletions.
    pub async fn kubectl_with_input(&self, args: &[&str], input: &str) -> Result<String> {
        self.command("kubectl", args, input, Duration::from_secs(120)).await
    }

    pub async fn apply(&self, manifest: &str) -> Result<String> {
        self.command("kubectl", &["apply", "-f", "-"], manifest, Duration::from_secs(30)).await
    }

    /// The API server's error for a manifest that it must reject.
    pub async fn refusal(&self, manifest: &str) -> Result<String> {
        match self.apply(manifest).await {
            Ok(_) => bail!("the API server accepted a manifest that it must reject:\n{manifest}"),
            Err(error) => Ok(format!("{error:#}")),
        }
    }

    pub async fn helm(&self, args: &[&str]) -> Result<String> {
        self.command("helm", args, "", Duration::from_secs(240)).await
    }

    /// Reads one object. `kind` is the path of its kind in the API: `/api/v1/…/pods`, with `…` for the
    /// namespace.
    pub async fn object(&self, kind: &str, namespace: &str, name: &str) -> Result<Value> {
        self.read(Request::new(path_of(kind, namespace)).get(name, &GetParams::default())?).await
    }

    /// Reads the objects with these labels.
    pub async fn objects(&self, kind: &str, namespace: &str, labels: &str) -> Result<Vec<Value>> {
        let request = Request::new(path_of(kind, namespace)).list(&ListParams::default().labels(labels))?;
        match self.read(request).await?["items"].take() {
            Value::Array(objects) => Ok(objects),
            other => bail!("the API server did not return a list of {kind} but {other}"),
        }
    }

    async fn read(&self, request: http::Request<Vec<u8>>) -> Result<Value> {
        let client = self.client.as_ref().context("the cluster is not running")?;
        let path = request.uri().path().to_owned();
        timeout(ANSWERS_WITHIN, client.request(request))
            .await
            .with_context(|| format!("the API server did not answer within {ANSWERS_WITHIN:?}: {path}"))?
            .with_context(|| format!("cannot read {path}"))
    }

    pub async fn json(&self, args: &[&str]) -> Result<Value> {
        let text = self.kubectl(&[args, &["--output", "json"]].concat()).await?;
        serde_json::from_str(&text).context("the output of kubectl is not JSON")
    }

    /// Builds an image from a program and loads it on every Kubernetes node; returns its reference.
    pub async fn image(&self, name: &str, program: &Path, files: &[String]) -> Result<String> {
        let program = program.to_string_lossy();
        let mut args = vec!["image", "--with-libraries", "--name", name, "--binary", &program];
        for file in files {
            args.extend(["--file", file]);
        }
        let output = self.devcluster(&args).await?;
        Ok(output.lines().last().unwrap_or_default().trim().to_owned())
    }

    /// Builds the store's image from a Valkey or Redis server on this host and loads it on every
    /// Kubernetes node; returns its reference.
    pub async fn store_image(&self, server: &Path) -> Result<String> {
        let server = server.to_string_lossy();
        let args = ["image", "--name", "store", "--with-libraries", "--link", "bin/redis-server=/store"];
        let output = self.devcluster(&[&args[..], &["--binary", &server]].concat()).await?;
        Ok(output.lines().last().unwrap_or_default().trim().to_owned())
    }

    /// Polls `ask` until it returns `Ok(Ok(()))`. `what` names the awaited state in the error.
    pub async fn until<F>(&self, what: &str, within: Duration, mut ask: impl FnMut() -> F) -> Result<()>
    where
        F: Future<Output = Result<Result<(), String>>>,
    {
        let deadline = Instant::now() + within;
        loop {
            // A question that begins just before the deadline still gets time for its answer.
            let answer = timeout_at(deadline + ANSWERS_WITHIN, ask()).await;
            match answer.unwrap_or_else(|_| Ok(Err("no answer".to_owned()))) {
                Ok(Ok(())) => return Ok(()),
                Ok(Err(now)) if Instant::now() > deadline => {
                    bail!("timed out after {within:?} waiting until {what}; now: {now}")
                }
                Err(error) if Instant::now() > deadline => return Err(error.context(what.to_owned())),
                Ok(Err(_)) | Err(_) => sleep(Duration::from_millis(300)).await,
            }
        }
    }

    /// A free port of this host that pods can reach, as if the server there were outside of the cluster.
    pub fn outside_address(&self) -> Result<SocketAddr> {
        let listener = TcpListener::bind((self.address(1), 0)).context("the cluster's network is missing")?;
        Ok(listener.local_addr()?)
    }

    fn node_address(&self, node: usize) -> IpAddr {
        self.address(u8::try_from(10 + node).expect("few nodes"))
    }

    /// An address in the network of the development cluster (see its README).
    fn address(&self, number: u8) -> IpAddr {
        if self.is_ipv6 {
            Ipv6Addr::new(0xfd89, 0, 0, 0, 0, 0, 0, number.into()).into()
        } else {
            Ipv4Addr::new(10, 89, 0, number).into()
        }
    }

    /// Addresses of a NodePort on all Kubernetes nodes but those in `down`.
    pub fn node_ports(&self, port: u16, down: &[usize]) -> Vec<SocketAddr> {
        (0..self.nodes)
            .filter(|node| !down.contains(node))
            .map(|node| SocketAddr::new(self.node_address(node), port))
            .collect()
    }

    /// Starts a program of this host inside a Kubernetes node, with its network.
    pub fn spawn_on(&self, node: usize, command: &[&str]) -> Result<Child> {
        let node = node.to_string();
        self.spawn(&self.devcluster.to_string_lossy(), &[&["exec", &node, "--"], command].concat())
    }

    /// Starts a program with the cluster's kubeconfig and `PATH`; dropping the result kills it.
    pub fn spawn(&self, program: &str, args: &[&str]) -> Result<Child> {
        let mut command = Command::new(program);
        command.args(args).env("PATH", &self.path).env("KUBECONFIG", &self.kubeconfig);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
        command.spawn().with_context(|| format!("cannot start `{program} {}`", args.join(" ")))
    }

    async fn command(&self, program: &str, args: &[&str], input: &str, within: Duration) -> Result<String> {
        let text = || format!("{program} {}", args.join(" "));
        let mut child = self.spawn(program, args)?;
        let input = if self.has_early_policies { early_policies(input) } else { input.to_owned() };
        let ended = async {
            if let Some(mut stdin) = child.stdin.take() {
                let written = stdin.write_all(input.as_bytes()).await;
                written.with_context(|| format!("cannot write to `{}`", text()))?;
            }
            child.wait_with_output().await.with_context(|| format!("cannot wait for `{}`", text()))
        };
        let output = timeout(within, ended)
            .await
            .with_context(|| format!("`{}` took longer than {within:?}", text()))??;
        if !output.status.success() {
            bail!("`{}` failed: {}", text(), String::from_utf8_lossy(&output.stderr).trim());
        }
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }
}

fn path_of(kind: &str, namespace: &str) -> String {
    kind.replace('…', &format!("namespaces/{namespace}"))
}

/// Manifests with MutatingAdmissionPolicies in the version of the preview.
fn early_policies(manifests: &str) -> String {
    let version = |version: &str| format!("admissionregistration.k8s.io/{version}\nkind: Mutating");
    manifests.replace(&version("v1"), &version("v1beta1"))
}
