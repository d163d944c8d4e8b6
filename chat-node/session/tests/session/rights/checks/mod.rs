//! Queries the room after a step, and compares the responses with the model.

mod history;
mod http;
mod settings;
mod visibility;
