//! The developer's host, as `xtask`, `devcluster` and `e2e` use it: root privileges through sudo, Debian
//! packages, and waits that allow for a slow host.

pub mod packages;
mod patience;
pub mod root;

pub use patience::Patience;
