//! Status and control requests of a node with a replicated log.

use contract::status::{Failover, QuorumLoss, ShardLoss};
use harness::reserve;
use released::name_lists;

use super::status::{check_status, status_code};
use crate::{
    node::{self, StartingNode, eventually, node_command, temp_dir},
    room::try_status,
};

#[test]
fn a_node_accepts_the_control_requests_of_the_previous_release() {
    let (data, admin, peer) = (temp_dir(), reserve(), reserve());
    let mut command = node_command();
    command.args(["--name", "lounge-0", "--advertise", &peer.to_string(), "--host", "h", "--zone", "z"]);
    let yaml = format!("log: {{raft: {{shards: 1}}}}\nlisteners: {{peer: {{address: '{peer}'}}}}\n");
    let node = StartingNode::new(command, &data.path().join("node"), &yaml, admin);
    let member = eventually("the status has the node's member id", || node::admin_client(admin).member_id());
    let named = |text: &str, cluster: &str| text.replace("MEMBER", &member).replace("CLUSTER", cluster);
    let mut answers = String::new();
    let mut request = |method: &str, path: &str, body: &str, cluster: &str| {
        let code = status_code(admin, method, &named(path, cluster), &named(body, cluster));
        answers += &format!("{method} {path} {body} -> {code}\n");
    };
    // The node waits for its bootstrap.
    request("GET", "/livez", "", "");
    request("GET", "/readyz", "", "");
    request("POST", "/v1/found", "{}", "");
    request("POST", "/v1/found", r#"{"member":"beef"}"#, "");
    request("POST", "/v1/found", r#"{"member":"MEMBER"}"#, "");
    let node = node.wait_until_ready();
    let mut status = eventually("the node leads all shards", || {
        let status = try_status(admin)?;
        let leads = status
            .cluster
            .as_ref()?
            .groups
            .iter()
            .all(|group| group.leader == status.member && !group.caught_up.is_empty());
        leads.then_some(status)
    });
    let cluster = status.cluster.as_mut().expect("a replicated log");
    let id = cluster.id.clone();
    request("POST", "/v1/found", r#"{"member":"MEMBER"}"#, &id);
    request("GET", "/v1/found", "", &id);
    request("POST", "/v1/transfer-leader", "", &id);
    request("DELETE", "/v1/members/beef", "", &id);
    request("DELETE", "/v1/members/MEMBER", "", &id);
    request("POST", "/v1/rescue", r#"{"member":"MEMBER","givesUp":"CLUSTER"}"#, &id);
    request("POST", "/v1/rescue", "{}", &id);
    released::check("pages/raft.txt", &answers, name_lists::removed_lines);
    drop(node);

    // The status has these fields only after other members were lost.
    cluster.loss = Some(Box::new(QuorumLoss {
        history_elsewhere: Vec::new(),
        history_lost: Vec::new(),
        unreachable_members: vec!["beef".into()],
        preferred_member: "beef".into(),
        shards: vec![ShardLoss { shard: 0, last_ms: 1 }],
    }));
    cluster.groups[0].failover = Some(Failover { from: "beef".into(), at_ms: 1, leaderless_ms: 1 });
    check_status("raft", &serde_json::to_value(status).expect("plain data"));
}
