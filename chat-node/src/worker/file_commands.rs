//! Passes changes of the file list to the session layer, and returns the results to the tasks that requested them.

use chat_session::{FileCommandResult, Worker};
use chat_state::command::FileCommand;
use tokio::sync::oneshot;

use crate::files::claims::ClaimQueue;

/// A change to the file list that a worker should propose.
#[derive(Debug)]
pub(crate) struct FileRequest {
    pub(crate) command: FileCommand,
    pub(crate) reply: oneshot::Sender<FileCommandResult>,
}

/// The requests that are waiting for their result. The limit on concurrent uploads keeps the list short.
#[derive(Default)]
pub(super) struct PendingFileRequests(Vec<FileRequest>);

impl PendingFileRequests {
    pub(super) fn propose(&mut self, core: &mut Worker, request: FileRequest) {
        core.propose_file_command(request.command.clone());
        self.0.retain(|pending| !pending.reply.is_closed());
        self.0.push(request);
    }

    /// Completes the requests that have a result, and passes the claims of this node's clients to `claim_queue`.
    pub(super) fn send_results(&mut self, core: &mut Worker, claim_queue: Option<&ClaimQueue>) {
        for (command, result) in core.take_file_results() {
            if let (FileCommand::Claim { files }, Ok(()), Some(queue)) = (&command, &result, claim_queue) {
                queue.push(files);
            }
            for request in self.0.extract_if(.., |pending| pending.command == command) {
                // The request may have timed out.
                let _ = request.reply.send(result.clone());
            }
        }
    }
}
