//! Tests monitoring with a real Prometheus, using the configuration in docs/operate/monitoring.md.

use std::{fs, path::Path, time::Duration};

use anyhow::{Context, Result};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::World;
use crate::{cluster::Cluster, room::SINGLE_NODE_ROOM_NAME};

const DOC_PATH: &str = "docs/operate/monitoring.md";
const ALERTS_PATH: &str = "charts/chatroom-operator/files/alerts.yaml";
const WAIT_TIMEOUT: Duration = Duration::from_mins(3);
/// Timeout for building Prometheus, which is compiled on the first run.
const BUILD_TIMEOUT: Duration = Duration::from_secs(1200);

/// Returns the first YAML code block in the Markdown `page` that contains `text`.
pub(super) fn find_yaml_example(page: &str, text: &str) -> Result<String> {
    let found = code_blocks(page, "yaml").into_iter().find(|block| block.contains(text));
    found.map(str::to_owned).with_context(|| format!("the page has no example with {text}"))
}

/// Returns the contents of a Markdown page's code blocks in the given language.
pub(super) fn code_blocks<'a>(page: &'a str, language: &str) -> Vec<&'a str> {
    page.split(&format!("```{language}\n")).skip(1).filter_map(|rest| rest.split("```").next()).collect()
}

/// Returns manifests for a Prometheus pod in the namespace `monitoring`, with RBAC permissions to discover
/// pods.
fn prometheus_manifests(image: &str) -> String {
    format!(
        "apiVersion: v1
kind: ServiceAccount
metadata: {{name: prometheus, namespace: monitoring}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {{name: e2e-prometheus}}
rules: [{{apiGroups: [''], resources: [pods], verbs: [get, list, watch]}}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {{name: e2e-prometheus}}
roleRef: {{apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: e2e-prometheus}}
subjects: [{{kind: ServiceAccount, name: prometheus, namespace: monitoring}}]
---
apiVersion: v1
kind: Pod
metadata: {{name: prometheus, namespace: monitoring}}
spec:
  serviceAccountName: prometheus
  containers:
  - name: prometheus
    image: '{image}'
    imagePullPolicy: Never
    args: [--config.file=/prometheus.yaml, --storage.tsdb.path=/data]
    volumeMounts: [{{name: data, mountPath: /data}}]
  volumes: [{{name: data, emptyDir: {{}}}}]
"
    )
}

/// Evaluates a PromQL expression and returns the sample values.
async fn query_prometheus(cluster: &Cluster, expression: &str) -> Result<Vec<Value>> {
    let encoded: String = expression.bytes().map(|byte| format!("%{byte:02X}")).collect();
    let path =
        format!("/api/v1/namespaces/monitoring/pods/prometheus:9090/proxy/api/v1/query?query={encoded}");
    let response: Value = serde_json::from_str(&cluster.kubectl(&["get", "--raw", &path]).await?)?;
    let values = response["data"]["result"].as_array().context("Prometheus returns no result")?;
    Ok(values.iter().map(|value| value["value"][1].clone()).collect())
}

pub(super) async fn prometheus_scrapes_the_rooms(world: &mut World) -> Result<String> {
    let namespace = world.namespace;
    let cluster = world.cluster.clone();
    let page = fs::read_to_string(DOC_PATH).with_context(|| format!("cannot read {DOC_PATH}"))?;
    let configuration = format!(
        "global: {{scrape_interval: 2s, evaluation_interval: 2s}}\nrule_files: [/alerts.yaml]\n{}",
        find_yaml_example(&page, "scrape_configs:")?
    );
    let directory = TempDir::new()?;
    let file = directory.path().join("prometheus.yaml");
    fs::write(&file, configuration)?;
    let tools = cluster.run("charts/testing/tools", &["prometheus"], BUILD_TIMEOUT).await?;
    let program = Path::new(tools.trim()).join("prometheus");
    let files = [format!("{}=/prometheus.yaml", file.display()), format!("{ALERTS_PATH}=/alerts.yaml")];
    let image = cluster.build_image("prometheus", &program, &files).await?;

    cluster.kubectl(&["create", "namespace", "monitoring"]).await?;
    let policy = find_yaml_example(&page, "kind: NetworkPolicy")?;
    cluster.kubectl_with_input(&["apply", "--namespace", namespace, "-f", "-"], &policy).await?;
    cluster.apply(&prometheus_manifests(&image)).await?;
    let room = format!("{{namespace=\"{namespace}\", chatroom=\"{SINGLE_NODE_ROOM_NAME}\"}}");
    // The operator's own series have no namespace. The rooms of other tracks are closed to Prometheus, or broken on purpose.
    let own_series = format!("{{namespace=~\"{namespace}|\"}}");
    for (expression, expected) in [
        (format!("chatroom_operator_room_ready{room}"), "1"),
        (format!("count(chat_connections{room}) > bool 0"), "1"),
        (format!("min(up{own_series})"), "1"),
        // This includes pending alerts, because most rules fire only after minutes.
        (format!("count(ALERTS{own_series}) or vector(0)"), "0"),
    ] {
        cluster
            .wait_until(&format!("{expression} is {expected}"), WAIT_TIMEOUT, || async {
                let found = query_prometheus(&cluster, &expression).await?;
                Ok(if found == [json!(expected)] { Ok(()) } else { Err(format!("{found:?}")) })
            })
            .await?;
    }

    cluster.delete_namespaces(&["monitoring"]).await?;
    cluster.kubectl(&["delete", "clusterrole,clusterrolebinding", "e2e-prometheus"]).await?;
    cluster.kubectl(&["delete", "networkpolicy", "metrics-of-rooms", "--namespace", namespace]).await?;
    Ok(String::new())
}
