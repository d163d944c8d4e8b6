//! Measures backup and restore while a client sends messages.

use std::{
    fs,
    path::Path,
    process::{Command, Stdio},
    thread::sleep,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use harness::process::Process;

use super::{HISTORY_COPY_TIMEOUT, writer::Writer};
use crate::{process::peak_memory, room::Room, store::StoreKind};

const SAMPLE_INTERVAL: Duration = Duration::from_millis(10);

/// Measures backing up the room's first node and restoring that backup, and prints the results.
///
/// The backup is restored into a new store of the kind `store`, or into a new data directory if `store` is
/// `None`.
pub(super) fn measure_backup_and_restore(
    room: &Room,
    chat_node: &Path,
    store: Option<StoreKind>,
) -> Result<()> {
    let (directory, server) = (tempfile::tempdir()?, store.map(StoreKind::start_for_large_dataset));
    let [backup_dir, data, config, url] =
        ["backups", "data", "node.yaml", "url"].map(|name| directory.path().join(name));
    let mut text = fs::read_to_string(harness::node::config_file(&room.data_dir(0)))?;
    if let Some(server) = &server {
        fs::write(&url, server.url())?;
        text = text.replace(&*room.store_url_file(0).to_string_lossy(), &url.to_string_lossy());
    }
    fs::write(&config, text)?;
    let [mut backup, mut restore] = [(); 2].map(|()| Command::new(chat_node));
    backup.args(["backup", &room.admin_address(0).to_string(), "--to"]).arg(&backup_dir);
    restore.args(["restore", "--from"]).arg(&backup_dir);
    restore.args(["--name=new", "--advertise=new:1"].into_iter().filter(|_| store.is_none()));
    restore.arg("--config").arg(config).arg("--data").arg(data);

    let mut writer = Writer::connect(room.irc_address(0), 0, 0, false)?;
    writer.wait_until_ready()?;
    println!(
        "| command | seconds | command's peak, MiB | node's peak, MiB | slowest message, ms | file, MiB |\n|---|---|---|---|---|---|"
    );
    for (name, command) in [("backup", &mut backup), ("restore", &mut restore)] {
        let cells = measure_command(command, room.process(0)?.id(), &mut writer)?;
        let file = fs::read_dir(&backup_dir)?.next().context("no backup was stored")??;
        println!("| {name} | {cells} | {} |", file.metadata()?.len() >> 20);
    }
    Ok(())
}

/// Runs `command` while `writer` sends messages, and returns the measurements as Markdown table cells.
///
/// The cells are the command's duration, the peak memory usage of the command and of the process `node_pid`,
/// and the highest message latency.
fn measure_command(command: &mut Command, node_pid: u32, writer: &mut Writer) -> Result<String> {
    let began = Instant::now();
    let mut process = Process::start_with_log(command, Stdio::inherit())?;
    let (mut command_peak, mut slowest) = (0, Duration::ZERO);
    let status = loop {
        if let Some(status) = process.exit_status() {
            break status;
        }
        ensure!(
            began.elapsed() < HISTORY_COPY_TIMEOUT,
            "{command:?} did not finish within {HISTORY_COPY_TIMEOUT:?}"
        );
        // The process may have just exited.
        command_peak = peak_memory(process.id()).unwrap_or(command_peak);
        let sent = Instant::now();
        writer.send(1)?;
        writer.wait_for_echoes(1)?;
        slowest = slowest.max(sent.elapsed());
        sleep(SAMPLE_INTERVAL);
    };
    ensure!(status.success(), "{command:?} failed with {status}");
    let seconds = began.elapsed().as_secs_f64();
    Ok(format!(
        "{seconds:.1} | {} | {} | {}",
        command_peak >> 20,
        peak_memory(node_pid)? >> 20,
        slowest.as_millis()
    ))
}
