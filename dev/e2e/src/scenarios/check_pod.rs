//! Runs `chat-node check` in a pod, to test a chat node or a store from inside the cluster.

use anyhow::{Result, bail};

use super::World;

/// The phase in which a pod is expected to terminate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PodPhase {
    Succeeded,
    Failed,
}

/// Runs `chat-node check` in a new pod and returns its output. Fails if the pod does not reach
/// `expected_phase`.
pub(super) async fn run_check_pod(
    world: &World,
    name: &str,
    check_args: &[&str],
    expected_phase: PodPhase,
) -> Result<String> {
    let namespace = world.namespace;
    let image = &world.node_image;
    let args: String = check_args.iter().map(|arg| format!(", '{arg}'")).collect();
    let pod = format!(
        "apiVersion: v1
kind: Pod
metadata: {{name: {name}, namespace: {namespace}}}
spec:
  restartPolicy: Never
  automountServiceAccountToken: false
  securityContext: {{runAsNonRoot: true, runAsUser: 65532, seccompProfile: {{type: RuntimeDefault}}}}
  containers:
  - name: check
    image: '{image}'
    imagePullPolicy: Never
    args: [check{args}]
    securityContext: {{allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {{drop: [ALL]}}}}
"
    );
    world.cluster.apply(&pod).await?;
    let reached = format!("--for=jsonpath={{.status.phase}}={expected_phase:?}");
    let target = format!("pod/{name}");
    let wait = ["wait", &target, "--namespace", namespace, &reached, "--timeout=60s"];
    let waited = world.cluster.kubectl(&wait).await;
    let output = world.cluster.kubectl(&["logs", name, "--namespace", namespace]).await?;
    if let Err(error) = waited {
        bail!("pod {name} did not reach the phase {expected_phase:?}: {error:#}; its output:\n{output}");
    }
    world.cluster.kubectl(&["delete", &target, "--namespace", namespace]).await?;
    Ok(output)
}
