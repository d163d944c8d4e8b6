mod argo_cd;

use std::{collections::BTreeSet, path::Path, time::Duration};

use contract::metrics as node_metrics;
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::{
    JSONSchemaProps, JSONSchemaPropsOrArray,
};
use serde_json::json;

use crate::{
    generate::GenerateOptions,
    reconcile::metrics::Metrics,
    testing::{example_manifests, room},
};

#[test]
fn committed_files_match_the_generated_ones() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    super::generate(&GenerateOptions { out: root, check: true }).unwrap();
}

#[test]
fn drifted_file_is_reported() {
    let directory = tempfile::tempdir().unwrap();
    let generate = |check| super::generate(&GenerateOptions { out: directory.path().to_owned(), check });
    generate(false).unwrap();
    std::fs::write(directory.path().join("manifests/install.yaml"), "changed").unwrap();
    let error = generate(true).unwrap_err().to_string();
    assert!(error.contains("manifests/install.yaml") && !error.contains("crds"), "{error}");
}

#[test]
fn gitops_tools_never_prune_a_crd_or_a_namespace() {
    let mut protected_count = 0;
    for (path, text) in super::generated_files().unwrap() {
        for document in text.split("\n---\n") {
            let kinds = ["kind: CustomResourceDefinition", "kind: Namespace"];
            if !document.lines().any(|line| kinds.contains(&line)) {
                continue;
            }
            let object: serde_json::Value = serde_yaml::from_str(document).unwrap();
            let annotations = &object["metadata"]["annotations"];
            let file = path.display();
            assert_eq!(annotations["argocd.argoproj.io/sync-options"], "Prune=false,Delete=false", "{file}");
            assert_eq!(annotations["kustomize.toolkit.fluxcd.io/prune"], "disabled", "{file}");
            protected_count += 1;
        }
    }
    assert!(protected_count > 0);
}

#[test]
fn deleting_an_install_manifest_deletes_no_crd_or_namespace() {
    let files = super::generated_files().unwrap();
    for name in ["install", "install-namespaced", "install-single-namespace"] {
        let text = &files[Path::new(&format!("manifests/{name}.yaml"))];
        let kinds: Vec<_> = text.lines().filter_map(|line| line.strip_prefix("kind: ")).collect();
        assert!(kinds.contains(&"Deployment"), "{name}: {kinds:?}");
        for kind in ["CustomResourceDefinition", "Namespace"] {
            assert!(!kinds.contains(&kind), "{name} contains a {kind}");
        }
    }
}

#[test]
fn every_field_is_documented_for_kubectl_explain() {
    let mut missing = Vec::new();
    for crd in [api::chat_room_crd(), api::chat_experiment_crd()] {
        let schema = crd.spec.versions[0].schema.as_ref().unwrap().open_api_v3_schema.as_ref().unwrap();
        for part in ["spec", "status"] {
            collect_undocumented(part, &schema.properties.as_ref().unwrap()[part], &mut missing);
        }
    }
    assert!(missing.is_empty(), "{missing:?}");
}

fn collect_undocumented(path: &str, schema: &JSONSchemaProps, missing: &mut Vec<String>) {
    if schema.description.is_none() {
        missing.push(path.to_owned());
    }
    for (name, property) in schema.properties.iter().flatten() {
        collect_undocumented(&format!("{path}.{name}"), property, missing);
    }
    if let Some(JSONSchemaPropsOrArray::Schema(items)) = &schema.items {
        for (name, property) in items.properties.iter().flatten() {
            collect_undocumented(&format!("{path}[].{name}"), property, missing);
        }
    }
}

#[test]
fn replicas_have_no_default() {
    let crd = api::chat_room_crd();
    let schema = crd.spec.versions[0].schema.as_ref().unwrap().open_api_v3_schema.as_ref().unwrap();
    let spec = &schema.properties.as_ref().unwrap()["spec"];
    assert!(spec.properties.as_ref().unwrap()["replicas"].default.is_none());
}

#[test]
fn items_of_lists_have_no_defaults() {
    let crd = api::chat_room_crd();
    let schema = crd.spec.versions[0].schema.as_ref().unwrap().open_api_v3_schema.as_ref().unwrap();
    let schema = serde_json::to_value(schema).unwrap();
    let channel = &schema["properties"]["spec"]["properties"]["chat"]["properties"]["channels"]["items"];
    assert!(channel["properties"]["topic"].is_object(), "{channel}");
    assert!(!items_have_defaults(&schema), "{schema:#}");
}

fn items_have_defaults(schema: &serde_json::Value) -> bool {
    let fields = |schema: &serde_json::Value| schema["properties"].as_object().cloned().unwrap_or_default();
    let items = &schema["items"];
    let is_key = |name: &str| schema["x-kubernetes-list-map-keys"][0] == name;
    fields(items).iter().any(|(name, field)| !field["default"].is_null() && !is_key(name))
        || fields(schema).values().any(items_have_defaults)
        || items.is_object() && items_have_defaults(items)
}

#[test]
fn examples_are_rooms_that_pass_validation() {
    for (name, manifest) in example_manifests() {
        let mut room: api::ChatRoom = serde_yaml::from_str(&manifest).unwrap();
        room.metadata.namespace = Some("default".into());
        room.metadata.uid = Some("uid".into());
        let valid =
            crate::reconcile::validate::validate(&room, &Default::default(), &crate::testing::defaults());
        assert!(valid.is_ok(), "{name}: {valid:?}");
    }
}

#[test]
fn team_example_and_team_values_describe_the_same_room() {
    let parse = |text: &str| serde_yaml::from_str::<serde_json::Value>(text).unwrap();
    let values = parse(include_str!("../../../../charts/chatroom/values-team.yaml"));
    assert_eq!(parse(&example_manifests()["team.yaml"])["spec"], values);
}

#[test]
fn chart_has_the_defaults_of_the_crd() {
    let parse = |text: &str| serde_yaml::from_str::<serde_json::Value>(text).unwrap();
    let mode_defaults = parse(include_str!("../../../../charts/chatroom/files/mode-defaults.yaml"));
    let mut values = parse(include_str!("../../../../charts/chatroom/values.yaml"));
    // The chart's greeting and first channel are content, not settings.
    merge_values(&mut values, &json!({"chat": {"motd": null, "channels": null}}));
    let managed = |store: &serde_json::Value| json!({"stateless": {"store": {"managed": store}}});
    for (of_chart, minimal) in [
        (json!({"stateful": mode_defaults["stateful"]}), json!({"stateful": {}})),
        (managed(&mode_defaults["managedStore"]), managed(&json!({}))),
    ] {
        values["mode"] = of_chart;
        assert_eq!(room(values.clone()).spec, room(json!({"mode": minimal})).spec);
    }
}

#[test]
fn cloud_values_are_rooms_that_pass_validation() {
    let chart = Path::new(env!("CARGO_MANIFEST_DIR")).join("../charts/chatroom");
    let read = |name: &str| -> serde_json::Value {
        let text = std::fs::read_to_string(chart.join(format!("values-{name}.yaml"))).unwrap();
        serde_yaml::from_str(&text).unwrap()
    };
    for cloud in ["eks", "gke", "aks"] {
        let mut spec = read("team");
        merge_values(&mut spec, &read(cloud));
        let chart_values = ["ingress", "httpRoute", "extraObjects"];
        spec.as_object_mut().unwrap().retain(|key, _| !chart_values.contains(&key.as_str()));
        let room = room(spec);
        let valid =
            crate::reconcile::validate::validate(&room, &Default::default(), &crate::testing::defaults());
        assert!(valid.is_ok(), "{cloud}: {valid:?}");
    }
}

#[test]
fn cloud_load_balancers_check_readiness() {
    let chart = Path::new(env!("CARGO_MANIFEST_DIR")).join("../charts/chatroom");
    for (cloud, pointer) in [
        ("eks", "/ingress/annotations/alb.ingress.kubernetes.io~1healthcheck-path"),
        ("gke", "/extraObjects/0/spec/healthCheck/requestPath"),
    ] {
        let text = std::fs::read_to_string(chart.join(format!("values-{cloud}.yaml"))).unwrap();
        let values: serde_json::Value = serde_yaml::from_str(&text).unwrap();
        assert_eq!(values.pointer(pointer).unwrap(), contract::status::READYZ_PATH, "{cloud}");
    }
}

/// Applies a second values file as the chart does: maps are merged, and `null` removes a key.
fn merge_values(values: &mut serde_json::Value, overrides: &serde_json::Value) {
    let (Some(map), Some(override_map)) = (values.as_object_mut(), overrides.as_object()) else {
        values.clone_from(overrides);
        return;
    };
    for (key, value) in override_map {
        if value.is_null() {
            map.remove(key);
        } else {
            merge_values(map.entry(key.clone()).or_insert(serde_json::Value::Null), value);
        }
    }
}

#[test]
fn alerts_and_dashboard_use_metrics_that_exist() {
    let metrics = Metrics::new(Default::default());
    // A metric family without samples is not exported.
    metrics.count_reconcile("ok", Duration::ZERO);
    metrics.writes.count("ConfigMap");
    let operator_metrics = metrics.text();
    let operator_metrics =
        operator_metrics.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.split(' ').next());
    let chat_node_metrics = [
        node_metrics::CONNECTIONS,
        node_metrics::CONNECTIONS_CLOSED,
        node_metrics::MESSAGES,
        node_metrics::DELIVERIES,
        node_metrics::RESUMES_AFTER_LOSS,
        node_metrics::ACKNOWLEDGE_SECONDS,
        node_metrics::FLUSH_SECONDS,
        node_metrics::SHARD_POSITION,
        node_metrics::LOG_BYTES,
        node_metrics::HISTORY_DAMAGED_CHUNKS,
        node_metrics::HISTORY_SLOWED_MESSAGES,
        node_metrics::HISTORY_TRIMMED_MESSAGES,
        node_metrics::HOOK_REQUESTS,
        node_metrics::READ_ONLY,
        node_metrics::CERTIFICATE_NOT_AFTER_SECONDS,
    ];
    let served: BTreeSet<_> = operator_metrics.chain(chat_node_metrics).collect();
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("../charts/chatroom-operator/files");
    for file in ["alerts.yaml", "dashboard.json"] {
        let text = std::fs::read_to_string(directory.join(file)).unwrap();
        let names = text
            .split(|letter: char| !letter.is_ascii_lowercase() && letter != '_')
            .filter(|word| word.starts_with("chat_") || word.starts_with("chatroom_operator_"));
        for name in names {
            let metric = name.trim_end_matches("_total").trim_end_matches("_bucket");
            assert!(served.contains(metric), "{file}: neither the operator nor the chat node exports {name}");
        }
    }
}
