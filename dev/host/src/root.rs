//! Root privileges for single commands.
//!
//! The tools run as the user who started them, so that builds and caches belong to that user. A command
//! that needs root goes through sudo, and writes nothing into the checkout or the home directory.

use std::{
    env,
    ffi::OsString,
    fs,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    sync::OnceLock,
    thread,
    time::Duration,
};

use anyhow::{Result, anyhow};

/// Environment variable that tells child processes whether sudo granted root. Its value is either [`GRANTED`]
/// or the reason why root is unavailable.
const SUDO_RESULT_ENV_VAR: &str = "CHATROOM_ROOT";
const GRANTED: &str = "granted";

/// Interval at which sudo's cached credentials are refreshed. By default they expire after 5 or 15 minutes.
const SUDO_REFRESH_INTERVAL: Duration = Duration::from_secs(30);

/// Proxy, CA and logging environment variables that are preserved through sudo. Names are matched
/// case-insensitively.
const PRESERVED_ENV_VARS: [&str; 8] = [
    "HTTP_PROXY",
    "HTTPS_PROXY",
    "ALL_PROXY",
    "NO_PROXY",
    "SSL_CERT_FILE",
    "SSL_CERT_DIR",
    "RUST_BACKTRACE",
    "RUST_LOG",
];

/// Directories that are in root's PATH, but often not in that of other users.
const SBIN_DIRECTORIES: [&str; 3] = ["/usr/local/sbin", "/usr/sbin", "/sbin"];

static SUDO_RESULT: OnceLock<String> = OnceLock::new();

/// Returns whether this process runs as root.
pub fn is_root() -> bool {
    static IS_ROOT: OnceLock<bool> = OnceLock::new();
    *IS_ROOT.get_or_init(|| Command::new("id").arg("-u").output().is_ok_and(|id| id.stdout == b"0\n"))
}

/// Returns the UID and GID of the user who ran this process through sudo, or `None` if it was not run through
/// sudo.
pub fn sudo_user() -> Option<(u32, u32)> {
    let id = |name| env::var(name).ok()?.parse().ok();
    id("SUDO_UID").zip(id("SUDO_GID")).filter(|&(user, _)| user != 0 && is_root())
}

/// Detects whether the owner of `path` started this tool with `sudo`, and returns the owner's UID if so.
///
/// Callers reject such an invocation, because it would create root-owned build output and downloads that the
/// user cannot modify.
pub fn owner_if_run_with_sudo(path: &Path) -> Option<u32> {
    let (user, _) = sudo_user().filter(|_| !was_requested_by_parent())?;
    fs::metadata(path).is_ok_and(|file| file.uid() == user).then_some(user)
}

/// Obtains root privileges, so that [`elevated`] commands run without a password prompt until this process
/// exits.
///
/// The first call prints "Root is needed {purpose}" and lets sudo prompt for the password. Later calls return
/// the same result, also in child processes that were set up with [`forward_sudo_result`].
///
/// # Errors
/// Fails if sudo is missing or denies the request.
pub fn obtain(purpose: &str) -> Result<()> {
    if is_root() {
        return Ok(());
    }
    match SUDO_RESULT
        .get_or_init(|| env::var(SUDO_RESULT_ENV_VAR).unwrap_or_else(|_| request_sudo(purpose)))
        .as_str()
    {
        GRANTED => Ok(()),
        reason => Err(anyhow!("root is needed {purpose}, but {reason}")),
    }
}

/// Returns whether this process runs as root or has obtained root through sudo. Never prompts for a password.
pub fn is_granted() -> bool {
    is_root() || SUDO_RESULT.get().is_some_and(|answer| answer == GRANTED)
}

/// Returns whether a parent process has already requested root with [`obtain`].
pub fn was_requested_by_parent() -> bool {
    env::var_os(SUDO_RESULT_ENV_VAR).is_some()
}

/// Passes the result of the sudo request to a child process, so that the child does not prompt again.
pub fn forward_sudo_result(command: &mut Command) {
    command.envs(SUDO_RESULT.get().map(|answer| (SUDO_RESULT_ENV_VAR, answer)));
}

/// Wraps `command` in sudo, unless this process already runs as root.
///
/// The arguments, working directory and explicitly set environment variables are preserved. Of the inherited
/// variables, only `PATH` and the proxy, CA and logging variables are preserved. Configure stdio on the
/// returned command.
pub fn elevated(command: Command) -> Command {
    if is_root() { command } else { wrap_in_sudo(&command, env::vars_os().map(|(name, _)| name)) }
}

/// Searches for an executable in the `PATH` that [`elevated`] commands use. An absolute path is returned
/// unchanged if the file exists.
pub fn find_program(program: &str) -> Option<PathBuf> {
    let path = env::var_os("PATH").unwrap_or_default();
    let path = if is_root() { path } else { with_sbin_directories(path) };
    env::split_paths(&path).map(|directory| directory.join(program)).find(|file| file.is_file())
}

fn request_sudo(purpose: &str) -> String {
    if find_program("sudo").is_none() {
        return "sudo is not installed".to_owned();
    }
    eprintln!("Root is needed {purpose}. Only the commands that need root run through sudo.");
    // `sudo --validate` would ask for a password even where a NOPASSWD rule allows every command.
    if !Command::new("sudo").arg("true").stdin(Stdio::null()).status().is_ok_and(|status| status.success()) {
        return "sudo denied the request".to_owned();
    }
    thread::spawn(|| {
        loop {
            thread::sleep(SUDO_REFRESH_INTERVAL);
            let mut renew = Command::new("sudo");
            renew.args(["--non-interactive", "true"]);
            // If the refresh fails, for example after a suspend, the next command prompts again.
            drop(renew.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).status());
        }
    });
    GRANTED.to_owned()
}

fn wrap_in_sudo(command: &Command, inherited: impl Iterator<Item = OsString>) -> Command {
    let mut sudo = Command::new("sudo");
    // Programs such as kubectl write caches into the home directory.
    sudo.arg("--set-home");
    // Pass these variables by name only: a proxy URL can contain a password, and every user can read process
    // arguments.
    let kept: Vec<_> = inherited
        .filter_map(|name| name.into_string().ok())
        .filter(|name| PRESERVED_ENV_VARS.contains(&name.to_uppercase().as_str()))
        .collect();
    if !kept.is_empty() {
        sudo.arg(format!("--preserve-env={}", kept.join(",")));
    }
    sudo.args(["--", "env", &format!("{SUDO_RESULT_ENV_VAR}={GRANTED}")]);
    let mut path = env::var_os("PATH").unwrap_or_default();
    for (name, value) in command.get_envs() {
        match value {
            Some(value) if name == "PATH" => value.clone_into(&mut path),
            Some(value) if kept.iter().any(|kept| name == kept.as_str()) => drop(sudo.env(name, value)),
            Some(value) => drop(sudo.arg([name, value].join("=".as_ref()))),
            None => {}
        }
    }
    sudo.arg(["PATH".into(), with_sbin_directories(path)].join("=".as_ref()));
    sudo.arg(command.get_program()).args(command.get_args());
    if let Some(directory) = command.get_current_dir() {
        sudo.current_dir(directory);
    }
    sudo
}

fn with_sbin_directories(mut path: OsString) -> OsString {
    for directory in SBIN_DIRECTORIES {
        // An empty entry would stand for the current directory.
        path.push(if path.is_empty() { "" } else { ":" });
        path.push(directory);
    }
    path
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sudo_gets_the_variables_of_the_command_and_of_proxies_only() {
        let mut command = Command::new("nft");
        command.args(["list", "two words"]).env("PATH", "/tools").env("SEED", "7").current_dir("/tmp");
        let inherited = ["HOME", "https_proxy", "XDG_CACHE_HOME", "SSL_CERT_FILE"].map(OsString::from);
        let sudo = wrap_in_sudo(&command, inherited.into_iter());
        assert_eq!(
            sudo.get_args().collect::<Vec<_>>(),
            [
                "--set-home",
                "--preserve-env=https_proxy,SSL_CERT_FILE",
                "--",
                "env",
                "CHATROOM_ROOT=granted",
                "SEED=7",
                "PATH=/tools:/usr/local/sbin:/usr/sbin:/sbin",
                "nft",
                "list",
                "two words",
            ]
        );
        assert_eq!(sudo.get_current_dir(), Some("/tmp".as_ref()));
    }

    #[test]
    fn programs_are_looked_up_in_path() {
        assert!(find_program("sh").is_some());
        assert_eq!(find_program("no-such-program-anywhere"), None);
    }
}
