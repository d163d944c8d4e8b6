//! A registry that wants a password, as the cluster of a company has one.

use std::{
    fs,
    net::{SocketAddr, TcpStream},
    time::Duration,
};

use anyhow::{Context, Result};
use serde_json::json;
use tempfile::TempDir;
use tokio::process::Child;

use crate::cluster::Cluster;

/// `user:secret`, as bcrypt hashes it.
const PASSWORDS: &str = "user:$2y$05$abcdefghijklmnopqrstuuOQiyCxlgf/oeuTqixKmWdcYUh4Hjl0a\n";
/// The same in base 64, as Docker stores it.
const LOGIN: &str = "dXNlcjpzZWNyZXQ=";
/// The servers end after this many seconds, even if this program is killed.
const LIFETIME: &str = "2400";

/// One server on this host and one on each Kubernetes node, all with the same images. Container
/// runtimes use a registry without TLS only if it is on their own loopback interface.
pub struct Registry {
    address: SocketAddr,
    directory: TempDir,
    _servers: Vec<Child>,
}

impl Registry {
    pub async fn start(cluster: &Cluster) -> Result<Self> {
        let directory = TempDir::new().context("cannot create a directory for the registry")?;
        let address = harness::reserve();
        let file = |name: &str| directory.path().join(name);
        let (passwords, settings) = (file("passwords"), file("registry.yaml"));
        fs::write(&passwords, PASSWORDS)?;
        let configuration = json!({
            "version": 0.1,
            "log": {"level": "error", "accesslog": {"disabled": true}},
            "storage": {"filesystem": {"rootdirectory": file("storage")}},
            "http": {"addr": address.to_string()},
            "auth": {"htpasswd": {"realm": "test", "path": passwords}},
        });
        // JSON is YAML.
        fs::write(&settings, configuration.to_string())?;
        fs::write(file("config.json"), json!({"auths": {address.to_string(): {"auth": LOGIN}}}).to_string())?;
        let settings = settings.to_string_lossy();
        // Dropping a child kills `timeout`, which cannot pass that on: the server has to notice it.
        let until_parent_ends = ["setpriv", "--pdeathsig", "KILL"];
        let serve =
            [&["timeout", LIFETIME][..], &until_parent_ends, &["docker-registry", "serve", &settings]];
        let serve = serve.concat();
        let mut servers = vec![cluster.spawn(serve[0], &serve[1..])?];
        for node in 0..cluster.nodes {
            servers.push(cluster.spawn_on(node, &serve)?);
        }
        let answers =
            || async { Ok(TcpStream::connect(address).map(drop).map_err(|error| error.to_string())) };
        cluster.until("the registry answers", Duration::from_secs(20), answers).await?;
        Ok(Self { address, directory, _servers: servers })
    }

    /// Host and path before the names of images.
    pub fn team(&self) -> String {
        format!("{}/team", self.address)
    }

    /// The variable that makes Docker's tools use the login.
    pub fn login(&self) -> String {
        format!("DOCKER_CONFIG={}", self.directory.path().display())
    }

    /// Creates the Secret `registry`, with which pods in this namespace can pull.
    pub async fn create_secret(&self, cluster: &Cluster, namespace: &str) -> Result<()> {
        let server = format!("--docker-server={}", self.address);
        let login = [&server, "--docker-username=user", "--docker-password=secret"];
        let create = ["create", "secret", "docker-registry", "registry", "--namespace", namespace];
        cluster.kubectl(&[&create[..], &login].concat()).await.map(drop)
    }
}
