//! Creates and restores the samples that are backups, with the `backup` and `restore` commands.

use std::{fs, net::SocketAddr, path::Path};

use fixtures::{copy_directory, run};
use tempfile::TempDir;

use super::rooms::{LocalRoom, NodeBinary, SampleRoom};
use crate::{backup::encryption::KeyPair, node::temp_dir};

/// Extension of the file that holds the private key of an encrypted sample. The file is next to the sample's
/// directory.
const KEY_EXTENSION: &str = "age-key";

/// Restores the backup in `backup_dir` for a node with the data directory `data` and the configuration
/// `yaml`.
pub(super) fn restore(program: NodeBinary, backup_dir: &Path, data: &Path, yaml: &str) {
    let config = data.with_extension("yaml");
    fs::write(&config, yaml).expect("written");
    let mut command = program.command();
    command.arg("restore").arg("--from").arg(backup_dir).arg("--config").arg(config);
    let key_file = backup_dir.with_extension(KEY_EXTENSION);
    if key_file.exists() {
        command.arg("--private-key-file").arg(key_file);
    }
    run(command.arg("--data").arg(data));
}

/// A single-node room whose sample is a backup. Killing the room takes the backup and discards the data
/// directory.
pub(super) struct BackupRoom {
    room: LocalRoom,
    backups: TempDir,
    /// The settings with which the node was last started.
    settings: String,
    /// The key to which the backup is encrypted, if any.
    key: Option<KeyPair>,
}

impl BackupRoom {
    pub(super) fn new(program: NodeBinary) -> Self {
        Self { room: LocalRoom::new(program), backups: temp_dir(), settings: String::new(), key: None }
    }

    pub(super) fn encrypted(program: NodeBinary) -> Self {
        Self { key: Some(KeyPair::classic()), ..Self::new(program) }
    }
}

impl SampleRoom for BackupRoom {
    fn start(&mut self, settings: &str) -> Vec<SocketAddr> {
        settings.clone_into(&mut self.settings);
        self.room.start(&format!("{settings}listeners: {{backupsOnAdmin: true}}\n"))
    }

    fn stop(&mut self) {
        self.room.stop();
    }

    fn kill(&mut self) {
        let (program, admin) = (self.room.program, self.room.nodes[0].admin);
        let mut backup = program.command();
        backup.args(["backup", &admin.to_string(), "--to"]).arg(self.backups.path());
        run(backup.args(self.key.iter().flat_map(|key| ["--recipient", &key.public])));
        self.room.kill();
        self.room = LocalRoom::new(program);
    }

    fn save(&self, sample: &Path) {
        copy_directory(self.backups.path(), sample);
        if let Some(key) = &self.key {
            let text = format!("# This key protects nothing but the test data beside it.\n{}\n", key.private);
            fs::write(sample.with_extension(KEY_EXTENSION), text).expect("written");
        }
    }

    fn restore(&mut self, sample: &Path) {
        self.room.restore_backup(sample, &self.settings);
    }

    fn restore_backup(&mut self, backup_dir: &Path, settings: &str) {
        self.room.restore_backup(backup_dir, settings);
    }
}
