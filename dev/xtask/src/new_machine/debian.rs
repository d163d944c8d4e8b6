//! Sets up the test machine's file system: Debian, a user with the tools that the README requires, and the
//! host's settings for reaching package registries.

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
use crate::{cmd::Cmd, requirements::find_program};

/// Packages to install on top of minimal Debian: CA certificates, Git, the C toolchain that Rust needs, and
/// sudo.
const EXTRA_PACKAGES: &str = "ca-certificates,gcc,git,libc6-dev,sudo";

/// Name of the unprivileged user on the test machine, who runs the commands from the README. Rust and a clone
/// of the repository are in this user's home directory.
const USER: &str = "newcomer";
const HOME: &str = "/home/newcomer";
const CLONE_DIR: &str = "/home/newcomer/project";
/// The test user's password. It need not be secret, because the test machine runs no login service.
pub(crate) const PASSWORD: &str = "newcomer";
/// The password prompt that sudo is configured to print.
pub(crate) const SUDO_PROMPT: &str = "[sudo] password:";

/// The sudoers configuration of the test machine.
///
/// Cached credentials expire after only one minute, to test that long-running commands keep them refreshed.
const SUDOERS: &str = "Defaults timestamp_timeout=1, !lecture, !fqdn\n";

/// The test user's `PATH`: the Rust and Go directories, followed by Debian's default for ordinary users.
const USER_PATH: &str = "/home/newcomer/.cargo/bin:/usr/local/go/bin:/usr/local/bin:/usr/bin:/bin";
const ROOT_PATH: &str = "/usr/sbin:/usr/bin:/sbin:/bin";

/// Names of the rustup proxy binaries. They are listed explicitly because the host's directory may also
/// contain unrelated binaries.
const RUSTUP_PROXIES: [&str; 8] =
    ["cargo", "cargo-clippy", "cargo-fmt", "clippy-driver", "rustc", "rustdoc", "rustfmt", "rust-lld"];

/// DNS, certificate and package manager configuration files to copy from the host, relative to `/`.
/// Credential files are excluded.
const SYSTEM_CONFIG_FILES: [&str; 9] = [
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

/// Package manager configuration files to copy from the host, relative to the home directory.
const USER_CONFIG_FILES: [&str; 8] = [
    ".cargo/config.toml",
    ".config/go/env",
    ".config/pip",
    ".npmrc",
    ".condarc",
    ".mambarc",
    ".config/conda",
    ".config/mamba",
];

/// Proxy, certificate and package registry environment variables to copy from the host. Names are matched
/// case-insensitively.
const REGISTRY_ENV_VARS: [&str; 32] = [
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

/// An optional tool that can be installed on the test machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Tool {
    Micromamba,
    Go,
}

/// Installs the host's Debian release, Rust and `tools` into `root`, and clones the repository there.
///
/// The copy commands run in the test machine's namespaces, so that they are killed when the machine stops.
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
    // Avoid hard links, through which the test machine could modify this repository's files.
    clone.args(["clone", "--quiet", "--no-hardlinks"]).arg(env::current_dir()?);
    run_quietly("clone the project", clone.arg(root.join(CLONE_DIR.trim_start_matches('/'))))
}

/// Completes the installation from inside the test machine: installs CA certificates, creates the user and
/// configures rustup.
pub(crate) fn configure(namespaces: &Namespaces) -> Result<()> {
    run_quietly("install the host's certificates", &mut root_command(namespaces, "update-ca-certificates"))?;
    let add_user = format!(
        "useradd --no-create-home --shell /bin/bash {USER} && echo {USER}:{PASSWORD} | chpasswd && \
         chown --recursive {USER}: {HOME} && chmod 700 {HOME}"
    );
    run_quietly("add a user", root_command(namespaces, "sh").args(["-c", &add_user]))?;
    run_quietly("set up rustup", user_command(namespaces, "rustup").args(["default", &active_toolchain()?]))
}

/// Grants or revokes the test user's permission to use sudo.
pub(crate) fn set_sudo_allowed(namespaces: &Namespaces, is_allowed: bool) -> Result<()> {
    let groups = if is_allowed { "--groups=sudo" } else { "--groups=" };
    run_quietly("change the user's groups", root_command(namespaces, "usermod").args([groups, USER]))
}

/// Returns a command that runs the shell command `line` as the test user in a new pseudo-terminal. sudo needs
/// a terminal to prompt for the password.
pub(crate) fn terminal_command(namespaces: &Namespaces, line: &str) -> Command {
    let mut script = user_command(namespaces, "script");
    script.args(["--quiet", "--return", "--command", line, "/dev/null"]);
    // The output is read line by line and logged, so end the prompt with a newline and disable terminal
    // escapes.
    script.env("SUDO_PROMPT", format!("{SUDO_PROMPT}\n")).env("TERM", "dumb");
    script
}

/// Checks that the test user owns every file in their home directory, including the cloned repository.
pub(crate) fn check_file_ownership(namespaces: &Namespaces) -> Result<()> {
    let found =
        root_command(namespaces, "find").args([HOME, "!", "-user", USER, "-print", "-prune"]).output()?;
    let files = String::from_utf8_lossy(&found.stdout);
    ensure!(found.status.success(), "cannot list {HOME}: {}", String::from_utf8_lossy(&found.stderr));
    ensure!(files.is_empty(), "these files do not belong to the user:\n{}", files.trim_end());
    Ok(())
}

/// Returns a command that runs `program` as root on the test machine. It runs in the cloned repository, with
/// a clean login environment.
fn root_command(namespaces: &Namespaces, program: impl AsRef<OsStr>) -> Command {
    let mut command = namespaces.command("env");
    command.arg(format!("--chdir={CLONE_DIR}")).arg(program);
    command.env_clear().envs(registry_env_vars()).envs([("HOME", "/root"), ("PATH", ROOT_PATH)]);
    command
}

/// Returns a command that runs `program` as the unprivileged user on the test machine.
fn user_command(namespaces: &Namespaces, program: &str) -> Command {
    let mut command = root_command(namespaces, "setpriv");
    command.args(["--reuid", USER, "--regid", USER, "--init-groups", "--", program]);
    command.envs([("HOME", HOME), ("PATH", USER_PATH), ("USER", USER), ("SHELL", "/bin/bash")]);
    command
}

/// Returns the test machine's disk usage in MiB, or `None` if the machine has stopped.
pub(crate) fn disk_usage_mib(namespaces: &Namespaces) -> Option<u64> {
    let mut du = root_command(namespaces, "du");
    let output = du.args(["--one-file-system", "--summarize", "--block-size=1M", "/"]).output().ok()?;
    String::from_utf8_lossy(&output.stdout).split_whitespace().next()?.parse().ok()
}

fn install_debian(namespaces: &Namespaces, root: &Path) -> Result<()> {
    let release = host_release_codename()?;
    let sources = debian_apt_sources(&release)?;
    let mirror = sources.iter().find(|source| source.release == release);
    let mirror = &mirror.with_context(|| format!("apt has no source of Debian {release}"))?.mirror;
    // Disable fsync in dpkg, which would take minutes. The test machine need not survive a host crash.
    fs::create_dir_all(root.join("etc/dpkg/dpkg.cfg.d"))?;
    write(root, "etc/dpkg/dpkg.cfg.d/unsafe-io", "force-unsafe-io\n")?;
    let mut debootstrap = namespaces.command("debootstrap");
    debootstrap
        .args(["--variant=minbase", &format!("--include={EXTRA_PACKAGES}"), &release])
        .arg(root)
        .arg(mirror);
    run_quietly("install Debian", &mut debootstrap)?;
    let lines = sources
        .iter()
        .map(|AptSource { mirror, release, component }| format!("deb {mirror} {release} {component}\n"));
    write(root, "etc/apt/sources.list", &lines.collect::<String>())?;
    write(root, "etc/apt/apt.conf.d/90host", &apt_download_settings()?)
}

/// Returns the code name of the host's Debian release, such as `bookworm`.
fn host_release_codename() -> Result<String> {
    let text = fs::read_to_string("/etc/os-release").context("cannot read /etc/os-release")?;
    let name = text.lines().find_map(|line| line.strip_prefix("VERSION_CODENAME="));
    Ok(name.context("/etc/os-release has no VERSION_CODENAME. Run this command on Debian")?.to_owned())
}

/// An entry of APT's `sources.list`.
struct AptSource {
    mirror: String,
    release: String,
    component: String,
}

/// Returns the host's APT sources for the official Debian `release`. Third-party sources are omitted, because
/// a fresh installation would not have their packages.
fn debian_apt_sources(release: &str) -> Result<Vec<AptSource>> {
    let format = "$(REPO_URI) $(RELEASE) $(COMPONENT)";
    let text =
        Cmd::new("apt-get").args(["indextargets", "--format", format, "Identifier: Packages"]).output()?;
    let updates = [release.to_owned(), format!("{release}-updates"), format!("{release}-security")];
    let sources = text.lines().filter_map(|line| {
        let [mirror, release, component] = line.split(' ').collect::<Vec<_>>()[..] else { return None };
        let is_debian = component == "main" && updates.iter().any(|update| update == release);
        is_debian.then(|| AptSource {
            mirror: mirror.to_owned(),
            release: release.to_owned(),
            component: component.to_owned(),
        })
    });
    Ok(sources.collect())
}

/// Returns the host's APT download settings, such as proxies. Other settings are omitted because they could
/// change which packages are installed.
fn apt_download_settings() -> Result<String> {
    let text = Cmd::new("apt-config").args(["dump", "Acquire"]).output()?;
    let lines = text.lines().filter(|line| !line.starts_with("Acquire::IndexTargets"));
    Ok(lines.map(|line| format!("{line}\n")).collect())
}

fn copy_settings(namespaces: &Namespaces, root: &Path, new_home: &Path) -> Result<()> {
    let home = env::home_dir().context("cannot find the home directory. Set HOME")?;
    copy_existing(namespaces, Path::new("/"), &SYSTEM_CONFIG_FILES, root)?;
    copy_existing(namespaces, &home, &USER_CONFIG_FILES, new_home)?;
    // Also copy the certificate files that environment variables refer to, unless Debian already provides
    // them.
    let files =
        registry_env_vars().filter_map(|(_, value)| value.to_str()?.strip_prefix('/').map(str::to_owned));
    let missing: Vec<_> =
        files.filter(|file| Path::new("/").join(file).is_file() && !root.join(file).exists()).collect();
    copy_existing(namespaces, Path::new("/"), &missing.iter().map(String::as_str).collect::<Vec<_>>(), root)
}

/// Returns the host's environment variables that configure access to package registries.
pub(crate) fn registry_env_vars() -> impl Iterator<Item = (OsString, OsString)> {
    env::vars_os().filter(|(name, _)| {
        name.to_str()
            .is_some_and(|name| REGISTRY_ENV_VARS.iter().any(|variable| name.eq_ignore_ascii_case(variable)))
    })
}

/// Copies the relative `paths` from the directory `from` to the directory `to`, skipping paths that do not
/// exist.
///
/// Symbolic links are followed, because their targets may be missing on the test machine.
fn copy_existing(namespaces: &Namespaces, from: &Path, paths: &[&str], to: &Path) -> Result<()> {
    let found: Vec<_> = paths.iter().filter(|name| from.join(name).exists()).collect();
    if found.is_empty() {
        return Ok(());
    }
    let mut copy = namespaces.command("env");
    copy.arg("--chdir").arg(from).args(["cp", "--recursive", "--dereference", "--parents", "--"]);
    run_quietly("copy the host's settings", copy.args(found).arg(to))
}

/// Returns the name of the Rust toolchain that `rust-toolchain.toml` selects.
fn active_toolchain() -> Result<String> {
    let text = Cmd::new("rustup").args(["show", "active-toolchain"]).output()?;
    let name = text.split_whitespace().next();
    Ok(name.context("rustup has no toolchain for this project")?.to_owned())
}

/// Copies rustup and this project's Rust toolchain from the host into `home`. The result matches what rustup
/// would install on first use.
fn install_rust(namespaces: &Namespaces, home: &Path) -> Result<()> {
    let rustup =
        find_program("rustup").context("cannot find rustup. Install Rust with it: https://rustup.rs")?;
    let programs = home.join(".cargo/bin");
    fs::create_dir_all(&programs)?;
    fs::copy(rustup, programs.join("rustup")).context("cannot copy rustup")?;
    for name in RUSTUP_PROXIES {
        symlink("rustup", programs.join(name))?;
    }
    let toolchains = home.join(".rustup/toolchains");
    fs::create_dir_all(&toolchains)?;
    let directory = Cmd::new("rustc").args(["--print", "sysroot"]).output()?;
    let mut copy = namespaces.command("cp");
    run_quietly(
        "copy Rust",
        copy.args(["--archive", "--", directory.trim()]).arg(toolchains.join(active_toolchain()?)),
    )
}

/// Copies `tool` from the host into `usr_local`, the test machine's `/usr/local` directory.
fn install_tool(namespaces: &Namespaces, tool: Tool, usr_local: &Path) -> Result<()> {
    match tool {
        Tool::Micromamba => {
            let program = find_program("micromamba").context("cannot find micromamba on this host")?;
            fs::copy(program, usr_local.join("bin/micromamba")).context("cannot copy micromamba")?;
            Ok(())
        }
        Tool::Go => {
            // `go env` would write into the user's home directory as root.
            let program = fs::canonicalize(find_program("go").context("cannot find Go on this host")?)?;
            let go = program.ancestors().nth(2).context("cannot find the directory of Go")?;
            let mut copy = namespaces.command("cp");
            run_quietly("copy Go", copy.args(["--archive", "--"]).arg(go).arg(usr_local.join("go")))
        }
    }
}

fn write(root: &Path, file: &str, text: &str) -> Result<()> {
    let file = root.join(file);
    fs::write(&file, text).with_context(|| format!("cannot write {}", file.display()))
}

/// Runs `command`, and prints its output only if it fails.
///
/// `action` describes the command in error messages, as in "cannot {action}".
fn run_quietly(action: &str, command: &mut Command) -> Result<()> {
    let output = command.stdin(Stdio::null()).output().with_context(|| format!("cannot {action}"))?;
    if output.status.success() {
        return Ok(());
    }
    for text in [output.stdout, output.stderr] {
        eprint!("{}", String::from_utf8_lossy(&text));
    }
    bail!("cannot {action} on the new machine ({}). The reason is above", output.status)
}
