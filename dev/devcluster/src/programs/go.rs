//! Go, which compiles the programs that do not exist.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use host::{packages, root};
use serde::Deserialize;
use tracing::info;

use super::Version;
use crate::process::run;

/// From this version on, Go downloads the newer version that a module asks for by itself.
const DOWNLOADS_OTHERS: Version = Version(1, 21, 0);
/// The version that an older Go downloads. It must satisfy all modules.
const DOWNLOADED: &str = "1.26.6";
const DEADLINE: Duration = Duration::from_secs(600);

/// Go's own folder, which installers do not add to PATH.
const INSTALLED: &str = "/usr/local/go/bin/go";

/// Path of the `go` command, if there is one.
fn find() -> Option<PathBuf> {
    root::find("go").or_else(|| Some(PathBuf::from(INSTALLED)).filter(|path| path.is_file()))
}

/// Path of a `go` command that can compile every module of the project. Installs Debian's package if there
/// is none.
///
/// # Errors
/// If Go is missing and cannot be installed.
pub(crate) fn ensure() -> Result<PathBuf> {
    let go = match find() {
        Some(go) => go,
        None => {
            packages::install(&["golang-go"]).context("Go is missing. Install it: https://go.dev/dl")?;
            find().context("Debian's package golang-go was installed, but `go` is not in PATH")?
        }
    };
    let text = run(Command::new(&go).arg("version"), DEADLINE)?;
    let version = Version::all_in(&text)
        .next()
        .with_context(|| format!("{} does not tell its version", go.display()))?;
    if version >= DOWNLOADS_OTHERS { Ok(go) } else { download(&go) }
}

/// Lets an older Go download a newer one, which is a Go module like any other.
fn download(go: &Path) -> Result<PathBuf> {
    #[derive(Deserialize)]
    #[serde(rename_all = "PascalCase")]
    struct Module {
        dir: PathBuf,
    }
    let processor = match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => bail!("install Go 1.21 or newer (https://go.dev/dl): none can be downloaded for {other}"),
    };
    let module = format!("golang.org/toolchain@v0.0.1-go{DOWNLOADED}.linux-{processor}");
    info!("downloading Go {DOWNLOADED}, since {} is too old", go.display());
    let mut command = Command::new(go);
    let text = run(command.args(["mod", "download", "-json", &module]).current_dir("/"), DEADLINE)?;
    let module: Module = serde_json::from_str(&text).context("`go mod download` printed no JSON")?;
    // Modules contain no programs, so their files are not executable.
    for folder in ["bin", "pkg/tool"] {
        make_executable(&module.dir.join(folder))?;
    }
    Ok(module.dir.join("bin/go"))
}

fn make_executable(folder: &Path) -> Result<()> {
    for entry in fs::read_dir(folder).with_context(|| format!("cannot read {}", folder.display()))? {
        let path = entry?.path();
        if path.is_dir() {
            make_executable(&path)?;
        } else {
            fs::set_permissions(&path, fs::Permissions::from_mode(0o755))?;
        }
    }
    Ok(())
}
