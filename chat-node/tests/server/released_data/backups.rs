//! Backups as samples: the commands `backup` and `restore`.

use std::{fs, net::SocketAddr, path::Path};

use fixtures::{copy_folder, run};
use tempfile::TempDir;

use super::rooms::{Local, Program, Room};
use crate::node::temp_dir;

/// Restores the backup in a folder, for a node with this data directory and configuration.
pub(super) fn restore(program: Program, folder: &Path, data: &Path, yaml: &str) {
    let config = data.with_extension("yaml");
    fs::write(&config, yaml).expect("written");
    let mut command = program.command();
    command.arg("restore").arg("--from").arg(folder).arg("--config").arg(config);
    run(command.arg("--data").arg(data));
}

/// A single node of which only a backup is left when it is killed.
pub(super) struct BackedUp {
    room: Local,
    backups: TempDir,
    /// Those of the last start.
    settings: String,
}

impl BackedUp {
    pub(super) fn new(program: Program) -> Self {
        Self { room: Local::new(program), backups: temp_dir(), settings: String::new() }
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
        run(program.command().args(["backup", &admin.to_string(), "--to"]).arg(self.backups.path()));
        self.room.kill();
        self.room = Local::new(program);
    }

    fn save(&self, sample: &Path) {
        copy_folder(self.backups.path(), sample);
    }

    fn restore(&mut self, sample: &Path) {
        self.room.restore_backup(sample, &self.settings);
    }

    fn restore_backup(&mut self, folder: &Path, settings: &str) {
        self.room.restore_backup(folder, settings);
    }
}
