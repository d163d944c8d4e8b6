//! IRC clients that record and check every message: a [`group::ClientGroup`] talks in a channel while nodes come, go
//! and fail; each client writes a [`record::Record`] of what it sent and saw; [`checkers`] compare the records with the
//! channel's [`history`].

pub mod checkers;
pub mod client;
pub mod endpoints;
pub mod feature_level;
pub mod flood;
pub mod group;
pub mod history;
pub mod irc;
pub mod member;
pub mod random;
pub mod record;
pub mod server_time;
