//! Addresses that a node listens on, and the addresses of clients as others see them.

use std::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpStream},
    process::Command,
    sync::Arc,
};

use contract::process::ANY_ADDRESS_VARIABLE;
use rustls::ClientConfig;
use seccompiler::{
    BpfProgram, SeccompAction, SeccompCmpArgLen, SeccompCmpOp, SeccompCondition, SeccompFilter, SeccompRule,
};
use tempfile::TempDir;

use crate::{
    client::Client,
    node::{NO_RATE_LIMIT, Node, program, temp_dir},
    pki::{self, Authority, Mount, client_config},
};

const NAME: &str = "chat.test";

const LOOPBACK: [IpAddr; 2] = [IpAddr::V4(Ipv4Addr::LOCALHOST), IpAddr::V6(Ipv6Addr::LOCALHOST)];

/// A node whose address for IRC over TLS is set by its configuration file.
struct Fixture {
    _data: TempDir,
    node: Node,
    trusting: Arc<ClientConfig>,
}

impl Fixture {
    fn new(command: Command, address: &str) -> Self {
        let data = temp_dir();
        let authority = Authority::default();
        let keys = Mount::new(data.path().join("secret"), &authority.issue(NAME)).keys();
        let yaml = format!(
            "{NO_RATE_LIMIT}hideAddresses: false\nlisteners: {{ircs: {{address: '{address}', {keys}}}}}\n"
        );
        let node = Node::spawn(command, &data.path().join("node"), &yaml);
        Self { _data: data, node, trusting: client_config(&authority.certificate, None) }
    }

    fn listener(&self) -> SocketAddr {
        self.node.address("ircs")
    }

    fn accepts(&self, ip: IpAddr) -> bool {
        TcpStream::connect((ip, self.listener().port())).is_ok()
    }

    /// The host that other users see for a client of this address.
    fn host(&self, ip: IpAddr) -> String {
        let stream = pki::connect(SocketAddr::new(ip, self.listener().port()), &self.trusting, NAME);
        host(&mut Client::tls(stream).register("somebody", ""))
    }
}

/// The client's own host, as WHOIS shows it.
fn host(client: &mut Client) -> String {
    client.send("WHOIS somebody");
    let line = client.wait(" 311 ");
    line.split(' ').nth(5).expect("nick, user name, host").to_owned()
}

#[test]
fn any_address_of_ipv4_is_widened_by_the_environment_alone() {
    let fixture = Fixture::new(program(), "0.0.0.0:0");
    assert_eq!(LOOPBACK.map(|ip| fixture.accepts(ip)), [true, false]);

    let mut command = program();
    command.env(ANY_ADDRESS_VARIABLE, "::");
    let fixture = Fixture::new(command, "0.0.0.0:0");
    assert_eq!(LOOPBACK.map(|ip| fixture.host(ip)), ["127.0.0.1", "0::1"]);
}

#[test]
fn a_kernel_without_ipv6_serves_ipv4() {
    // The filter is that of the thread and of all processes that it starts.
    let fixture = std::thread::spawn(|| {
        refuse_ipv6_sockets();
        Fixture::new(program(), "[::]:0")
    });
    let fixture = fixture.join().expect("the node starts");
    assert_eq!(fixture.listener().ip(), IpAddr::V4(Ipv4Addr::UNSPECIFIED));
    assert_eq!(fixture.host(LOOPBACK[0]), "127.0.0.1");
}

/// Lets `socket` fail for IPv6 in this thread, as on a kernel that was started with
/// `ipv6.disable=1`.
fn refuse_ipv6_sockets() {
    let ipv6 = u64::try_from(libc::AF_INET6).expect("positive");
    let condition = SeccompCondition::new(0, SeccompCmpArgLen::Dword, SeccompCmpOp::Eq, ipv6);
    let rule = SeccompRule::new(vec![condition.expect("an argument")]).expect("a condition");
    let unsupported = u32::try_from(libc::EAFNOSUPPORT).expect("positive");
    let filter = SeccompFilter::new(
        [(libc::SYS_socket, vec![rule])].into(),
        SeccompAction::Allow,
        SeccompAction::Errno(unsupported),
        std::env::consts::ARCH.try_into().expect("a known processor"),
    );
    let program = BpfProgram::try_from(filter.expect("a filter")).expect("compiled");
    seccompiler::apply_filter(&program).expect("the kernel has seccomp");
}
