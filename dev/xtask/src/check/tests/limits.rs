//! Tests that hanging tests and commands time out, and that a failure stops the run.

use std::{fs, process::Command, time::Duration};

use super::{TemporaryCrate, workspace};
use crate::{
    cmd::Cmd,
    runner::{Runner, SHORT_TIMEOUT, run_concurrently},
};

const TIMEOUT: Duration = Duration::from_secs(1);

/// Checks that the repository's cargo-nextest configuration kills a hanging test. Requires cargo-nextest,
/// which `cargo xtask test` installs.
#[test]
fn a_test_that_hangs_fails_with_its_name() {
    // The sleep is finite, so that this test does not hang if the timeout is broken.
    let library =
        TemporaryCrate::new("#[test] fn hangs() { std::thread::sleep(std::time::Duration::from_secs(60)) }");
    let settings = fs::read_to_string(workspace().join(".config/nextest.toml")).unwrap();
    let with_short_timeout = settings.replace(r#"period = "120s""#, r#"period = "100ms""#);
    assert_ne!(with_short_timeout, settings, "the period of the default profile has changed");
    let run = Command::new(env!("CARGO"))
        .args(["nextest", "run", "--profile", "default", "--color", "never", "--config-file"])
        .arg(library.write_nextest_settings(&with_short_timeout))
        .args(library.cargo_args())
        .output()
        .unwrap();
    let report = String::from_utf8_lossy(&run.stderr);
    assert!(!run.status.success(), "{report}");
    assert!(report.lines().any(|line| line.contains("TIMEOUT") && line.ends_with(" hangs")), "{report}");
}

/// Checks that a timeout kills a command's child processes too.
///
/// The shell's child keeps the output pipe open, so the cases that capture output return only if that child
/// is killed.
#[test]
fn a_command_that_hangs_is_killed_with_its_children() {
    let hangs = || Cmd::new("sh").args(["-c", "sleep 600; true"]);
    let error = |step: &dyn Fn() -> anyhow::Result<()>| {
        Ok(format!("{:#}", Runner::default().run("a step", TIMEOUT, step).unwrap_err()))
    };
    let (foreground, background) =
        run_concurrently(|| error(&|| hangs().run()), || error(&|| hangs().run())).unwrap();
    let with_output = error(&|| hangs().output().map(drop)).unwrap();
    for error in [foreground, background, with_output] {
        assert!(error.ends_with("`sh -c sleep 600; true` timed out after 1 s"), "{error}");
    }
}

#[test]
fn a_failed_step_stops_later_steps_and_is_reported_as_the_cause() {
    let runner = Runner::default();
    runner.run("lints", SHORT_TIMEOUT, || Cmd::new("false").run()).unwrap_err();
    let error =
        runner.run::<()>("the cluster", SHORT_TIMEOUT, || panic!("the step has started")).unwrap_err();
    assert!(error.to_string().starts_with("lints, after "), "{error}");
}
