//! Tests of the checks themselves, and of the repository's rules.

mod layout;
mod limits;
mod lints;

use std::{
    fs,
    path::{Path, PathBuf},
};

use tempfile::TempDir;

fn workspace() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).unwrap().to_owned()
}

/// A library without dependencies, outside of the workspace.
struct TemporaryCrate(TempDir);

impl TemporaryCrate {
    fn new(source: &str) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let manifest =
            "[package]\nname = 'temporary'\nedition = '2024'\n[lib]\npath = 'lib.rs'\n[workspace]\n";
        fs::write(folder.path().join("Cargo.toml"), manifest).unwrap();
        fs::write(folder.path().join("lib.rs"), source).unwrap();
        Self(folder)
    }

    fn path(&self, file: &str) -> PathBuf {
        self.0.path().join(file)
    }

    /// Arguments with which Cargo builds this crate.
    fn arguments(&self) -> [PathBuf; 4] {
        ["--manifest-path".into(), self.path("Cargo.toml"), "--target-dir".into(), self.path("target")]
    }
}
