//! Tests the connections between nodes over loopback sockets.

mod bounds;
mod calls;
mod loss;
mod memory_net;
mod nodes;
mod refusals;
mod tls;
