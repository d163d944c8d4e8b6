//! Creates and restores the samples that are backups or log archives.

use std::{fs, net::SocketAddr, path::Path, process::Command};

use age::{secrecy::ExposeSecret, x25519::Identity};
use fixtures::{copy_directory, run};
use tempfile::TempDir;

use super::rooms::{LocalRoom, NodeBinary, SampleRoom};
use crate::{
    backup::log_archive::Archiver,
    node::{Node, temp_dir},
};

/// Extension of the file that holds the private key of an encrypted sample. The file is next to the sample's
/// directory.
const KEY_EXTENSION: &str = "age-key";

/// Restores the backup in `backup_dir` for a node with the data directory `data` and the configuration
/// `yaml`.
pub(super) fn restore(program: NodeBinary, backup_dir: &Path, data: &Path, yaml: &str) {
    run(&mut restore_command(program, backup_dir, data, yaml));
}

/// Returns the command that [`restore`] runs.
pub(super) fn restore_command(program: NodeBinary, backup_dir: &Path, data: &Path, yaml: &str) -> Command {
    let config = data.with_extension("yaml");
    fs::write(&config, yaml).expect("written");
    let mut command = program.command();
    command.arg("restore").arg("--from").arg(backup_dir).arg("--config").arg(config);
    let key_file = backup_dir.with_extension(KEY_EXTENSION);
    if key_file.exists() {
        command.arg("--private-key-file").arg(key_file);
    }
    command.arg("--data").arg(data);
    command
}

/// Writes the private key of an encrypted sample to `file`.
pub(super) fn save_key(key: &Identity, file: &Path) {
    let comment = "# This key protects nothing but the test data beside it.";
    fs::write(file, format!("{comment}\n{}\n", key.to_string().expose_secret())).expect("written");
}

/// A single-node room whose sample is a backup or a log archive. Killing the room completes the sample and
/// discards the data directory.
pub(super) struct BackupRoom {
    room: LocalRoom,
    backups: TempDir,
    /// The settings with which the node was last started.
    settings: String,
    /// The key to which the backup is encrypted, if any.
    key: Option<Identity>,
    archives_log: bool,
    archiver: Option<Archiver>,
}

impl BackupRoom {
    pub(super) fn new(program: NodeBinary) -> Self {
        Self {
            room: LocalRoom::new(program),
            backups: temp_dir(),
            settings: String::new(),
            key: None,
            archives_log: false,
            archiver: None,
        }
    }

    /// Creates a room whose sample is a log archive. Each start of the node adds a timeline and a base backup.
    pub(super) fn with_log_archive(program: NodeBinary) -> Self {
        Self { archives_log: true, ..Self::new(program) }
    }

    #[allow(deprecated, reason = "`age-keygen` makes classic keys by default")]
    pub(super) fn encrypted(self) -> Self {
        Self { key: Some(Identity::generate()), ..self }
    }

    /// Returns a `backup` or `archive` command for the running node.
    fn command(&self, subcommand: &str) -> Command {
        let mut command = self.room.program.command();
        command.args([subcommand, &self.first_node().admin.to_string(), "--to"]).arg(self.backups.path());
        if let Some(key) = &self.key {
            command.args(["--recipient", &key.to_public().to_string()]);
        }
        command
    }

    fn stop_archiver(&mut self) {
        if let Some(archiver) = self.archiver.take() {
            archiver.stop();
        }
    }
}

impl SampleRoom for BackupRoom {
    fn start(&mut self, settings: &str) -> Vec<SocketAddr> {
        settings.clone_into(&mut self.settings);
        let addresses = self.room.start(&format!("{settings}listeners: {{backupsOnAdmin: true}}\n"));
        if self.archives_log {
            self.archiver =
                Some(Archiver::start(self.command("archive").args(["--max-lag", "10s"]), self.first_node()));
        }
        addresses
    }

    fn first_node(&self) -> &Node {
        self.room.first_node()
    }

    fn stop(&mut self) {
        self.stop_archiver();
        self.room.stop();
    }

    fn kill(&mut self) {
        if self.archives_log {
            self.stop_archiver();
        } else {
            run(&mut self.command("backup"));
        }
        self.room.kill();
        self.room = LocalRoom::new(self.room.program);
    }

    fn save(&self, sample: &Path) {
        copy_directory(self.backups.path(), sample);
        if let Some(key) = &self.key {
            save_key(key, &sample.with_extension(KEY_EXTENSION));
        }
    }

    fn restore(&mut self, sample: &Path) {
        self.room.restore_backup(sample, &self.settings);
    }

    fn restore_backup(&mut self, backup_dir: &Path, settings: &str) {
        self.room.restore_backup(backup_dir, settings);
    }
}
