//! Starts the IRC servers that a chat node is compared with, without limits, throttles or lookups.

use std::{fs, net::SocketAddr, process::Command};

use anyhow::{Context, Result};
use clap::ValueEnum;
use harness::{
    process::{Process, find_program},
    reserve,
};
use tempfile::TempDir;

use crate::{audience::options::value_name, ngircd, process::read_version};

const INSPIRCD_SETTINGS: &str = r#"<connect allow="*" timeout="600" pingfreq="86400" hardsendq="16M" softsendq="16M" recvq="1M" threshold="1000000" commandrate="1000000" fakelag="no" localmax="1000000" globalmax="1000000" limit="1000000" resolvehostnames="no" useident="no">
<performance somaxconn="4096" softlimit="1000000" netbuffersize="65534" clonesonconnect="no">
<module name="cap">
<module name="namesx">
"#;
/// ngircd's listen backlog, which cannot be configured. Further connection attempts would be dropped, and repeated
/// only after a second or more.
const NGIRCD_LISTEN_BACKLOG: usize = 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(in crate::audience) enum Peer {
    /// ngIRCd 26 or later.
    Ngircd,
    /// InspIRCd 3.
    Inspircd,
}

impl Peer {
    /// Returns the server's version and settings for the report.
    pub(in crate::audience) fn describe(self) -> Result<String> {
        let version = read_version(self.command()?)?;
        let (settings, more) = match self {
            Self::Ngircd => (
                ngircd::SETTINGS,
                format!(
                    " Only {NGIRCD_LISTEN_BACKLOG} clients connect at a time, which is its listen backlog."
                ),
            ),
            Self::Inspircd => (INSPIRCD_SETTINGS, String::new()),
        };
        Ok(format!("{version} stores nothing. Settings: `{}`.{more}", settings.trim().replace('\n', "; ")))
    }

    pub(super) fn max_in_flight(self) -> usize {
        match self {
            Self::Ngircd => NGIRCD_LISTEN_BACKLOG,
            Self::Inspircd => usize::MAX,
        }
    }

    fn command(self) -> Result<Command> {
        let name = value_name(&self);
        let program = find_program(&name);
        Ok(Command::new(
            program
                .with_context(|| format!("{name} is not in PATH: on Debian, install the package {name}"))?,
        ))
    }
}

pub(in crate::audience) struct PeerServer {
    // Declared first, so that the process is killed before its directory is removed.
    pub(super) process: Process,
    _directory: TempDir,
    pub(super) peer: Peer,
    pub(super) address: SocketAddr,
}

impl PeerServer {
    pub(super) fn start(peer: Peer) -> Result<Self> {
        let (directory, address) = (tempfile::tempdir()?, reserve());
        let (config, flags): (_, &[&str]) = match peer {
            Peer::Ngircd => (ngircd::config(address, ""), &["--nodaemon"]),
            Peer::Inspircd => (inspircd_config(address), &["--nofork", "--nopid", "--nolog", "--runasroot"]),
        };
        let file = directory.path().join("server.conf");
        fs::write(&file, config)?;
        let mut process = Process::start(peer.command()?.args(flags).arg("--config").arg(file))?;
        process.wait_until_listening(address)?;
        Ok(Self { process, _directory: directory, peer, address })
    }
}

fn inspircd_config(address: SocketAddr) -> String {
    let (ip, port) = (address.ip(), address.port());
    // The resolver is never used. Without a setting, it would be the host's name server.
    format!(
        "{INSPIRCD_SETTINGS}<server name=\"bench.test\" description=\"bench\" network=\"bench\">\n\
         <bind address=\"{ip}\" port=\"{port}\" type=\"clients\">\n<dns server=\"{ip}\">\n"
    )
}
