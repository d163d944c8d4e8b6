//! Files of the new machine: Debian, a user with the tools that the README asks for, and the host's settings for
//! reaching package registries.

use std::{
    env,
    ffi::{OsStr, OsString},
    fs,
    os::unix::fs::symlink,
    path::Path,
    process::{Command, Stdio},
};

use anyhow::{Context, Result, bail, ensure};
use clap::ValueEnum;

use super::namespaces::Namespaces;
use crate::{requirements::find, step::Step};

/// Packages besides Debian's minimum: Git for the clone, the C compiler that Rust asks for, and sudo.
const PACKAGES: &str = "ca-certificates,gcc,git,libc6-dev,sudo";

/// The user who types the commands, and has Rust and the clone of the project in their home directory.
const USER: &str = "newcomer";
const HOME: &str = "/home/newcomer";
const CLONE: &str = "/home/newcomer/project";
/// The machine has no service at which one could log in.
pub(crate) const PASSWORD: &str = "newcomer";
/// The line with which sudo asks for it.
pub(crate) const PROMPT: &str = "[sudo] password:";

/// With a short life of the password, every long command shows whether it keeps it alive.
const SUDOERS: &str = "Defaults timestamp_timeout=1, !lecture, !fqdn\n";

/// Debian's PATH for ordinary users, after those of the tools.
const PATH: &str = "/home/newcomer/.cargo/bin:/usr/local/go/bin:/usr/local/bin:/usr/bin:/bin";
const PATH_OF_ROOT: &str = "/usr/sbin:/usr/bin:/sbin:/bin";

/// Names by which rustup's program is called. On the host, other programs may be beside them.
const RUST: [&str; 8] =
    ["cargo", "cargo-clippy", "cargo-fmt", "clippy-driver", "rustc", "rustdoc", "rustfmt", "rust-lld"];

/// The host's settings for names of hosts, certificates and package managers, below `/`. Files with
/// logins are left out.
const SETTINGS: [&str; 9] = [
    "etc/hosts",
    "etc/resolv.conf",
    "usr/local/share/ca-certificates",
    "etc/npmrc",
    "usr/etc/npmrc",
    "etc/pip.conf",
    "etc/conda",
    "etc/mamba",
    "etc/wgetrc",
];

/// The same below the home directory.
const SETTINGS_AT_HOME: [&str; 8] = [
    ".cargo/config.toml",
    ".config/go/env",
    ".config/pip",
    ".npmrc",
    ".condarc",
    ".mambarc",
    ".config/conda",
    ".config/mamba",
];

/// The same among environment variables, in upper or lower case.
const VARIABLES: [&str; 32] = [
    "HTTP_PROXY",
    "HTTPS_PROXY",
    "ALL_PROXY",
    "NO_PROXY",
    "SSL_CERT_FILE",
    "SSL_CERT_DIR",
    "CURL_CA_BUNDLE",
    "REQUESTS_CA_BUNDLE",
    "CARGO_HTTP_CAINFO",
    "CARGO_HTTP_PROXY",
    "RUSTUP_AUTO_INSTALL",
    "RUSTUP_DIST_SERVER",
    "RUSTUP_UPDATE_ROOT",
    "GOFLAGS",
    "GOINSECURE",
    "GONOPROXY",
    "GONOSUMDB",
    "GOPRIVATE",
    "GOPROXY",
    "GOSUMDB",
    "GOTOOLCHAIN",
    "NODE_EXTRA_CA_CERTS",
    "NPM_CONFIG_CAFILE",
    "NPM_CONFIG_REGISTRY",
    "PIP_CERT",
    "PIP_INDEX_URL",
    "CONDA_CHANNELS",
    "CONDA_CHANNEL_ALIAS",
    "CONDA_SSL_VERIFY",
    "MAMBA_CHANNELS",
    "MAMBA_CHANNEL_ALIAS",
    "MAMBA_SSL_VERIFY",
];

/// A tool that the machine can have in addition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Tool {
    Micromamba,
    Go,
}

/// Installs Debian, in the release of this host, with Rust and these tools. Copies run in the namespaces, so
/// that they end with the machine.
pub(crate) fn install(namespaces: &Namespaces, root: &Path, tools: &[Tool]) -> Result<()> {
    install_debian(namespaces, root)?;
    write(root, "etc/sudoers.d/new-machine", SUDOERS)?;
    let home = root.join(HOME.trim_start_matches('/'));
    install_rust(namespaces, &home)?;
    copy_settings(namespaces, root, &home)?;
    for tool in tools {
        install_tool(namespaces, *tool, &root.join("usr/local"))?;
    }
    let mut clone = namespaces.command("git");
    // Not linked to this repository's files, which the machine could change.
    clone.args(["clone", "--quiet", "--no-hardlinks"]).arg(env::current_dir()?);
    run("clone the project", clone.arg(root.join(CLONE.trim_start_matches('/'))))
}

/// Completes the installation from inside.
pub(crate) fn configure(namespaces: &Namespaces) -> Result<()> {
    run("install the host's certificates", &mut inside(namespaces, "update-ca-certificates"))?;
    let add_user = format!(
        "useradd --no-create-home --shell /bin/bash {USER} && echo {USER}:{PASSWORD} | chpasswd && \
         chown --recursive {USER}: {HOME} && chmod 700 {HOME}"
    );
    run("add a user", inside(namespaces, "sh").args(["-c", &add_user]))?;
    run("set up rustup", as_user(namespaces, "rustup").args(["default", &toolchain()?]))
}

/// Lets the user's next commands use sudo, or not.
pub(crate) fn allow_sudo(namespaces: &Namespaces, is_allowed: bool) -> Result<()> {
    let groups = if is_allowed { "--groups=sudo" } else { "--groups=" };
    run("change the user's groups", inside(namespaces, "usermod").args([groups, USER]))
}

/// A line that the user types into a new terminal, which sudo needs for the password.
pub(crate) fn in_terminal(namespaces: &Namespaces, line: &str) -> Command {
    let mut script = as_user(namespaces, "script");
    script.args(["--quiet", "--return", "--command", line, "/dev/null"]);
    // The output is read line by line, and kept in a log.
    script.env("SUDO_PROMPT", format!("{PROMPT}\n")).env("TERM", "dumb");
    script
}

/// Fails if a file in the user's home directory, the clone included, belongs to somebody else.
pub(crate) fn check_owners(namespaces: &Namespaces) -> Result<()> {
    let found = inside(namespaces, "find").args([HOME, "!", "-user", USER, "-print", "-prune"]).output()?;
    let files = String::from_utf8_lossy(&found.stdout);
    ensure!(found.status.success(), "cannot list {HOME}: {}", String::from_utf8_lossy(&found.stderr));
    ensure!(files.is_empty(), "these files do not belong to the user:\n{}", files.trim_end());
    Ok(())
}

/// A command of root in the clone, with the environment of a new login instead of this program's.
fn inside(namespaces: &Namespaces, program: impl AsRef<OsStr>) -> Command {
    let mut command = namespaces.command("env");
    command.arg(format!("--chdir={CLONE}")).arg(program);
    command.env_clear().envs(variables()).envs([("HOME", "/root"), ("PATH", PATH_OF_ROOT)]);
    command
}

/// The same for the user.
fn as_user(namespaces: &Namespaces, program: &str) -> Command {
    let mut command = inside(namespaces, "setpriv");
    command.args(["--reuid", USER, "--regid", USER, "--init-groups", "--", program]);
    command.envs([("HOME", HOME), ("PATH", PATH), ("USER", USER), ("SHELL", "/bin/bash")]);
    command
}

/// Disk space that the machine's files take. `None` if the machine has ended.
pub(crate) fn mebibytes(namespaces: &Namespaces) -> Option<u64> {
    let mut du = inside(namespaces, "du");
    let output = du.args(["--one-file-system", "--summarize", "--block-size=1M", "/"]).output().ok()?;
    String::from_utf8_lossy(&output.stdout).split_whitespace().next()?.parse().ok()
}

fn install_debian(namespaces: &Namespaces, root: &Path) -> Result<()> {
    let release = release()?;
    let sources = sources(&release)?;
    let mirror = sources.iter().find(|source| source.release == release);
    let mirror = &mirror.with_context(|| format!("apt has no source of Debian {release}"))?.mirror;
    // The machine does not outlive a crash of the host, and syncing each file takes minutes.
    fs::create_dir_all(root.join("etc/dpkg/dpkg.cfg.d"))?;
    write(root, "etc/dpkg/dpkg.cfg.d/unsafe-io", "force-unsafe-io\n")?;
    let mut debootstrap = namespaces.command("debootstrap");
    debootstrap.args(["--variant=minbase", &format!("--include={PACKAGES}"), &release]).arg(root).arg(mirror);
    run("install Debian", &mut debootstrap)?;
    let lines = sources
        .iter()
        .map(|Source { mirror, release, component }| format!("deb {mirror} {release} {component}\n"));
    write(root, "etc/apt/sources.list", &lines.collect::<String>())?;
    write(root, "etc/apt/apt.conf.d/90host", &download_settings()?)
}

/// Code name of the host's release.
fn release() -> Result<String> {
    let text = fs::read_to_string("/etc/os-release").context("cannot read /etc/os-release")?;
    let name = text.lines().find_map(|line| line.strip_prefix("VERSION_CODENAME="));
    Ok(name.context("/etc/os-release has no VERSION_CODENAME. Run this command on Debian")?.to_owned())
}

/// A source of packages.
struct Source {
    mirror: String,
    release: String,
    component: String,
}

/// Debian's own sources, from the mirrors that the host uses. Others would bring packages that a new
/// machine does not have.
fn sources(release: &str) -> Result<Vec<Source>> {
    let format = "$(REPO_URI) $(RELEASE) $(COMPONENT)";
    let text =
        Step::new("apt-get").args(["indextargets", "--format", format, "Identifier: Packages"]).output()?;
    let updates = [release.to_owned(), format!("{release}-updates"), format!("{release}-security")];
    let sources = text.lines().filter_map(|line| {
        let [mirror, release, component] = line.split(' ').collect::<Vec<_>>()[..] else { return None };
        let is_debian = component == "main" && updates.iter().any(|update| update == release);
        is_debian.then(|| Source {
            mirror: mirror.to_owned(),
            release: release.to_owned(),
            component: component.to_owned(),
        })
    });
    Ok(sources.collect())
}

/// The settings with which the host's apt downloads, such as proxies. Other settings could change
/// what is installed.
fn download_settings() -> Result<String> {
    let text = Step::new("apt-config").args(["dump", "Acquire"]).output()?;
    let lines = text.lines().filter(|line| !line.starts_with("Acquire::IndexTargets"));
    Ok(lines.map(|line| format!("{line}\n")).collect())
}

fn copy_settings(namespaces: &Namespaces, root: &Path, new_home: &Path) -> Result<()> {
    let home = env::home_dir().context("cannot find the home directory. Set HOME")?;
    copy(namespaces, Path::new("/"), &SETTINGS, root)?;
    copy(namespaces, &home, &SETTINGS_AT_HOME, new_home)?;
    // Variables can name files with certificates. Debian's own ones exist already.
    let files = variables().filter_map(|(_, value)| value.to_str()?.strip_prefix('/').map(str::to_owned));
    let missing: Vec<_> =
        files.filter(|file| Path::new("/").join(file).is_file() && !root.join(file).exists()).collect();
    copy(namespaces, Path::new("/"), &missing.iter().map(String::as_str).collect::<Vec<_>>(), root)
}

/// The host's variables for reaching package registries.
pub(crate) fn variables() -> impl Iterator<Item = (OsString, OsString)> {
    env::vars_os().filter(|(name, _)| {
        name.to_str().is_some_and(|name| VARIABLES.iter().any(|variable| name.eq_ignore_ascii_case(variable)))
    })
}

/// Copies files and directories that exist, with their directories. Links are followed, since what they
/// refer to may be missing on the machine.
fn copy(namespaces: &Namespaces, from: &Path, names: &[&str], to: &Path) -> Result<()> {
    let found: Vec<_> = names.iter().filter(|name| from.join(name).exists()).collect();
    if found.is_empty() {
        return Ok(());
    }
    let mut copy = namespaces.command("env");
    copy.arg("--chdir").arg(from).args(["cp", "--recursive", "--dereference", "--parents", "--"]);
    run("copy the host's settings", copy.args(found).arg(to))
}

/// Name of the Rust toolchain that `rust-toolchain.toml` asks for.
fn toolchain() -> Result<String> {
    let text = Step::new("rustup").args(["show", "active-toolchain"]).output()?;
    let name = text.split_whitespace().next();
    Ok(name.context("rustup has no toolchain for this project")?.to_owned())
}

/// Installs rustup and this project's toolchain, as rustup does on its first use in the clone.
fn install_rust(namespaces: &Namespaces, home: &Path) -> Result<()> {
    let rustup = find("rustup").context("cannot find rustup. Install Rust with it: https://rustup.rs")?;
    let programs = home.join(".cargo/bin");
    fs::create_dir_all(&programs)?;
    fs::copy(rustup, programs.join("rustup")).context("cannot copy rustup")?;
    for name in RUST {
        symlink("rustup", programs.join(name))?;
    }
    let toolchains = home.join(".rustup/toolchains");
    fs::create_dir_all(&toolchains)?;
    let directory = Step::new("rustc").args(["--print", "sysroot"]).output()?;
    let mut copy = namespaces.command("cp");
    run("copy Rust", copy.args(["--archive", "--", directory.trim()]).arg(toolchains.join(toolchain()?)))
}

/// Copies a tool to `/usr/local`.
fn install_tool(namespaces: &Namespaces, tool: Tool, local: &Path) -> Result<()> {
    match tool {
        Tool::Micromamba => {
            let program = find("micromamba").context("cannot find micromamba on this host")?;
            fs::copy(program, local.join("bin/micromamba")).context("cannot copy micromamba")?;
            Ok(())
        }
        Tool::Go => {
            // `go env` would write into the user's home directory as root.
            let program = fs::canonicalize(find("go").context("cannot find Go on this host")?)?;
            let go = program.ancestors().nth(2).context("cannot find the directory of Go")?;
            let mut copy = namespaces.command("cp");
            run("copy Go", copy.args(["--archive", "--"]).arg(go).arg(local.join("go")))
        }
    }
}

fn write(root: &Path, file: &str, text: &str) -> Result<()> {
    let file = root.join(file);
    fs::write(&file, text).with_context(|| format!("cannot write {}", file.display()))
}

/// Runs a command that does `what`. Shows its output only if it fails.
fn run(what: &str, command: &mut Command) -> Result<()> {
    let output = command.stdin(Stdio::null()).output().with_context(|| format!("cannot {what}"))?;
    if output.status.success() {
        return Ok(());
    }
    for text in [output.stdout, output.stderr] {
        eprint!("{}", String::from_utf8_lossy(&text));
    }
    bail!("cannot {what} on the new machine ({}). The reason is above", output.status)
}
