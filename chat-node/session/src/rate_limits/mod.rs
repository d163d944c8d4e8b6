//! The limits on how fast clients may connect, send commands and store data.

pub(crate) mod accept_queue;
pub(crate) mod addresses;
pub(crate) mod commands;
pub(crate) mod pending_joins;
pub(crate) mod storage_quota;
pub(crate) mod token_bucket;
