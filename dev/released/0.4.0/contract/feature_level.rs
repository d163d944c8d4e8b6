//! Feature levels of a room's log, as far as the operator has to know them. The chat node's source
//! says what each level adds.

/// The highest feature level that nodes of this version can read.
pub const SUPPORTED: u16 = 5;

/// From this level on, the nodes of a room agree on the number of failures to tolerate. Before,
/// each leader follows its own configuration file, so that the number must not change.
pub const AGREED_TOLERANCE: u16 = 3;

/// From this level on, a room has accounts, and the settings of declared channels take effect: their
/// operators, modes, keys and limits on messages.
pub const ACCOUNTS: u16 = 3;

/// From this level on, the log records what the identity provider says about people, so that rules about them hold
/// on every way in, and can name operators.
pub const SIGN_IN_RULES: u16 = 5;

/// From this level on, what disappears from the settings is deleted only after a grace period.
pub const GRACE_PERIOD: u16 = 5;
