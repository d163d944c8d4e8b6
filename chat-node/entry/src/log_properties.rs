//! The properties of a command that a log needs for its limits and for a full disk.

use std::io;

use crate::{
    command::{ChannelCommand, Command, CommonCommand, DirectoryCommand},
    deletions::{Deletion, Subject},
    entry::Request,
};

/// Bytes that a request takes in addition to its text.
const FRAME_BYTES: usize = 128;

impl Command {
    /// Whether the command may lead to less history. A full disk or store must accept it, or it stays full.
    pub fn makes_space(&self) -> bool {
        matches!(
            self,
            Self::Common(
                CommonCommand::Settings(_) | CommonCommand::SetGracePeriod(_) | CommonCommand::Delete(_)
            ) | Self::Channel(ChannelCommand::ShedHistory { .. })
        )
    }

    /// Whether the command deletes messages from history.
    pub fn removes_history(&self) -> bool {
        matches!(
            self,
            Self::Channel(ChannelCommand::ShedHistory { .. })
                | Self::Common(CommonCommand::Delete(Deletion { subject: Subject::History, .. }))
        )
    }

    /// Whether the command must be committed even on a full disk. That is true of commands that end something or free
    /// space, and of those without which a node cannot start. Their number is bounded by the things that can be ended.
    pub fn is_essential(&self) -> bool {
        match self {
            _ if self.makes_space() => true,
            Self::Common(command) => matches!(command, CommonCommand::DropNode(_)),
            Self::Directory(command) => matches!(
                command,
                DirectoryCommand::RegisterNode { .. }
                    | DirectoryCommand::Detach { .. }
                    | DirectoryCommand::SendAway { .. }
                    | DirectoryCommand::ConfirmToken { .. }
                    | DirectoryCommand::Close { .. }
                    | DirectoryCommand::Expire { .. }
                    | DirectoryCommand::ReleaseNick { .. }
            ),
            Self::Channel(command) => matches!(
                command,
                ChannelCommand::Forget { .. }
                    | ChannelCommand::ForgetSignedIn { .. }
                    | ChannelCommand::ForgetAs { .. }
            ),
        }
    }

    /// Whether the command registers a node. It is the only one that a node may propose before it has an incarnation.
    pub fn registers_node(&self) -> bool {
        matches!(self, Self::Directory(DirectoryCommand::RegisterNode { .. }))
    }
}

impl Request {
    /// Returns the size in bytes with which the request counts against the limits of queues and entries. It is a cheap
    /// estimate for messages, which are frequent, and exact for other commands, which are rare but may be large.
    pub fn weight(&self) -> usize {
        let body = match &self.command {
            Command::Channel(
                ChannelCommand::Message { message, .. } | ChannelCommand::Copy { message, .. },
            ) => message.text.len() + message.tags.len() + message.prefix.len() + message.to_nick.len(),
            command => {
                postcard::to_io(command, ByteCounter(0)).map_or(usize::MAX / 2, |ByteCounter(bytes)| bytes)
            }
        };
        FRAME_BYTES + body
    }
}

/// A writer that only counts its bytes.
struct ByteCounter(usize);

impl io::Write for ByteCounter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0 += bytes.len();
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
