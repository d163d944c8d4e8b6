//! The configuration of ngircd, an IRC server that benchmarks compare with a chat node.

use std::net::SocketAddr;

/// The settings that affect performance: no connection limit, penalty, keepalive or lookup.
pub(crate) const SETTINGS: &str = "[Limits]\nMaxConnectionsIP = 0\nMaxPenaltyTime = 0\nPingTimeout = 86400\n\
    [Options]\nDNS = no\nIdent = no\nPAM = no\n";

/// Returns a configuration file. `ssl_section` is empty, or the `[SSL]` section with which `address` uses TLS.
pub(crate) fn config(address: SocketAddr, ssl_section: &str) -> String {
    let (ip, port) = (address.ip(), address.port());
    format!(
        "{SETTINGS}IncludeDir =\n[Operator]\nName = bench\nPassword = bench\n\
         [Global]\nName = bench.test\nInfo = bench\nMotdPhrase = bench\nListen = {ip}\n{ssl_section}Ports = {port}\n"
    )
}
