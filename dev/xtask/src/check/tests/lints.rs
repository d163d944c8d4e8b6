//! [`Compiler::Clippy`] passes its arguments in a form that is private to Clippy, and that a new toolchain may ignore.

use super::TemporaryCrate;
use crate::{build::Compiler, step::Step};

fn builds(cargo: Step, source: &str) -> bool {
    let library = TemporaryCrate::new(source);
    cargo.args(["build", "--quiet"]).args(library.arguments()).run().is_ok()
}

#[test]
fn a_warning_fails_the_build() {
    let clippy = || Compiler::Clippy.cargo().unwrap();
    // This test inherits the wrapper from the run.
    let rustc = || Step::cargo().env("RUSTC_WORKSPACE_WRAPPER", "");
    assert!(builds(clippy(), "pub fn one() -> u8 { 1 }"));
    let of_rustc = "fn unused() {}";
    let of_clippy = "pub fn one() -> u8 { return 1; }";
    for warning in [of_rustc, of_clippy] {
        assert!(builds(rustc(), warning), "`{warning}` is an error, and no warning");
        assert!(!builds(clippy(), warning), "`{warning}` passes the lints");
    }
}
