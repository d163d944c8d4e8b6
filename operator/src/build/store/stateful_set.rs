//! StatefulSet of the managed store: a single Valkey server with a volume, which fsyncs every write before
//! acknowledging it.

use api::{names, quantity};
use contract::history_size::MIB;
use k8s_openapi::{
    api::{
        apps::v1::{
            StatefulSet, StatefulSetPersistentVolumeClaimRetentionPolicy, StatefulSetSpec,
            StatefulSetUpdateStrategy,
        },
        core::v1::{Container, PodSpec, PodTemplateSpec, Probe, ResourceRequirements, TCPSocketAction},
    },
    apimachinery::pkg::{api::resource::Quantity, apis::meta::v1::ObjectMeta, util::intstr::IntOrString},
};
use workloads::template::{
    pod_overrides::{self, short_eviction_tolerations},
    reserved::AUTH_VOLUME,
    security, volumes,
};

use super::{PORT, selector, store_metadata};
use crate::{
    build::{BuildInputs, node_pod},
    room::{ManagedStore, Room},
};

/// Name of the server binary, which all Valkey and Redis images provide.
const SERVER_BINARY: &str = "redis-server";
const AUTH_DIRECTORY: &str = "/etc/chat-store";
const DATA_DIRECTORY: &str = "/data";
/// Default memory for Valkey's data, in MiB for each shard of the room's log, including the directory shard.
const MEMORY_PER_SHARD_MIB: u32 = 128;
/// Growth of the append-only file, in percent, at which the server rewrites it.
const REWRITE_GROWTH_PERCENT: u32 = 50;
/// The server's default for the size below which it does not rewrite the append-only file, in MiB.
const DEFAULT_REWRITE_MIN_MIB: u32 = 64;
/// Size of the volume as a multiple of the data. A rewrite needs 2.5 times the data: the grown file and its
/// replacement. The rest is for the writes in the meantime. The server exits if its volume is full.
const VOLUME_FACTOR: u32 = 3;
/// Lower bound of `maxmemory`, in MiB. With less, the log alone would fill the store between two snapshots.
const MIN_MAX_MEMORY_MIB: u32 = 32;
/// Memory that the Valkey process needs in addition to its data, in MiB.
const SERVER_OVERHEAD_MIB: u32 = 128;
/// Failure threshold of the startup probe. At one probe per second, the server has 30 minutes to load its
/// data before Kubernetes restarts it.
const STARTUP_FAILURE_THRESHOLD: i32 = 1_800;

/// CPU limit of the Valkey container, set only if a ResourceQuota requires a limit.
///
/// One core is enough, because Valkey executes commands on a single thread.
const CPU_LIMIT: &str = "1";

pub(in crate::build) fn build(room: &Room, store: &ManagedStore, build_inputs: &BuildInputs) -> StatefulSet {
    let name = names::store(&room.name);
    let mut metadata = store_metadata(room, name.clone());
    if build_inputs.needs_store_cpu_limit {
        metadata
            .annotations
            .get_or_insert_default()
            .insert(names::CPU_LIMITED_ANNOTATION.into(), "true".into());
    }
    let template = pod_overrides::apply_to_store(pod_template(room, store, build_inputs), &room.pod_template);
    StatefulSet {
        metadata,
        spec: StatefulSetSpec {
            replicas: Some(1),
            service_name: Some(name),
            selector: selector(room),
            // With OrderedReady, a pod with a bad template is never replaced
            // (kubernetes/kubernetes#67250).
            pod_management_policy: Some("Parallel".into()),
            update_strategy: Some(StatefulSetUpdateStrategy {
                type_: Some("RollingUpdate".into()),
                rolling_update: None,
            }),
            // The PVC is deleted only with the room, if at all, because a deleted StatefulSet is recreated.
            persistent_volume_claim_retention_policy: Some(StatefulSetPersistentVolumeClaimRetentionPolicy {
                when_deleted: Some("Retain".into()),
                when_scaled: Some("Retain".into()),
            }),
            revision_history_limit: Some(3),
            template,
            volume_claim_templates: Some(vec![volumes::claim_template(
                names::store_labels(&room.name),
                store.class_name.as_ref(),
                build_inputs.store_template_size.as_ref().unwrap_or(&store.size),
            )]),
            ..StatefulSetSpec::default()
        },
        status: None,
    }
}

fn pod_template(room: &Room, store: &ManagedStore, build_inputs: &BuildInputs) -> PodTemplateSpec {
    PodTemplateSpec {
        metadata: Some(ObjectMeta { labels: Some(names::store_labels(&room.name)), ..ObjectMeta::default() }),
        spec: Some(PodSpec {
            // The room's ServiceAccount has no permissions, whereas the namespace's default one may have
            // some.
            service_account_name: Some(names::service_account(&room.name)),
            automount_service_account_token: Some(false),
            enable_service_links: Some(false),
            security_context: Some(security::pod_context(room.cluster_assigns_users)),
            node_selector: Some(names::linux_node_selector()),
            tolerations: Some(short_eviction_tolerations()),
            containers: vec![container(room, store, build_inputs)],
            volumes: Some(vec![volumes::secret_key(
                AUTH_VOLUME,
                &store.secret,
                names::STORE_AUTH_KEY,
                names::STORE_AUTH_KEY,
            )]),
            ..PodSpec::default()
        }),
    }
}

fn container(room: &Room, store: &ManagedStore, build_inputs: &BuildInputs) -> Container {
    let resources = resources(room, build_inputs.needs_store_cpu_limit);
    let max_memory_mib =
        max_memory_mib(build_inputs.store_volume_size.as_ref().unwrap_or(&store.size), &resources);
    Container {
        name: names::STORE_CONTAINER.into(),
        image: Some(store.image.clone()),
        // Set explicitly, because an image's own entry point may need to start as root.
        command: Some(vec![SERVER_BINARY.into()]),
        args: Some(
            arguments_to_keep(max_memory_mib, build_inputs).unwrap_or_else(|| arguments(max_memory_mib)),
        ),
        working_dir: Some(DATA_DIRECTORY.into()),
        ports: Some(vec![node_pod::container_port("store", PORT)]),
        resources: Some(resources),
        startup_probe: Some(probe(1, STARTUP_FAILURE_THRESHOLD)),
        liveness_probe: Some(probe(10, 3)),
        readiness_probe: Some(probe(1, 1)),
        termination_message_policy: Some("FallbackToLogsOnError".into()),
        security_context: Some(security::container_context()),
        volume_mounts: Some(vec![
            volumes::mount(names::DATA_VOLUME, DATA_DIRECTORY),
            volumes::read_only(AUTH_VOLUME, AUTH_DIRECTORY),
        ]),
        ..Container::default()
    }
}

/// Returns the default resource requests and limits of the Valkey container.
///
/// The user's values from `spec.podTemplate` are merged over these defaults later. The defaults are adjusted
/// so that no request then exceeds its limit.
fn resources(room: &Room, needs_cpu_limit: bool) -> ResourceRequirements {
    let overrides = pod_overrides::find_container(&room.pod_template, names::STORE_CONTAINER);
    let overrides = overrides.and_then(|container| container.resources.clone()).unwrap_or_default();
    let quantity = |text: &str| Quantity(text.into());
    let data_mib = MEMORY_PER_SHARD_MIB * (u32::from(room.config.log.shards()) + 1);
    // Twice the data size leaves room for a copy while the server rewrites its append-only file.
    let memory = ("memory".to_owned(), Quantity(format!("{}Mi", 2 * data_mib + SERVER_OVERHEAD_MIB)));
    let cpu = needs_cpu_limit.then(|| ("cpu".to_owned(), quantity(CPU_LIMIT)));
    let raise_to_request = |(name, limit): (String, Quantity)| {
        let request = overrides.requests.as_ref().and_then(|requests| requests.get(&name));
        let larger =
            request.filter(|request| quantity::parse_milli(&request.0) > quantity::parse_milli(&limit.0));
        (name, larger.cloned().unwrap_or(limit))
    };
    let limits = [memory].into_iter().chain(cpu).map(raise_to_request);
    let mut resources = ResourceRequirements {
        requests: Some([("cpu".into(), quantity("50m")), ("memory".into(), quantity("64Mi"))].into()),
        limits: Some(limits.chain(overrides.limits.clone().into_iter().flatten()).collect()),
        claims: None,
    };
    quantity::cap_requests_at_limits(&mut resources);
    resources
}

/// Returns the `maxmemory` setting of the operator-managed Valkey server, in MiB, once its volume has the size in the
/// spec. Returns 0 if the room has no such server.
pub(crate) fn managed_store_max_memory_mib(room: &Room) -> u32 {
    room.managed_store().map_or(0, |store| max_memory_mib(&store.size, &resources(room, false)))
}

/// Returns the most data, in MiB, that fits both on the volume and in the container's memory limit.
///
/// The chat nodes know `maxmemory`, and stop accepting messages before it is reached. They cannot see the other limits.
fn max_memory_mib(volume_size: &Quantity, resources: &ResourceRequirements) -> u32 {
    let mib = |size: &Quantity| u32::try_from(quantity::parse_bytes(&size.0)? / MIB).ok();
    // Kubernetes treats a limit of zero as no limit.
    let limit_mib =
        resources.limits.as_ref().and_then(|limits| mib(limits.get("memory")?)).filter(|mib| *mib > 0);
    let in_memory = limit_mib.map_or(u32::MAX, |limit| (limit - SERVER_OVERHEAD_MIB.min(limit / 4)) / 2);
    let on_volume = mib(volume_size).unwrap_or(u32::MAX) / VOLUME_FACTOR;
    in_memory.min(on_volume).max(MIN_MAX_MEMORY_MIB)
}

/// Returns the existing store's arguments, unless the store grows or its data is known to fill at most half of
/// `max_memory_mib`. A lower `maxmemory` could otherwise make a serving room reject all writes.
fn arguments_to_keep(max_memory_mib: u32, build_inputs: &BuildInputs) -> Option<Vec<String>> {
    let existing = &build_inputs.store_arguments;
    let value = existing.iter().skip_while(|argument| *argument != "--maxmemory").nth(1)?;
    let existing_mib: u32 = value.strip_suffix("mb")?.parse().ok()?;
    let does_data_fit =
        build_inputs.store_used_bytes.is_some_and(|bytes| bytes <= u64::from(max_memory_mib) * MIB / 2);
    (existing_mib >= max_memory_mib && !does_data_fit).then(|| existing.clone())
}

/// Returns the command-line arguments of the Valkey server, which load its password and make writes durable.
fn arguments(max_memory_mib: u32) -> Vec<String> {
    let options = [
        ("--port", PORT.to_string()),
        ("--dir", DATA_DIRECTORY.into()),
        ("--appendonly", "yes".into()),
        ("--appendfsync", "always".into()),
        ("--auto-aof-rewrite-percentage", REWRITE_GROWTH_PERCENT.to_string()),
        ("--auto-aof-rewrite-min-size", format!("{}mb", DEFAULT_REWRITE_MIN_MIB.min(max_memory_mib))),
        ("--maxmemory", format!("{max_memory_mib}mb")),
        ("--maxmemory-policy", "noeviction".into()),
        // The append-only file is the only persistence; a failed dump would stop writes.
        ("--save", String::new()),
    ];
    [format!("{AUTH_DIRECTORY}/{}", names::STORE_AUTH_KEY)]
        .into_iter()
        .chain(options.into_iter().flat_map(|(option, value)| [option.to_owned(), value]))
        .collect()
}

/// Returns a TCP probe that checks that the Valkey server is listening.
///
/// An exec probe would need the password and a client binary, which the image may not include.
fn probe(period_seconds: i32, failures: i32) -> Probe {
    Probe {
        tcp_socket: Some(TCPSocketAction { port: IntOrString::String("store".into()), host: None }),
        period_seconds: Some(period_seconds),
        timeout_seconds: Some(2),
        failure_threshold: Some(failures),
        ..Probe::default()
    }
}
