use serde_json::{Value, json};

use super::*;

/// Renders node0's ruleset for the given policies in a test cluster.
///
/// The namespace `chat` has two pods on node0 and one pod on node1. The namespace `people` has one pod on
/// node1.
fn ruleset_for(policies: &[Value]) -> String {
    ruleset_with_addresses(policies, |ipv4| json!([{"ip": ipv4}]))
}

/// Like [`ruleset_for`], but `addresses` maps each pod's IPv4 address to its `podIPs` list.
fn ruleset_with_addresses(policies: &[Value], addresses: impl Fn(&str) -> Value) -> String {
    let pod = |namespace: &str, name: &str, app: &str, node: &str, ip: &str| {
        json!({
            "metadata": {"namespace": namespace, "name": name, "labels": {"app": app}},
            "spec": {"nodeName": node, "containers": [
                {"name": "c", "ports": [{"name": "irc", "containerPort": 6667}, {"name": "dns", "containerPort": 53, "protocol": "UDP"}]},
            ]},
            "status": {"phase": "Running", "podIPs": addresses(ip)},
        })
    };
    let pods = [
        pod("chat", "a", "chat", "node0", "10.244.0.2"),
        pod("chat", "b", "store", "node0", "10.244.0.3"),
        pod("chat", "c", "chat", "node1", "10.244.1.2"),
        pod("people", "d", "client", "node1", "10.244.1.3"),
    ];
    let namespace = |name: &str| json!({"metadata": {"name": name, "labels": {"team": name}}});
    let view = ClusterView {
        policies: policies.iter().map(|policy| Arc::new(from(policy.clone()))).collect(),
        pods: pods.into_iter().map(from).map(Arc::new).collect(),
        namespaces: [namespace("chat"), namespace("people")].into_iter().map(from).map(Arc::new).collect(),
    };
    render_ruleset(&view, "node0")
}

fn from<T: serde::de::DeserializeOwned>(value: Value) -> T {
    serde_json::from_value(value).unwrap()
}

fn policy(spec: &Value) -> Value {
    json!({"metadata": {"namespace": "chat", "name": "p"}, "spec": spec})
}

/// Returns the rules of the named chain, or `None` if the chain does not exist.
///
/// Asserts that the last rule is a drop, and omits that rule from the result.
fn chain_rules<'a>(ruleset: &'a str, name: &str) -> Option<Vec<&'a str>> {
    let start = ruleset.find(&format!("chain {name} {{"))?;
    let body = ruleset[start..].lines().skip(1);
    let mut rules: Vec<_> = body.map(str::trim).take_while(|line| *line != "}").collect();
    assert_eq!(rules.pop(), Some("counter drop"), "{ruleset}");
    Some(rules)
}

#[test]
fn without_policies_nothing_is_dropped() {
    assert!(!ruleset_for(&[]).contains("drop"));
}

#[test]
fn an_empty_policy_denies_ingress_to_the_local_pods_it_selects_and_nothing_else() {
    let rules = ruleset_for(&[policy(&json!({"podSelector": {"matchLabels": {"app": "chat"}}}))]);
    assert_eq!(chain_rules(&rules, "to-10-244-0-2"), Some(vec![]));
    assert_eq!(chain_rules(&rules, "to-10-244-0-3"), None, "the policy does not select it");
    assert_eq!(chain_rules(&rules, "to-10-244-1-2"), None, "it is on another node");
    assert_eq!(chain_rules(&rules, "from-10-244-0-2"), None, "the policy does not name egress");
    assert!(rules.contains("ip daddr vmap { 10.244.0.2 : jump to-10-244-0-2 }"), "{rules}");
}

#[test]
fn egress_is_isolated_when_it_is_named_or_has_rules() {
    let named = ruleset_for(&[policy(&json!({"podSelector": {}, "policyTypes": ["Egress"]}))]);
    assert_eq!(chain_rules(&named, "from-10-244-0-2"), Some(vec![]));
    assert_eq!(chain_rules(&named, "to-10-244-0-2"), None);
    let implied = ruleset_for(&[policy(&json!({"podSelector": {}, "egress": [{}]}))]);
    assert_eq!(chain_rules(&implied, "from-10-244-0-2"), Some(vec!["return"]));
    assert_eq!(chain_rules(&implied, "to-10-244-0-2"), Some(vec![]));
}

#[test]
fn peers_are_pods_of_the_policys_namespace_unless_namespaces_are_selected() {
    let from = |peer: Value| {
        let rules = ruleset_for(&[policy(&json!({"podSelector": {}, "ingress": [{"from": [peer]}]}))]);
        chain_rules(&rules, "to-10-244-0-2").unwrap().join("\n")
    };
    assert_eq!(
        from(json!({"podSelector": {"matchLabels": {"app": "chat"}}})),
        "ip saddr { 10.244.0.2, 10.244.1.2 } return"
    );
    assert_eq!(
        from(json!({"namespaceSelector": {"matchLabels": {"team": "people"}}})),
        "ip saddr { 10.244.1.3 } return"
    );
    let both = json!({"namespaceSelector": {}, "podSelector": {"matchLabels": {"app": "client"}}});
    assert_eq!(from(both), "ip saddr { 10.244.1.3 } return");
    assert_eq!(from(json!({"podSelector": {"matchLabels": {"app": "nobody"}}})), "");
}

#[test]
fn ports_are_numbers_ranges_names_or_whole_protocols() {
    let allowed = |port: Value| {
        let rules = ruleset_for(&[policy(&json!({"podSelector": {}, "ingress": [{"ports": [port]}]}))]);
        chain_rules(&rules, "to-10-244-0-2").unwrap().join("\n")
    };
    assert_eq!(allowed(json!({"port": 80})), "tcp dport 80 return");
    assert_eq!(allowed(json!({"port": 53, "protocol": "UDP"})), "udp dport 53 return");
    assert_eq!(allowed(json!({"port": 8000, "endPort": 8010})), "tcp dport 8000-8010 return");
    assert_eq!(allowed(json!({"port": "irc"})), "tcp dport 6667 return");
    assert_eq!(allowed(json!({"port": "dns"})), "", "a port name only matches with its protocol");
    assert_eq!(allowed(json!({"protocol": "SCTP"})), "meta l4proto sctp return");
}

#[test]
fn a_named_egress_port_is_resolved_on_the_peer() {
    let egress =
        json!({"to": [{"podSelector": {"matchLabels": {"app": "store"}}}], "ports": [{"port": "irc"}]});
    let rules = ruleset_for(&[policy(&json!({"podSelector": {}, "egress": [egress]}))]);
    assert_eq!(
        chain_rules(&rules, "from-10-244-0-2"),
        Some(vec!["ip daddr { 10.244.0.3 } tcp dport 6667 return"])
    );
}

#[test]
fn blocks_have_exceptions() {
    let block = json!({"ipBlock": {"cidr": "10.0.0.0/8", "except": ["10.244.0.0/16", "10.1.2.3/32"]}});
    let rules = ruleset_for(&[policy(
        &json!({"podSelector": {}, "egress": [{"to": [block], "ports": [{"port": 443}]}]}),
    )]);
    let expected =
        "ip daddr 10.0.0.0/8 ip daddr != 10.244.0.0/16 ip daddr != 10.1.2.3/32 tcp dport 443 return";
    assert_eq!(chain_rules(&rules, "from-10-244-0-2"), Some(vec![expected]));
    let everything = json!({"ipBlock": {"cidr": "0.0.0.0/0"}});
    let rules = ruleset_for(&[policy(&json!({"podSelector": {}, "ingress": [{"from": [everything]}]}))]);
    assert_eq!(chain_rules(&rules, "to-10-244-0-2"), Some(vec!["meta nfproto ipv4 return"]));
}

#[test]
fn both_addresses_of_a_pod_are_protected() {
    let from = json!([
        {"podSelector": {"matchLabels": {"app": "store"}}},
        {"ipBlock": {"cidr": "::/0", "except": ["fd00::/8"]}},
    ]);
    let dual = |ipv4: &str| json!([{"ip": ipv4}, {"ip": format!("fd89::{}", &ipv4[ipv4.len() - 1..])}]);
    let rules = ruleset_with_addresses(
        &[policy(&json!({"podSelector": {"matchLabels": {"app": "chat"}}, "ingress": [{"from": from}]}))],
        dual,
    );
    let allowed = [
        "ip saddr { 10.244.0.3 } return",
        "ip6 saddr { fd89::3 } return",
        "meta nfproto ipv6 ip6 saddr != fd00::/8 return",
    ];
    assert_eq!(chain_rules(&rules, "to-10-244-0-2"), Some(allowed.to_vec()));
    for jump in ["ip daddr vmap { 10.244.0.2 : jump", "ip6 daddr vmap { fd89::2 : jump"] {
        assert!(rules.contains(&format!("{jump} to-10-244-0-2 }}")), "{rules}");
    }
}

#[test]
fn an_empty_list_of_peers_allows_all() {
    let rules = ruleset_for(&[policy(&json!({"podSelector": {}, "ingress": [{"from": []}]}))]);
    assert_eq!(chain_rules(&rules, "to-10-244-0-2"), Some(vec!["return"]));
}

#[test]
fn policies_of_other_namespaces_do_not_count() {
    let foreign = json!({"metadata": {"namespace": "people", "name": "p"}, "spec": {"podSelector": {}}});
    assert!(!ruleset_for(&[foreign]).contains("drop"));
}

#[test]
fn policies_add_up() {
    let allow = |port: u16| policy(&json!({"podSelector": {}, "ingress": [{"ports": [{"port": port}]}]}));
    let rules = ruleset_for(&[policy(&json!({"podSelector": {}})), allow(80), allow(81)]);
    assert_eq!(
        chain_rules(&rules, "to-10-244-0-2"),
        Some(vec!["tcp dport 80 return", "tcp dport 81 return"])
    );
}

#[test]
fn terminated_and_host_network_pods_have_no_addresses() {
    let pod = |extra: Value, phase: &str| -> Pod {
        let mut spec = json!({"nodeName": "node0", "containers": []});
        spec.as_object_mut().unwrap().extend(extra.as_object().unwrap().clone());
        from(
            json!({"metadata": {"namespace": "chat"}, "spec": spec, "status": {"phase": phase, "podIPs": [{"ip": "10.244.0.9"}]}}),
        )
    };
    assert_eq!(pod_addresses(&pod(json!({}), "Running")).len(), 1);
    assert!(pod_addresses(&pod(json!({}), "Succeeded")).is_empty());
    assert!(pod_addresses(&pod(json!({"hostNetwork": true}), "Running")).is_empty());
}

#[test]
fn the_ruleset_replaces_the_one_before_it_in_one_transaction() {
    let rules = ruleset_for(&[]);
    assert!(
        rules.starts_with("table inet devcluster-policies {}\ndelete table inet devcluster-policies\n"),
        "{rules}"
    );
}
