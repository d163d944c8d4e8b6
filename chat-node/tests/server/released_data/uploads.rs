//! The part of the sample scenario that covers uploaded files, and the storage that holds them.

use std::{fs, io::Write, net::TcpStream, path::Path};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use contract::files::FilesStatus;
use tempfile::TempDir;

use super::{
    files,
    members::{PASSWORD, connect_with_new_account},
    resumable_client::{RESUMABLE, ResumableClient},
};
use crate::node::{Node, raw_http_request, temp_dir, wait_until};

const PUBLIC_URL: &str = "https://chat.example.org";
/// Extension of the directory that holds a sample's uploaded files.
const STORAGE_EXTENSION: &str = "files";
/// Size of the objects into which the storage splits a file.
const PART_BYTES: usize = 1 << 20;
/// The least that a file counts against the size limits.
const MIN_COUNTED_BYTES: usize = 64 << 10;

/// A temporary directory in which the nodes of a room store uploaded files.
pub(super) struct FileStorage(TempDir);

impl FileStorage {
    pub(super) fn empty() -> Self {
        Self(temp_dir())
    }

    /// Returns a copy of the storage of `sample`. The copy is empty for a release without uploads.
    pub(super) fn of_sample(sample: &Path) -> Self {
        let storage = Self::empty();
        let saved = sample.with_extension(STORAGE_EXTENSION);
        if saved.exists() {
            copy_uploads(&saved, storage.0.path(), files::unpack);
        }
        storage
    }

    pub(super) fn save(&self, sample: &Path) {
        let saved = sample.with_extension(STORAGE_EXTENSION);
        if saved.exists() {
            fs::remove_dir_all(&saved).expect("an earlier attempt is removed");
        }
        copy_uploads(self.0.path(), &saved, files::pack);
    }

    /// Returns the `files` section of a node's configuration.
    pub(super) fn yaml(&self) -> String {
        let directory = self.0.path().display();
        format!("files: {{publicUrl: '{PUBLIC_URL}', directory: '{directory}', instance: sample}}\n")
    }
}

/// Calls `copy` for the directory of each uploaded file. Skips the temporary objects of the storage check.
fn copy_uploads(from: &Path, to: &Path, copy: fn(&Path, &Path)) {
    for entry in fs::read_dir(from).expect("a directory") {
        let name = entry.expect("an entry").file_name();
        if !name.to_string_lossy().starts_with("probe-") {
            copy(&from.join(&name), &to.join(&name));
        }
    }
}

struct Upload {
    name: &'static str,
    media_type: &'static str,
    content: String,
}

impl Upload {
    fn request_head(&self, account: &str) -> String {
        let Self { name, media_type, content } = self;
        let credentials = STANDARD.encode(format!("{account}:{PASSWORD}"));
        format!(
            "PUT /files/{name} HTTP/1.1\r\nHost: a\r\nConnection: close\r\nAuthorization: Basic {credentials}\r\n\
             Content-Type: {media_type}\r\nContent-Length: {}\r\n\r\n",
            content.len()
        )
    }

    /// Uploads the file, and returns its URL.
    fn send(&self, node: &Node, account: &str) -> String {
        let (status, _, url) = raw_http_request(node.web, &(self.request_head(account) + &self.content));
        assert_eq!(status, 201, "{url}");
        url.trim().to_owned()
    }
}

/// Returns the file that is uploaded on `day`.
fn upload_of(day: u32) -> Upload {
    if day == 1 {
        // This file has two parts. The first part ends with zeros, which a sample omits.
        let content = format!("first part{}second part", "\0".repeat(PART_BYTES));
        Upload { name: "core.bin", media_type: "application/octet-stream", content }
    } else {
        Upload { name: "notes.txt", media_type: "text/plain", content: "Grüße, 你好\n".to_owned() }
    }
}

/// Uploads a file and shares it in `#uploads`. Also interrupts a second upload, which the room then removes.
pub(super) fn write_day(node: &Node, day: u32) {
    wait_for_storage(node);
    let account = format!("uploader{day}");
    let mut uploader = connect_with_new_account(node.irc, &account);
    let upload = upload_of(day);
    let url = upload.send(node, &account);
    uploader.run(["JOIN #uploads", &format!("PRIVMSG #uploads :{url}")]);
    uploader.quit("");

    let mut interrupted = TcpStream::connect(node.web).expect("connected");
    interrupted.write_all(upload.request_head(&account).as_bytes()).expect("sent");
    wait_until("the upload has started", || files_status(node).count > u64::from(day));
    drop(interrupted);
    wait_until("the interrupted upload is removed", || files_status(node).count == u64::from(day));
}

/// Uploads a file to a room that has no other file, and waits until a cleanup has deleted it. Returns its URL.
pub(super) fn upload_and_wait_for_cleanup(node: &Node, account: &str) -> String {
    let upload = Upload { name: "draft.txt", media_type: "text/plain", content: "unshared".to_owned() };
    let url = upload.send(node, account);
    wait_until("a cleanup deletes the file", || node.log_output().contains("deleted unused files"));
    url
}

/// Checks that the links of the first `days` lead to their files, and that the room accounts for those files.
///
/// A room that was restored must treat the files as inherited. Any other room must still own them.
pub(super) fn check(node: &Node, days: u32, is_restored: bool) {
    wait_for_storage(node);
    let mut reader = ResumableClient::register(node.irc, "downloader", RESUMABLE);
    reader.run(["JOIN #uploads"]);
    let urls = reader.history("#uploads");
    assert_eq!(urls.len(), days as usize, "{urls:?}");
    let mut counted_bytes = 0;
    for (url, upload) in urls.iter().zip((1..).map(upload_of)) {
        let path = url.strip_prefix(PUBLIC_URL).expect("a link to a file");
        let request = format!(
            "GET {path} HTTP/1.1\r\nHost: a\r\nConnection: close\r\nAuthorization: Chatroom-Session {}\r\n\r\n",
            reader.session().token
        );
        let (status, head, body) = raw_http_request(node.web, &request);
        assert_eq!(status, 200, "{url}: {body}");
        assert!(body == upload.content, "{url} has the wrong content");
        assert!(head.contains(&format!("content-type: {}", upload.media_type)), "{head}");
        assert!(head.contains(upload.name), "{head}");
        counted_bytes += body.len().max(MIN_COUNTED_BYTES) as u64;
    }
    wait_until("the status counts the files", || {
        let status = files_status(node);
        status.count == u64::from(days) && status.bytes == counted_bytes
    });
    assert_eq!(
        files_status(node).inherited,
        if is_restored { u64::from(days) } else { 0 },
        "inherited files"
    );
}

pub(super) fn wait_for_storage(node: &Node) {
    wait_until("the node has checked the file storage", || files_status(node).is_checked);
}

fn files_status(node: &Node) -> FilesStatus {
    *node.status().files.expect("files are configured")
}
