//! Tests the connections between nodes over loopback sockets.

mod bounds;
mod calls;
mod loss;
mod nodes;
mod refusals;
mod tls;
mod wire;
