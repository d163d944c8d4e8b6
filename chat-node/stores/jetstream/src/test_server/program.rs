//! Finds or builds the server program.
//!
//! Packages of distributions are too old for clusters, so the tests build the version that
//! `nats-server/go.mod` names, once.

use std::{
    env, fs,
    path::{Path, PathBuf},
    process::Command,
    sync::LazyLock,
    time::Duration,
};

use harness::process::Process;

/// Time for Go to download and compile the server, even on a busy host.
const BUILT_WITHIN: Duration = Duration::from_secs(20 * 60);

/// The module that names the version.
const MODULE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/nats-server");

/// The path of the program: that in the variable `NATS_SERVER`, or the built one.
pub(super) fn path() -> &'static Path {
    static PROGRAM: LazyLock<PathBuf> =
        LazyLock::new(|| env::var_os("NATS_SERVER").map_or_else(build, PathBuf::from));
    &PROGRAM
}

/// Builds the program beside the test that runs, unless that was done before.
fn build() -> PathBuf {
    let version = fs::read(Path::new(MODULE).join("go.sum")).expect("the module is in the repository");
    let test = env::current_exe().expect("the path of this program");
    let folder = test.parent().expect("a program is in a folder");
    let program = folder.join(format!("nats-server-{:08x}", crc32c::crc32c(&version)));
    // Other tests may need it at the same time.
    let lock = fs::File::create(program.with_extension("lock")).expect("the folder can be written");
    lock.lock().expect("the lock of the build");
    if !program.exists() {
        let unfinished = program.with_extension("unfinished");
        let mut go = Command::new("go");
        go.args(["build", "-mod=readonly", "-trimpath", "-buildvcs=false", "-o"])
            .arg(&unfinished)
            .arg("github.com/nats-io/nats-server/v2")
            .current_dir(MODULE)
            .env("GOWORK", "off")
            .env("GOFLAGS", "")
            .env("CGO_ENABLED", "0");
        let mut build = Process::spawn(&mut go)
            .expect("Go 1.25 or newer in PATH, or a nats-server in the variable NATS_SERVER");
        assert!(build.wait(BUILT_WITHIN).expect("in time").success(), "cannot build nats-server: see above");
        fs::rename(&unfinished, &program).expect("the folder can be written");
    }
    program
}
