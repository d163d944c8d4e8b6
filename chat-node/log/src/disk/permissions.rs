//! Keeps a room's data from being read by the other users of the host.
//!
//! Only the owner has access, unless the directory is *shared with its group*: it or one of its ancestors has the
//! setgid bit, or is writable for the process's group. Kubernetes sets the setgid bit on a volume with an `fsGroup`,
//! through which pods with different user IDs share that volume.

use std::{
    fs::{self, DirBuilder, File, Permissions},
    io,
    os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt},
    path::{self, Path},
};

use rustix::{
    fs::{Mode, OFlags},
    process::{getegid, geteuid, umask},
};

const GROUP_BITS: u32 = 0o070;
const OTHER_BITS: u32 = 0o007;
const GROUP_WRITE_BIT: u32 = 0o020;
const OTHER_WRITE_BIT: u32 = 0o002;
const SETGID_BIT: u32 = 0o2000;
/// Marks a public directory such as `/tmp`, whose permissions say nothing about the group of a file in it.
const STICKY_BIT: u32 = 0o1000;

/// Adds the permissions of other users to the process's umask. This also covers the files that libraries create.
///
/// Must be called before any thread creates a file, because reading the umask changes it.
pub fn restrict_umask() {
    let inherited = umask(Mode::RWXO);
    umask(inherited | Mode::RWXO);
}

/// Returns `mode` without the permissions that a file in `directory` must not have. `directory` need not exist.
pub fn private_mode(directory: &Path, mode: u32) -> u32 {
    mode & !forbidden_bits(directory)
}

/// Creates a directory and its missing ancestors with private permissions.
pub fn create_private_directory(directory: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(private_mode(directory, 0o777)).create(directory)
}

/// Makes an existing directory private, which protects everything in it.
///
/// Returns `false` if the directory is not this user's to change: it has another owner, or is world-writable like a
/// volume that is meant for any user ID. A failure is only logged, because some file systems have no permissions.
pub fn restrict_directory(directory: &Path) -> bool {
    let Ok(directory) = directory.canonicalize() else { return false };
    let is_own = fs::metadata(&directory)
        .is_ok_and(|metadata| metadata.uid() == geteuid().as_raw() && metadata.mode() & OTHER_WRITE_BIT == 0);
    if is_own && let Err(error) = remove_permissions(&directory, forbidden_bits(&directory)) {
        tracing::warn!(
            directory = %directory.display(),
            %error,
            "cannot make the directory private: check that other users of this host cannot read it"
        );
    }
    is_own
}

/// Makes this user's files and subdirectories in `directory` private. Does nothing in a public directory such as
/// `/tmp`, which also contains the files of other programs.
pub(super) fn restrict_entries(directory: &Path) -> io::Result<()> {
    if fs::metadata(directory)?.mode() & STICKY_BIT != 0 {
        return Ok(());
    }
    let forbidden = forbidden_bits(directory);
    for entry in fs::read_dir(directory)? {
        // Entries such as `lost+found` and symbolic links cannot be opened, and hold none of the room's data.
        let _ = remove_permissions(&entry?.path(), forbidden);
    }
    Ok(())
}

/// Clears `bits` in the mode of `path` if this user owns it. Does not follow a symbolic link.
fn remove_permissions(path: &Path, bits: u32) -> io::Result<()> {
    let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
    let file = File::from(rustix::fs::open(path, flags, Mode::empty())?);
    let metadata = file.metadata()?;
    if metadata.uid() == geteuid().as_raw() && metadata.mode() & bits != 0 {
        file.set_permissions(Permissions::from_mode(metadata.mode() & !bits))?;
    }
    Ok(())
}

fn forbidden_bits(directory: &Path) -> u32 {
    let is_shared = |directory: &Path| {
        fs::metadata(directory)
            .is_ok_and(|metadata| is_shared_with_group(metadata.mode(), metadata.gid() == getegid().as_raw()))
    };
    let is_in_shared_directory = path::absolute(directory).is_ok_and(|path| path.ancestors().any(is_shared));
    if is_in_shared_directory { OTHER_BITS } else { GROUP_BITS | OTHER_BITS }
}

/// Returns whether a directory with `mode` is meant for the group that new files in it get. Without the setgid bit, that
/// is the process's group.
fn is_shared_with_group(mode: u32, has_process_group: bool) -> bool {
    let write_bit = if has_process_group { GROUP_WRITE_BIT } else { OTHER_WRITE_BIT };
    mode & (SETGID_BIT | write_bit) != 0 && mode & STICKY_BIT == 0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_of_another_group_is_not_shared_with_the_group_of_the_process() {
        assert!(!is_shared_with_group(0o775, false));
        assert!(is_shared_with_group(0o775, true));
        assert!(is_shared_with_group(0o2750, false));
        assert!(is_shared_with_group(0o777, false));
    }
}
