//! A local S3 server for tests. It runs SeaweedFS, whose `weed` binary must be in `PATH`.

use std::{
    fs::{self, File},
    net::{SocketAddr, UdpSocket},
    path::Path,
    process::Command,
    time::Duration,
};

use harness::{
    Deadline,
    process::{self, Process, Signal, find_program},
};
use tempfile::TempDir;

pub const BUCKET: &str = "backups";
pub const ACCESS_KEY: &str = "writer";
/// Access key that may write objects, but not list or read them.
pub const WRITE_ONLY_ACCESS_KEY: &str = "drop-box";
pub const SECRET_KEY: &str = "only-for-tests";

const PROGRAM: &str = "weed";

/// A local SeaweedFS server with one initially empty bucket. Dropping it stops the server and deletes its
/// data.
pub struct TestServer {
    process: Process,
    address: SocketAddr,
    /// Address of the SeaweedFS master, in the format that `weed shell` expects.
    master: String,
    _directory: TempDir,
    _grpc_ports: [GrpcPort; 4],
}

/// A reserved gRPC port for one SeaweedFS component.
///
/// SeaweedFS names a Unix socket in `/tmp` after the port, so the number must be unique across all addresses
/// of the host. A bound UDP socket keeps other tests from choosing the same number.
struct GrpcPort {
    component: &'static str,
    number: u16,
    _reservation: UdpSocket,
}

impl GrpcPort {
    fn reserve(component: &'static str) -> Self {
        let mark = UdpSocket::bind("127.0.0.1:0").expect("a free port");
        Self { component, number: mark.local_addr().expect("bound").port(), _reservation: mark }
    }
}

impl Drop for GrpcPort {
    fn drop(&mut self) {
        // The server may have exited before it created the socket.
        let _ = fs::remove_file(format!("/tmp/seaweedfs-{}-grpc-{}.sock", self.component, self.number));
    }
}

impl TestServer {
    pub fn is_installed() -> bool {
        find_program(PROGRAM).is_some()
    }

    /// Starts an S3 server at `address`. It uses TLS if `tls` has the paths of a certificate and its key.
    pub fn start_at(address: SocketAddr, tls: Option<(&Path, &Path)>) -> Self {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let path = |name: &str| directory.path().join(name);
        let identity = |key: &str, action: &str| {
            let credentials = [serde_json::json!({"accessKey": key, "secretKey": SECRET_KEY})];
            serde_json::json!({"name": key, "credentials": credentials, "actions": [action]})
        };
        let identities = [identity(ACCESS_KEY, "Admin"), identity(WRITE_ONLY_ACCESS_KEY, "Write")];
        fs::write(path("s3.json"), serde_json::json!({"identities": identities}).to_string())
            .expect("written");
        let master = harness::reserve();
        let grpc_ports = ["master", "volume", "filer", "s3"].map(GrpcPort::reserve);
        let program = find_program(PROGRAM);
        let mut command = Command::new(
            program.expect("`weed` in PATH: `cargo xtask test` installs SeaweedFS from conda-forge"),
        );
        command.current_dir(directory.path()).args([
            "-logtostderr",
            "server",
            "-dir=.",
            "-s3",
            "-s3.config=s3.json",
        ]);
        command.args([
            "-master.telemetry=false",
            "-master.peers=none",
            "-master.volumeSizeLimitMB=64",
            "-volume.max=100",
        ]);
        // The default is 1 % of the disk, which can be gigabytes. Below it, every write fails with InternalError.
        command.arg("-volume.minFreeSpace=16MiB");
        command.args(["-s3.port.iceberg=0", "-s3.localSocket=s3.sock", "-filer.localSocket=filer.sock"]);
        for (flag, value) in [("ip", master.ip()), ("ip.bind", master.ip()), ("s3.ip.bind", address.ip())] {
            command.arg(format!("-{flag}={value}"));
        }
        let addresses = [master, harness::reserve(), harness::reserve(), address];
        for (GrpcPort { component, number, .. }, address) in grpc_ports.iter().zip(addresses) {
            command.args([
                format!("-{component}.port={}", address.port()),
                format!("-{component}.port.grpc={number}"),
            ]);
        }
        if let Some((certificate, key)) = tls {
            command
                .arg(format!("-s3.cert.file={}", certificate.display()))
                .arg(format!("-s3.key.file={}", key.display()));
        }
        let log = File::create(path("log")).expect("created");
        let process = Process::start_with_log(&mut command, log).expect("a server");
        let master = format!("{master}.{}", grpc_ports[0].number);
        let has_bucket = || std::net::TcpStream::connect(address).ok().filter(|_| create_bucket(&master));
        if let Err(error) = Deadline::after(fixtures::TIMEOUT).until("SeaweedFS has a bucket", has_bucket) {
            panic!("{error}:\n{}", fs::read_to_string(path("log")).unwrap_or_default());
        }
        Self { process, address, master, _directory: directory, _grpc_ports: grpc_ports }
    }

    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns the names of the files under a prefix of the bucket. Returns an empty list while the server is
    /// paused.
    pub fn files(&self, prefix: &str) -> Vec<String> {
        let printed = run_weed_shell(&self.master, &format!("fs.ls /buckets/{BUCKET}/{prefix}\n"));
        printed
            .lines()
            .map(|line| line.trim_start_matches(['>', ' ']).to_owned())
            .filter(|name| !name.is_empty())
            .collect()
    }

    /// Suspends the server with SIGSTOP, so that it does not respond to requests.
    pub fn pause(&self) {
        self.process.signal(Signal::STOP).expect("the server runs");
    }

    pub fn resume(&self) {
        self.process.signal(Signal::CONT).expect("the server runs");
    }

    pub fn enable_versioning(&self) {
        let printed = run_weed_shell(&self.master, &format!("s3.bucket.versioning -name {BUCKET} -enable\n"));
        assert!(printed.contains("Enabled"), "{printed}");
    }
}

fn create_bucket(master: &str) -> bool {
    run_weed_shell(master, &format!("s3.bucket.create -name {BUCKET}\ns3.bucket.list\n")).contains(BUCKET)
}

/// Runs `commands` in `weed shell` and returns their output, or an empty string if the shell fails.
fn run_weed_shell(master: &str, commands: &str) -> String {
    let mut shell = Command::new(PROGRAM);
    shell.args(["shell", &format!("-master={master}")]);
    let output = process::output(&mut shell, commands, Duration::from_secs(20));
    output.map(|output| String::from_utf8_lossy(&output.stdout).into_owned()).unwrap_or_default()
}
