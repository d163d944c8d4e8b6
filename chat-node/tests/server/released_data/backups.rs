//! Backups as samples: the commands `backup` and `restore`.

use std::{fs, net::SocketAddr, path::Path};

use fixtures::{copy_folder, run};
use tempfile::TempDir;

use super::rooms::{Local, Program, Room};
use crate::{backup::encryption::Key, node::temp_dir};

/// Extension of the file beside an encrypted sample that holds its private key.
const KEY_EXTENSION: &str = "age-key";

/// Restores the backup in a folder, for a node with this data directory and configuration.
pub(super) fn restore(program: Program, folder: &Path, data: &Path, yaml: &str) {
    let config = data.with_extension("yaml");
    fs::write(&config, yaml).expect("written");
    let mut command = program.command();
    command.arg("restore").arg("--from").arg(folder).arg("--config").arg(config);
    let key_file = folder.with_extension(KEY_EXTENSION);
    if key_file.exists() {
        command.arg("--private-key-file").arg(key_file);
    }
    run(command.arg("--data").arg(data));
}

/// A single node of which only a backup is left when it is killed.
pub(super) struct BackedUp {
    room: Local,
    backups: TempDir,
    /// Those of the last start.
    settings: String,
    /// The key to which the backup is encrypted, if any.
    key: Option<Key>,
}

impl BackedUp {
    pub(super) fn new(program: Program) -> Self {
        Self { room: Local::new(program), backups: temp_dir(), settings: String::new(), key: None }
    }

    pub(super) fn encrypted(program: Program) -> Self {
        Self { key: Some(Key::classic()), ..Self::new(program) }
    }
}

impl Room for BackedUp {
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
        self.room = Local::new(program);
    }

    fn save(&self, sample: &Path) {
        copy_folder(self.backups.path(), sample);
        if let Some(key) = &self.key {
            let text = format!("# This key protects nothing but the test data beside it.\n{}\n", key.private);
            fs::write(sample.with_extension(KEY_EXTENSION), text).expect("written");
        }
    }

    fn restore(&mut self, sample: &Path) {
        self.room.restore_backup(sample, &self.settings);
    }

    fn restore_backup(&mut self, folder: &Path, settings: &str) {
        self.room.restore_backup(folder, settings);
    }
}
