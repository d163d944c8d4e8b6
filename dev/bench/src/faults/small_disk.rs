//! Small file systems for disk-full scenarios, and filler files that use up their space.

use std::{
    fs::{self, File},
    io::Write,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Result, ensure};
use fixtures::copy_directory;
use harness::process::run;

/// A size-limited tmpfs mount that is unmounted on drop.
pub(super) struct SmallDisk(PathBuf);

impl SmallDisk {
    /// Mounts a tmpfs of `size_mib` MiB on the existing directory `path`.
    pub(super) fn mount(path: PathBuf, size_mib: u32) -> Result<Self> {
        ensure!(
            std::process::id() == 1,
            "this scenario mounts a file system and needs its own mount namespace: run it as `cargo xtask faults`"
        );
        let size = format!("size={size_mib}m");
        run(Command::new("mount").args(["-t", "tmpfs", "-o", &size, "tmpfs"]).arg(&path), "")?;
        Ok(Self(path))
    }

    /// Moves the contents of `directory` to a new tmpfs that is mounted at the same path. The directory must
    /// not be in use.
    pub(super) fn mount_with_contents(directory: &Path, size_mib: u32) -> Result<Self> {
        let copy = tempfile::tempdir()?;
        let disk = Self::mount(copy.path().to_owned(), size_mib)?;
        copy_directory(&directory.join("."), copy.path());
        run(Command::new("mount").arg("--bind").arg(copy.path()).arg(directory), "")?;
        drop(disk);
        Ok(Self(directory.to_owned()))
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        // Unmount lazily, because a process may still be using the file system. If this fails, the mount
        // disappears with this process's mount namespace.
        let _ = run(Command::new("umount").arg("--lazy").arg(&self.0), "");
    }
}

/// A file that uses up all free space of a file system. It is deleted on drop.
pub(super) struct FillerFile(PathBuf);

impl FillerFile {
    pub(super) fn fill(directory: &Path) -> Result<Self> {
        let filler = Self(directory.join("filler"));
        let mut file = File::create(&filler.0)?;
        while file.write_all(&[0; 64 << 10]).is_ok() {}
        Ok(filler)
    }
}

impl Drop for FillerFile {
    fn drop(&mut self) {
        // Ignore errors, because the file system may already be unmounted.
        let _ = fs::remove_file(&self.0);
    }
}
