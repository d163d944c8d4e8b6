//! Small file systems, and files that fill them.

use std::{
    fs::{self, File},
    io::Write,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Result, ensure};
use fixtures::copy_folder;
use harness::process::run;

/// A file system in memory. It is unmounted when this value is dropped.
pub(super) struct SmallDisk(PathBuf);

impl SmallDisk {
    /// Mounts the file system on an existing directory.
    pub(super) fn mount(place: PathBuf, mib: u32) -> Result<Self> {
        ensure!(
            std::process::id() == 1,
            "this scenario mounts a file system and needs mounts of its own: run it as `cargo xtask faults`"
        );
        let size = format!("size={mib}m");
        run(Command::new("mount").args(["-t", "tmpfs", "-o", &size, "tmpfs"]).arg(&place), "")?;
        Ok(Self(place))
    }

    /// Moves an existing directory onto a new file system. Nothing may use the directory meanwhile.
    pub(super) fn below(directory: &Path, mib: u32) -> Result<Self> {
        let copy = tempfile::tempdir()?;
        let disk = Self::mount(copy.path().to_owned(), mib)?;
        copy_folder(&directory.join("."), copy.path());
        run(Command::new("mount").arg("--bind").arg(copy.path()).arg(directory), "")?;
        drop(disk);
        Ok(Self(directory.to_owned()))
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        // A process may still use it. At the latest it goes with this process, which has mounts of its
        // own.
        let _ = run(Command::new("umount").arg("--lazy").arg(&self.0), "");
    }
}

/// A file that takes all space of a file system, until this value is dropped.
pub(super) struct Filler(PathBuf);

impl Filler {
    pub(super) fn fill(directory: &Path) -> Result<Self> {
        let filler = Self(directory.join("filler"));
        let mut file = File::create(&filler.0)?;
        while file.write_all(&[0; 64 << 10]).is_ok() {}
        Ok(filler)
    }
}

impl Drop for Filler {
    fn drop(&mut self) {
        // The whole file system may be gone.
        let _ = fs::remove_file(&self.0);
    }
}
