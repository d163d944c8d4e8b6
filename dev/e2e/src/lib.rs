//! End-to-end tests: scenarios that use a room on a real cluster and inject faults, while clients check every message.

pub mod cluster;
pub mod membership_history;
pub mod numbers;
pub mod registry;
pub mod room;
pub mod scenarios;
pub mod service;
