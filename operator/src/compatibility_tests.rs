//! Compatibility tests: compare the interfaces of earlier releases with today's operator. The
//! samples are in `dev/released`.

mod commands;
mod names;
mod rooms;
mod schemas;
