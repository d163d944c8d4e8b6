//! The owner of the checkout. Commands run as that user, and ask for root through [`host::root`].

use std::{env, fs, os::unix::fs::MetadataExt, path::PathBuf};

use anyhow::{Result, bail};
use host::root;

use crate::step::{Step, target_dir};

/// Ends `sudo cargo xtask` in a user's checkout, which would fill the checkout and the caches with root's files.
/// Cargo has written some by now: they go back to the user.
pub(crate) fn refuse_sudo() -> Result<()> {
    let Some(user) = root::needless_sudo(".".as_ref()) else { return Ok(()) };
    let at_home = |name| env::home_dir().map(|home| home.join(name));
    let rust = [("CARGO_HOME", ".cargo"), ("RUSTUP_HOME", ".rustup")]
        .map(|(variable, name)| env::var_os(variable).map(PathBuf::from).or_else(|| at_home(name)));
    let is_users = |directory: &PathBuf| {
        let owns = |path: PathBuf| fs::metadata(path).is_ok_and(|file| file.uid() == user);
        owns(directory.clone()) || owns(directory.join(".."))
    };
    give_back(rust.into_iter().flatten().chain([target_dir()]).filter(is_users))?;
    let words: Vec<_> = env::args().skip(1).collect();
    bail!(
        "this command runs as you, so that your files stay yours, and uses sudo for what needs root. Type it \
         without sudo: cargo xtask {}",
        words.join(" ")
    )
}

/// Gives root's files at and below these paths to the user who called sudo, if there is one.
pub(crate) fn give_back(paths: impl IntoIterator<Item = PathBuf>) -> Result<()> {
    let paths: Vec<_> = paths.into_iter().collect();
    let Some((user, group)) = root::sudo_user().filter(|_| !paths.is_empty()) else { return Ok(()) };
    Step::new("chown").args(["--recursive", "--from=0", &format!("{user}:{group}"), "--"]).args(paths).run()
}
