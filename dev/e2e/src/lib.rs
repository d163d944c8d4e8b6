//! End-to-end tests. Each scenario runs a chat room on a real Kubernetes cluster and may inject faults, while
//! IRC clients verify every message.

pub mod availability;
pub mod cluster;
pub mod numbers;
mod operator_pods;
pub mod registry;
pub mod replica_history;
pub mod room;
pub mod scenarios;
pub mod service_endpoints;
mod traefik;
