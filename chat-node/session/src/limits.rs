//! Fixed limits that ISUPPORT announces. The others are settings of the room.

/// MODES: maximum number of changes with a parameter in one line.
pub(crate) const MAX_MODES: usize = 4;

/// CHATHISTORY: maximum number of messages in one reply.
pub(crate) const MAX_HISTORY: usize = 500;

/// TARGMAX of the message commands.
pub(crate) const MAX_TARGETS: usize = 4;

/// Maximum number of nicks on the list of a connection.
pub(crate) const MAX_MONITORED: usize = 100;

/// USERLEN: maximum length of a username in bytes.
pub(crate) const USERNAME_LENGTH: usize = 18;

/// NAMELEN: maximum length of a real name in bytes.
pub(crate) const REAL_NAME_LENGTH: usize = 150;
