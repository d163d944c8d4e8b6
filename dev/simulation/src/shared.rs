//! Rooms over a store: a model of the store, and each node's side of it.
//!
//! The model executes the same commands as the real store's scripts, one at a time. Between them,
//! commands and their replies can be delayed or lost, as by a network or a restart.

mod chunks;
mod client;
mod data;
mod hints;
mod mutated;
mod store;
mod store_log;

pub(crate) use self::{
    store::{Store, StoreWork},
    store_log::{SharedWork, StoreNodeLog},
};
