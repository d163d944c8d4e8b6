//! Nothing in a run waits for ever.

use std::{fs, process::Command, time::Duration};

use super::{TemporaryCrate, workspace};
use crate::{
    parts::{Parts, SHORT, side_by_side},
    step::Step,
};

const LIMIT: Duration = Duration::from_secs(1);

/// Needs cargo-nextest, which `cargo xtask test` installs: the limit is one of its settings.
#[test]
fn a_test_that_hangs_fails_with_its_name() {
    // It ends at last, or this test would hang as well without a limit.
    let library =
        TemporaryCrate::new("#[test] fn hangs() { std::thread::sleep(std::time::Duration::from_secs(60)) }");
    let settings = fs::read_to_string(workspace().join(".config/nextest.toml")).unwrap();
    let impatient = settings.replace(r#"period = "120s""#, r#"period = "100ms""#);
    assert_ne!(impatient, settings, "the period of the default profile has changed");
    let run = Command::new(env!("CARGO"))
        .args(["nextest", "run", "--profile", "default", "--color", "never", "--config-file"])
        .arg(library.write_nextest_settings(&impatient))
        .args(library.arguments())
        .output()
        .unwrap();
    let report = String::from_utf8_lossy(&run.stderr);
    assert!(!run.status.success(), "{report}");
    assert!(report.lines().any(|line| line.contains("TIMEOUT") && line.ends_with(" hangs")), "{report}");
}

/// The shell's child keeps the pipe of the output open, so two of the three return only if it is ended too.
#[test]
fn a_command_that_hangs_is_ended_with_its_children() {
    let hangs = || Step::new("sh").args(["-c", "sleep 600; true"]);
    let error = |step: &dyn Fn() -> anyhow::Result<()>| {
        Ok(format!("{:#}", Parts::default().run("a part", LIMIT, step).unwrap_err()))
    };
    let (foreground, background) =
        side_by_side(|| error(&|| hangs().run()), || error(&|| hangs().run())).unwrap();
    let with_output = error(&|| hangs().output().map(drop)).unwrap();
    for error in [foreground, background, with_output] {
        assert!(
            error.ends_with("`sh -c sleep 600; true` did not end within its time limit of 1 s"),
            "{error}"
        );
    }
}

#[test]
fn a_failure_in_one_row_stops_the_other_with_its_cause() {
    let parts = Parts::default();
    parts.run("lints", SHORT, || Step::new("false").run()).unwrap_err();
    let error = parts.run::<()>("the cluster", SHORT, || panic!("the part has started")).unwrap_err();
    assert!(error.to_string().starts_with("lints, after "), "{error}");
}
