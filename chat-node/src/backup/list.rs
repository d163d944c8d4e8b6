//! The `chat-node backups` command, which lists the backups in a directory or in S3, and the times to which
//! the log archive can restore the room.

use chat_backup::{
    discovery::find_backup_directories,
    histories::Histories,
    inventory::Inventory,
    restore::{self, Request},
    storage,
};
use clap::{Args, ValueEnum};
use contract::{
    backup::{BackupList, ListedBackup, SEARCH_ROOT_VARIABLE, format_size},
    log_archive::format_ranges,
};

use super::{BackupError, restore::describe_left_behind};

#[derive(Args)]
pub(crate) struct Arguments {
    /// Location of the backups: a local path, or an s3://BUCKET/… URL as for `chat-node backup`. It can be a
    /// directory of backups or a single backup.
    #[arg(long, value_name = "LOCATION")]
    from: String,
    /// Output format. Backups are listed oldest first.
    #[arg(long, short, value_enum, ignore_case = true, default_value_t = OutputFormat::Text)]
    output: OutputFormat,
    /// Location to search for other backup directories if --from has no backups. Used by the kubectl plugin.
    #[arg(long, hide = true, env = SEARCH_ROOT_VARIABLE)]
    search_root: Option<String>,
}

#[derive(Clone, Copy, ValueEnum)]
enum OutputFormat {
    /// A human-readable table.
    Text,
    /// One line of JSON.
    Json,
}

/// Lists the backups and returns the output to print.
pub(crate) fn run(arguments: &Arguments) -> Result<String, BackupError> {
    let (directory, file) = storage::resolve_location(&arguments.from)?;
    let mut inventory = Inventory::load(&*directory)?;
    let mut backups = inventory.listed_backups();
    if let Some(file) = file {
        backups.retain(|backup| backup.name == file);
        if backups.is_empty() {
            return Err(BackupError(format!("there is no backup {file} in {}", directory.location(""))));
        }
    }
    inventory.find_missing_files(&*directory)?;
    let restorable = inventory.restorable_ranges(file);
    let histories = if file.is_none() { Histories::new(&inventory).list() } else { Vec::new() };
    let restore_plan = (histories.len() == 1).then(|| describe_default_restore(&inventory)).flatten();
    let mut list = BackupList { backups, restorable, other_directories: Vec::new(), histories, restore_plan };
    Ok(match arguments.output {
        OutputFormat::Json => {
            if let Some(root) = arguments.search_root.as_ref().filter(|_| list.backups.is_empty()) {
                let room = arguments.from.rsplit('/').next().unwrap_or_default();
                list.other_directories = find_backup_directories(root, room);
            }
            serde_json::to_string(&list).expect("a list is plain data")
        }
        OutputFormat::Text if list.backups.is_empty() => format!("there is no backup in {}", arguments.from),
        OutputFormat::Text => {
            format_table(&list.backups) + &format_ranges(&list.restorable) + &list.format_restore_section()
        }
    })
}

/// Describes what a restore of the directory would do. Returns `None` if there is nothing to restore.
fn describe_default_restore(inventory: &Inventory) -> Option<String> {
    let plan = match restore::plan(inventory, None, &Request::default()) {
        Ok(plan) => plan?,
        Err(refusal) => return Some(format!("A restore would stop: {refusal}")),
    };
    let mut text = format!("A restore would {plan}");
    text.extend(plan.gap_and_warnings().map(|warning| format!("\nwarning: {warning}")));
    Some(text + &describe_left_behind(&plan.left_behind(plan.expected.as_ref())))
}

fn format_table(backups: &[ListedBackup]) -> String {
    let width = backups.iter().map(|backup| backup.name.len()).max().unwrap_or_default();
    let row = |name: &str, taken_at: &str, size: &str, encrypted: &str| {
        format!("{name:width$}   {taken_at:20}   {size:>10}   {encrypted}")
    };
    let mut rows = vec![row("NAME", "TAKEN AT", "SIZE", "ENCRYPTED")];
    rows.extend(backups.iter().map(|ListedBackup { name, taken_at, bytes, is_encrypted }| {
        row(name, taken_at, &format_size(*bytes), if *is_encrypted { "yes" } else { "no" })
    }));
    rows.join("\n")
}
