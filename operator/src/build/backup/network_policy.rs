//! NetworkPolicy of the backup and restore pods. It denies all ingress, and allows egress to DNS and to any
//! TCP port, since the bucket and the store can be anywhere.

use k8s_openapi::api::networking::v1::{NetworkPolicy, NetworkPolicySpec};

use super::{backup_metadata, selector};
use crate::{
    build::network_policy::{to_any_tcp_port, to_name_servers},
    names,
    validate::Room,
};

pub(super) fn build(room: &Room) -> NetworkPolicy {
    NetworkPolicy {
        metadata: backup_metadata(room, names::backup(&room.name)),
        spec: Some(NetworkPolicySpec {
            pod_selector: Some(selector(room)),
            policy_types: Some(vec!["Ingress".into(), "Egress".into()]),
            ingress: None,
            egress: Some(vec![to_name_servers(), to_any_tcp_port()]),
        }),
    }
}
