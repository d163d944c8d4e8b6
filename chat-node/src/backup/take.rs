//! `chat-node backup`: fetches the state of a running room, verifies and stores it, and deletes expired backups.

use std::{
    io::{self, Read, Write},
    num::NonZeroUsize,
    path::PathBuf,
    time::{Duration, Instant},
};

use chat_backup::{
    archive,
    folder::{self, Folder, FolderError},
    name::{Label, Name},
    retention::Retention,
};
use clap::Args;
use contract::{backup::Report, duration::Span};
use flate2::{Compression, write::GzEncoder};
use jiff::Timestamp;

use super::{BackupError, fetch::Nodes, write_report};

const RETRY_EVERY: Duration = Duration::from_secs(1);

#[derive(Args)]
pub(crate) struct Arguments {
    /// Admin port of a node, or with --certificates its control port. Each address of the host is tried.
    #[arg(value_name = "HOST:PORT")]
    node: String,
    /// A path, or s3://BUCKET/FOLDER with the variables AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_REGION,
    /// AWS_ENDPOINT_URL and AWS_CA_BUNDLE.
    #[arg(long, value_name = "FOLDER")]
    to: String,
    /// Number of backups to keep; older ones are deleted [default: delete none].
    #[arg(long, value_name = "N")]
    keep: Option<NonZeroUsize>,
    /// Delete backups that are older, such as 30d. With --keep, a backup stays if either flag keeps it.
    #[arg(long, value_name = "DURATION")]
    keep_for: Option<Span>,
    /// Part of the backup's name. Only backups with the same label are deleted.
    #[arg(long)]
    label: Option<Label>,
    /// Folder with this client's tls.crt and tls.key, and the ca.crt of the nodes.
    #[arg(long, value_name = "DIR")]
    certificates: Option<PathBuf>,
    /// Name in the nodes' certificate, if it is not HOST.
    #[arg(long, requires = "certificates")]
    name: Option<String>,
    /// How long to retry while no node is ready.
    #[arg(long, value_name = "DURATION", default_value = "0s")]
    wait: Span,
    /// File for the result, as JSON.
    #[arg(long, value_name = "FILE")]
    report: Option<PathBuf>,
}

/// Returns what to tell the user.
pub(crate) fn run(arguments: Arguments) -> Result<String, BackupError> {
    let Arguments { node, to, keep, keep_for, label, certificates, name, wait, report } = arguments;
    let nodes = Nodes::new(&node, certificates.as_deref(), name.as_deref())?;
    let folder = folder::open(&to)?;
    let retention = (keep.is_some() || keep_for.is_some()).then(|| Retention {
        keep: keep.unwrap_or(NonZeroUsize::MIN),
        keep_for: keep_for.map(Span::as_duration),
    });
    let delete_expired =
        |newest: &Name| retention.map_or(Ok(()), |retention| delete_expired(&*folder, retention, newest));

    // Before as well, so that keeping fewer backups helps on a full volume. An error comes again below.
    let _ = delete_expired(&Name::new(Timestamp::now(), label.clone()));
    let answer = request(&nodes, wait.as_duration())?;
    let name = Name::new(Timestamp::now(), label);
    let bytes = store(answer, &*folder, &name)?;
    let not_deleted = delete_expired(&name).err().map(|error| error.to_string());

    let mut text = format!("stored {} ({bytes} bytes)", folder.location(&name.to_string()));
    text.extend(not_deleted.iter().map(|reason| format!("\nexpired backups are still there: {reason}")));
    let stored =
        Report::Stored { name: name.to_string(), taken_at: name.taken_at.to_string(), bytes, not_deleted };
    write_report(report.as_deref(), &stored)?;
    Ok(text)
}

fn request(nodes: &Nodes, wait: Duration) -> Result<impl Read, BackupError> {
    let deadline = Instant::now() + wait;
    loop {
        match nodes.request() {
            Ok(answer) => return Ok(answer),
            Err(refusal) if refusal.may_pass && Instant::now() < deadline => std::thread::sleep(RETRY_EVERY),
            Err(refusal) => return Err(BackupError(refusal.reason)),
        }
    }
}

/// Stores the backup only if all of it can be decoded. Returns its size.
fn store(answer: impl Read, folder: &dyn Folder, name: &Name) -> Result<u64, BackupError> {
    let file = folder.create(&name.to_string())?;
    let compressed = GzEncoder::new(Counted { out: file, bytes: 0 }, Compression::default());
    let mut copy = Copied { input: answer, out: compressed, write_error: None };
    let read = archive::read(&mut copy, drop);
    if let Some(error) = copy.write_error {
        return Err(BackupError(error.to_string()));
    }
    read.map_err(|error| BackupError(format!("the node's answer {error}. Nothing was stored")))?;
    let Counted { out: file, bytes } = copy.out.finish().map_err(|error| BackupError(error.to_string()))?;
    file.finish()?;
    Ok(bytes)
}

fn delete_expired(folder: &dyn Folder, retention: Retention, newest: &Name) -> Result<(), FolderError> {
    retention.expired(folder.backups()?, newest).iter().try_for_each(|name| folder.delete(&name.to_string()))
}

/// Writes everything that is read.
struct Copied<R, W> {
    input: R,
    out: W,
    /// The reader would take it for a fault of its input.
    write_error: Option<io::Error>,
}

impl<R: Read, W: Write> Read for Copied<R, W> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.input.read(buffer)?;
        if let Err(error) = self.out.write_all(&buffer[..length]) {
            self.write_error = Some(error);
            return Err(io::ErrorKind::Other.into());
        }
        Ok(length)
    }
}

struct Counted<W> {
    out: W,
    bytes: u64,
}

impl<W: Write> Write for Counted<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let length = self.out.write(bytes)?;
        self.bytes += length as u64;
        Ok(length)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}
