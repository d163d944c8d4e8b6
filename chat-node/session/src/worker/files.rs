//! The session layer's part of file uploads: advertising them to clients, and proposing changes to the file list.

use std::mem;

use chat_protocol::isupport::Isupport;
use chat_state::{
    command::{Command, DirectoryCommand, FileCommand},
    ids::ShardId,
    outcome::{Outcome, Refusal},
};

use crate::{request::Request, types::FileHost, worker::Worker};

const URL_TOKEN: &str = "soju.im/FILEHOST";
const MAX_SIZE_TOKEN: &str = "chatroom.dev/MAXFILESIZE";

/// The reason why a [`FileCommand`] has not taken effect.
#[derive(Clone, Debug, PartialEq)]
pub enum FileCommandError {
    Refused(Refusal),
    /// The commit could not be confirmed, for the given reason. The command may still be committed later.
    Unavailable(String),
}

pub type FileCommandResult = Result<(), FileCommandError>;

impl FileHost {
    pub(crate) fn add_tokens(&self, tokens: Isupport) -> Isupport {
        tokens.token(URL_TOKEN, &self.upload_url).token(MAX_SIZE_TOKEN, self.max_file_bytes)
    }
}

impl Worker {
    /// Returns the room's file host, or `None` if uploads are off or the feature level is too low.
    pub(crate) fn file_host(&self) -> Option<&FileHost> {
        self.config.file_host.as_ref().filter(|_| self.directory().level() >= FileCommand::SINCE)
    }

    /// Tells all clients that uploads were turned on, turned off or reconfigured.
    pub(crate) fn broadcast_file_host_tokens(&mut self) {
        let registered =
            self.connections.iter_strided(0, 1).filter(|(_, connection)| connection.identity().is_some());
        for id in registered.map(|(id, _)| id).collect::<Vec<_>>() {
            self.for_connection(id).send_file_host_tokens();
        }
    }

    /// Proposes a change to the file list. [`Self::take_file_results`] returns the result.
    pub fn propose_file_command(&mut self, command: FileCommand) {
        match self.check_file_command(&command) {
            Ok(()) => {
                self.request(ShardId::DIRECTORY, None, Command::Directory(DirectoryCommand::File(command)))
            }
            Err(error) => self.file_results.push((command, Err(error))),
        }
    }

    /// Rejects a command that is bound to fail, so that it does not enter the log.
    fn check_file_command(&self, command: &FileCommand) -> FileCommandResult {
        let unavailable = |reason: &str| Err(FileCommandError::Unavailable(reason.to_owned()));
        if self.feature_level() < FileCommand::SINCE {
            return unavailable("files require feature level 6: upgrade all nodes, and unset featureLevel");
        }
        if let FileCommand::Reserve(reservation) = command {
            self.directory().files().check_quotas(reservation).map_err(FileCommandError::Refused)?;
            self.out_of_memory_reason().map_or(Ok(()), unavailable)?;
        }
        self.read_only.as_deref().map_or(Ok(()), unavailable)
    }

    /// Records the result of a file command that this node proposed and the state machine has processed.
    pub(crate) fn on_file_outcome(&mut self, command: &FileCommand, outcome: &Outcome) {
        let result = match outcome {
            Outcome::Applied(_) => Ok(()),
            Outcome::Refused(refusal) => Err(FileCommandError::Refused(refusal.clone())),
            Outcome::Repeated => return,
        };
        self.file_results.push((command.clone(), result));
    }

    /// Records that the log rejected a file command. If `reject_reason` is `None`, the outcome is unknown and the
    /// log retries the command, so there is no result yet.
    pub(crate) fn fail_file_command(&mut self, command: &FileCommand, reject_reason: Option<&str>) {
        if let Some(reason) = reject_reason {
            self.file_results.push((command.clone(), Err(FileCommandError::Unavailable(reason.to_owned()))));
        }
    }

    /// Returns the results of this node's file commands since the last call. While the log is unavailable, a
    /// command may get no result.
    pub fn take_file_results(&mut self) -> Vec<(FileCommand, FileCommandResult)> {
        mem::take(&mut self.file_results)
    }
}

impl<Who> Request<'_, Who> {
    /// Sends an `RPL_ISUPPORT` that sets the tokens for uploads, or removes them if uploads are off.
    pub(crate) fn send_file_host_tokens(&mut self) {
        let tokens = match self.worker.file_host() {
            Some(host) => host.add_tokens(Isupport::new()),
            None => Isupport::new().flag(&format!("-{URL_TOKEN}")).flag(&format!("-{MAX_SIZE_TOKEN}")),
        };
        let client = self.client_name();
        self.reply(|server, out| tokens.write(out, server, &client));
    }
}
