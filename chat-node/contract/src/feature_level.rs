//! The feature levels (versions of a room's log format) that the operator needs to know about. The chat
//! node's source documents what each level adds.

/// The highest feature level that nodes of this version can read.
pub const MAX_SUPPORTED: u16 = 5;

/// First feature level at which a room's nodes agree on the number of failures to tolerate.
///
/// Below this level, each Raft leader uses the value from its own configuration file, so the value must not
/// change.
pub const AGREED_TOLERANCE: u16 = 3;

/// First feature level that supports accounts, and the operators, modes, keys and flood limits of declared
/// channels.
pub const ACCOUNTS: u16 = 3;

/// First feature level that stores the identity provider's claims about users in the log.
///
/// Rules based on those claims then apply to every sign-in method, and can grant operator status.
pub const SIGN_IN_RULES: u16 = 5;

/// First feature level at which data that is removed from the settings is kept for a grace period before it
/// is deleted.
pub const GRACE_PERIOD: u16 = 5;
