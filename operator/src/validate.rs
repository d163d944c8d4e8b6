//! Second stage: turns spec and observed state into a typed [`Room`], or into the errors that its
//! author has to fix. Pure.
//!
//! Parts of the spec have their own files: `listeners.rs`, `chat.rs`, `autoscaling.rs`, `backup.rs`,
//! `pod_template.rs`. `node_config.rs` makes the nodes' configuration, `other_versions.rs` checks nodes of
//! another version, and `restarts.rs` decides whether a change restarts the nodes.

mod autoscaling;
mod backup;
mod chat;
mod listeners;
mod node_config;
mod other_versions;
mod pod_template;
mod restarts;

use contract::{config::NodeConfig, duration::Span, ports, status::UnsafeRecoveryRequest};
use jiff::SignedDuration;
use k8s_openapi::{
    api::core::v1::{PodTemplateSpec, ResourceRequirements},
    apimachinery::pkg::{
        api::resource::Quantity,
        apis::meta::v1::{OwnerReference, Time},
    },
};
use kube::{Resource, ResourceExt};

pub use backup::Backup;
use node_config::{log, node_config};
use pod_template::pod_template;

pub(crate) use self::chat::confirmed_deletions;
use crate::{
    api::{self, ChatRoom, DurationText},
    data_record, names,
    node_tls::{Authority, MasterKey},
    observe::Observed,
    restore,
};

/// Settings of the operator that apply to rooms.
#[derive(Clone, Debug)]
pub struct Defaults {
    /// Image of the nodes of rooms that specify none.
    pub node_image: Option<String>,
    /// Image of managed stores.
    pub store_image: String,
    /// Highest feature level of the logs of rooms that set none.
    pub feature_level: Option<u16>,
    /// Secrets with which all pods of rooms pull their images.
    pub image_pull_secrets: Vec<String>,
    /// Whether the cluster assigns the user that a pod runs as, as OpenShift does.
    pub cluster_assigns_users: bool,
    /// Whether IPv6 is the only or the first address family of the cluster.
    pub cluster_prefers_ipv6: bool,
    /// Namespace of the operator's own pods, from which NetworkPolicies allow connections.
    pub operator_namespace: Option<String>,
    /// Name of the operator's installation, and of its ServiceAccount.
    pub installation: String,
    /// Key from which the certificate authorities of all rooms are derived.
    pub master_key: MasterKey,
}

/// A ChatRoom whose values have all been validated.
#[derive(Clone, Debug, PartialEq)]
pub struct Room {
    pub name: String,
    pub namespace: String,
    pub owner: OwnerReference,
    /// The room's uid, or the identity of the earlier room that it continues. Certificates and the
    /// log in a shared store belong to it.
    pub identity: String,
    pub generation: i64,
    /// Whether the status already describes this generation of the spec.
    pub is_spec_observed: bool,
    /// `spec.replicas`, if it is set.
    pub spec_replicas: Option<i32>,
    pub paused: bool,
    pub hibernated: bool,
    pub image: String,
    /// Whether this is not the operator's own image, which could not read the room's log.
    pub keeps_newer_image: bool,
    pub image_pull_policy: Option<&'static str>,
    pub resources: ResourceRequirements,
    /// Clients that each node may send to others per second.
    pub rebalance_rate: u32,
    /// Additions of the room's author to the pods.
    pub pod_template: PodTemplateSpec,
    /// Whether the cluster assigns the user that the pods run as.
    pub cluster_assigns_users: bool,
    /// Whether the nodes are reached over IPv6, too.
    pub uses_ipv6: bool,
    /// The nodes' configuration file, still without the revision of the settings.
    pub config: NodeConfig,
    /// Stands for the configuration in the pod template. It changes when the nodes have to restart.
    pub config_hash: String,
    /// The last restart that a person has requested.
    pub restarted_at: Option<String>,
    /// Whether the pod template lacks that request.
    pub is_restart_new: bool,
    /// Time for which a node serves on after its pod is deleted.
    pub stop_delay_seconds: i64,
    pub shape: Shape,
    /// Ports of the client Service.
    pub ports: ClientPorts,
    pub certificates: ClientCertificates,
    /// The Secret with the accounts that the room's author manages. Only the nodes read it.
    pub accounts_secret: Option<String>,
    pub identity_provider: Option<api::IdentityProvider>,
    pub service: api::Service,
    pub network_policy: api::NetworkPolicy,
    pub operator_namespace: Option<String>,
    pub backup: Option<Backup>,
    /// See [`data_record::wanted_copy`].
    pub data_record: Option<String>,
    /// The Job whose backup the status names.
    pub last_backup_job: Option<String>,
    /// The backup that the room has to get before its nodes start.
    pub pending_restore: Option<api::Restore>,
    /// The backup whose history the running nodes still have to get.
    pub pending_history: Option<api::Restore>,
    /// Whether the status has yet to record what became of `spec.restore`.
    pub is_restore_unrecorded: bool,
    /// Certificate authority of the room.
    pub authority: Authority,
}

/// Ports that clients connect to; `None` if the listener is disabled.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientPorts {
    pub irc: Option<u16>,
    pub ircs: Option<u16>,
    /// The web page and WebSocket.
    pub web: Option<u16>,
    pub webs: Option<u16>,
}

impl ClientPorts {
    fn of(listeners: &api::Listeners) -> Self {
        Self {
            irc: listeners.irc.enabled.then_some(listeners.irc.port),
            ircs: listeners.ircs.as_ref().map(|listener| listener.port),
            web: listeners.web.enabled.then_some(listeners.web.port),
            webs: listeners.webs.as_ref().map(|listener| listener.port),
        }
    }

    /// Names and numbers of the enabled ports, in the order in which messages list them.
    pub fn named(&self) -> Vec<(&'static str, u16)> {
        let Self { irc, ircs, web, webs } = *self;
        let all = [("irc", irc), ("ircs", ircs), ("web", web), ("webs", webs)];
        all.into_iter().filter_map(|(name, port)| port.map(|port| (name, port))).collect()
    }

    /// Names of the enabled ports, with the numbers that they have in the pods.
    pub fn of_pods(&self) -> Vec<(&'static str, u16)> {
        let Self { irc, ircs, web, webs } = self;
        let all = [
            ("irc", irc, ports::IRC),
            ("ircs", ircs, ports::IRCS),
            ("web", web, ports::WEB),
            ("webs", webs, ports::WEBS),
        ];
        all.into_iter()
            .filter(|(_, served, _)| served.is_some())
            .map(|(name, _, port)| (name, port))
            .collect()
    }
}

/// Secrets with the certificates that clients see. Only the nodes read them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientCertificates {
    pub ircs: Option<String>,
    pub webs: Option<String>,
}

impl ClientCertificates {
    fn of(listeners: &api::Listeners) -> Self {
        Self {
            ircs: listeners.ircs.as_ref().map(|listener| listener.certificate_secret.clone()),
            webs: listeners.webs.as_ref().map(|listener| listener.certificate_secret.clone()),
        }
    }
}

/// Where the log is stored.
#[derive(Clone, Debug, PartialEq)]
pub enum Shape {
    /// On the nodes' own volumes.
    Stateful(Stateful),
    /// In a shared store.
    Stateless(Store),
}

/// Store that holds a stateless room's log.
#[derive(Clone, Debug, PartialEq)]
pub enum Store {
    Managed(ManagedStore),
    /// One that somebody else runs, of any kind.
    External(ExternalStore),
}

/// How nodes reach a store that somebody else runs.
#[derive(Clone, Debug, PartialEq)]
pub struct ExternalStore {
    pub url: api::KeyRef,
    pub ca: Option<api::CaSource>,
    pub credentials: Option<api::KeyRef>,
}

/// A store that the operator runs.
#[derive(Clone, Debug, PartialEq)]
pub struct ManagedStore {
    pub size: Quantity,
    pub class_name: Option<String>,
    pub retain: api::Retain,
    pub image: String,
    /// Name of the store's Secret.
    pub secret: String,
}

/// A room whose nodes keep the log.
#[derive(Clone, Debug, PartialEq)]
pub struct Stateful {
    pub volume: Volume,
    /// Number of nodes that may fail at the same time, f, as the nodes are configured.
    pub tolerate: u16,
    /// The number in the spec. It differs while the nodes cannot change theirs.
    pub declared_tolerance: u16,
    /// How long a node may be missing before another one replaces it.
    pub replace_after: SignedDuration,
    /// Number of channel shards.
    pub shards: u16,
    pub splits_history: bool,
    /// ID of the room as stored on its volumes, once it is bootstrapped.
    pub cluster: Option<String>,
    /// ID of the member that bootstraps the room, once it is recorded in the status.
    pub bootstrap_member: Option<String>,
    /// When the ChatRoom was created. Older claims are left over from an earlier one.
    pub created: Option<Time>,
    /// Unsafe recovery that a person has requested.
    pub unsafe_recovery: Option<UnsafeRecoveryRequest>,
}

impl Stateful {
    /// Reads the settings of a stateful room from its spec, status and annotations. These values
    /// need no validation.
    pub fn of(chat_room: &ChatRoom, observed: &Observed) -> Option<Self> {
        let api::Mode::Stateful(api::Stateful {
            shards,
            tolerate,
            storage,
            replace_after,
            split_history,
            abandon_history_of: _,
        }) = &chat_room.spec.mode
        else {
            return None;
        };
        let status = chat_room.status.as_ref();
        Some(Self {
            volume: Volume {
                size: Quantity(storage.size.clone()),
                class_name: storage.class_name.clone(),
                retain: storage.retain,
            },
            tolerate: other_versions::configured_tolerance(chat_room, tolerate.node_failures, observed),
            declared_tolerance: tolerate.node_failures,
            replace_after: replace_after.0.parse().map_or(SignedDuration::MAX, |span: Span| {
                SignedDuration::from_secs(i64::try_from(span.as_secs()).unwrap_or(i64::MAX))
            }),
            splits_history: *split_history,
            shards: *shards,
            cluster: status.and_then(|status| Some(status.cluster.as_ref()?.id.clone())),
            bootstrap_member: status.and_then(|status| Some(status.bootstrap.as_ref()?.member.clone())),
            created: chat_room.creation_timestamp(),
            unsafe_recovery: chat_room.annotations().get(names::UNSAFE_RECOVERY_ANNOTATION).and_then(
                |annotation| {
                    let (member, abandoned_cluster) = annotation.split_once('@')?;
                    Some(UnsafeRecoveryRequest {
                        member: member.to_owned(),
                        abandoned_cluster: abandoned_cluster.to_owned(),
                    })
                },
            ),
        })
    }

    /// Number of voters of each shard, which is also the minimum number of nodes.
    pub fn voters(&self) -> u16 {
        2 * self.tolerate + 1
    }
}

/// The volume of each node.
#[derive(Clone, Debug, PartialEq)]
pub struct Volume {
    pub size: Quantity,
    pub class_name: Option<String>,
    pub retain: api::Retain,
}

/// An error that the author of the spec has to fix.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum UserError {
    /// An invalid value of the spec: the field, and what to write instead.
    Spec { field: &'static str, problem: String },
    /// The same in a list, with a path such as `spec.chat.channels[2].operatorRules[0]`.
    SpecEntry { path: String, problem: String },
    /// An object with a name that the room needs exists and does not belong to the room.
    NameTaken { object: String },
}

impl std::fmt::Display for UserError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Spec { field, problem } => write!(f, "{field}: {problem}"),
            Self::SpecEntry { path, problem } => write!(f, "{path}: {problem}"),
            Self::NameTaken { object } => write!(
                f,
                "{object} exists and does not belong to this ChatRoom: delete it, or give the room another name"
            ),
        }
    }
}

/// Longest `drainDeadline` and `stopDelay`: Kubernetes waits that long for a pod, and so does the drain of a
/// Kubernetes node.
const MAX_DRAIN: Span = Span::from_secs(600);

/// Validates a room. Returns all errors at once, so that the author can fix them together.
pub fn validate(
    chat_room: &ChatRoom,
    observed: &Observed,
    defaults: &Defaults,
) -> Result<Room, Vec<UserError>> {
    let mut errors = Errors(taken_workloads(chat_room, observed));

    let api::ChatRoomSpec {
        replicas,
        autoscaling,
        mode,
        node,
        pod_template: template,
        chat,
        listeners,
        service,
        network_policy,
        backup: _,
        restore,
        paused,
        hibernated,
    } = &chat_room.spec;
    let (image, keeps_newer_image) = image(chat_room, observed, defaults, &mut errors);
    let name = chat_room.metadata.name.clone().unwrap_or_default();
    let namespace = chat_room.metadata.namespace.clone().unwrap_or_default();
    let identity = observed.identity.as_deref().or(chat_room.metadata.uid.as_deref()).unwrap_or_default();
    let stateful = Stateful::of(chat_room, observed);
    let log = log(mode, stateful.as_ref(), &name, &namespace, identity);
    let mut config = node_config(&chat_room.spec, &name, &namespace, log, defaults, &mut errors);
    config.chat.delete_now = chat::delete_now(chat_room);
    if let Some(autoscaling) = autoscaling {
        autoscaling::check(autoscaling, &mut errors);
    }
    if let api::Mode::Stateful(stateful) = mode {
        errors.span("spec.mode.stateful.replaceAfter", &stateful.replace_after);
    }
    let stop_delay_seconds = listeners::stop_delay_seconds(node, service, &mut errors);
    let pod_template = pod_template(template.as_ref(), &defaults.image_pull_secrets, &mut errors);
    if let Some(template) =
        template.as_ref().filter(|_| defaults.operator_namespace.as_ref() == Some(&namespace))
    {
        pod_template::refuse_rights_of_operator(template, &defaults.installation, &mut errors);
    }
    let backup =
        backup::backup(chat_room, observed, config.chat.deletion_grace_period, defaults, &mut errors);
    backup::check_restore(chat_room, defaults, &mut errors);
    if !errors.0.is_empty() {
        return Err(errors.0);
    }
    let shape = shape(mode, stateful, &name, identity, defaults);
    let authority = defaults.master_key.authority(&namespace, identity);
    let (generation, status) = (chat_room.metadata.generation.unwrap_or_default(), chat_room.status.as_ref());
    let new_restart = restarts::new_request(chat_room, observed);
    Ok(Room {
        owner: OwnerReference {
            block_owner_deletion: None,
            ..chat_room.controller_owner_ref(&()).expect("an object that was read has a name and a uid")
        },
        identity: identity.to_owned(),
        name,
        namespace,
        generation,
        is_spec_observed: status.is_some_and(|status| status.observed_generation >= generation),
        spec_replicas: *replicas,
        paused: *paused,
        hibernated: *hibernated,
        image,
        keeps_newer_image,
        image_pull_policy: node.image_pull_policy.map(pull_policy),
        rebalance_rate: node.rebalance_rate,
        resources: node.resources.requirements(),
        pod_template,
        cluster_assigns_users: defaults.cluster_assigns_users,
        uses_ipv6: defaults.cluster_prefers_ipv6 || service.uses_ipv6(),
        config_hash: restarts::config_hash(&config, observed),
        is_restart_new: new_restart.is_some(),
        restarted_at: new_restart.or_else(|| restarts::last_request(observed)),
        config,
        stop_delay_seconds,
        shape,
        ports: ClientPorts::of(listeners),
        certificates: ClientCertificates::of(listeners),
        accounts_secret: chat.accounts.secret_name.clone(),
        identity_provider: chat.accounts.oidc.clone(),
        backup,
        data_record: data_record::wanted_copy(chat_room),
        last_backup_job: status.and_then(|status| Some(status.last_backup.as_ref()?.job.clone())),
        pending_restore: restore.clone().filter(|_| restore::result(chat_room, observed).is_none()),
        pending_history: restore::pending_history(chat_room, observed),
        is_restore_unrecorded: restore::is_unrecorded(chat_room),
        authority,
        service: service.clone(),
        network_policy: network_policy.clone(),
        operator_namespace: defaults.operator_namespace.clone(),
    })
}

impl Room {
    /// Whether the pod of a backup or a restore uses the nodes' control ports.
    pub fn has_backup_clients(&self) -> bool {
        self.backup.is_some() || self.pending_history.is_some()
    }

    /// Returns the store that the operator runs, if there is one.
    pub fn managed_store(&self) -> Option<&ManagedStore> {
        match &self.shape {
            Shape::Stateless(Store::Managed(store)) => Some(store),
            Shape::Stateless(Store::External(_)) | Shape::Stateful(_) => None,
        }
    }

    /// Returns the volume settings of the nodes, if they have volumes.
    pub fn volume(&self) -> Option<&Volume> {
        match &self.shape {
            Shape::Stateful(stateful) => Some(&stateful.volume),
            Shape::Stateless(_) => None,
        }
    }

    /// Returns the settings that only stateful rooms have.
    pub fn stateful(&self) -> Option<&Stateful> {
        match &self.shape {
            Shape::Stateful(stateful) => Some(stateful),
            Shape::Stateless(_) => None,
        }
    }
}

/// Foreign workloads with the name of the nodes' own. Their pods may use the other objects of that name, so none is
/// written. Any other name that is taken stops only what depends on it.
fn taken_workloads(chat_room: &ChatRoom, observed: &Observed) -> Vec<UserError> {
    let (namespace, name) = (chat_room.namespace().unwrap_or_default(), chat_room.name_any());
    let workloads = [
        format!("StatefulSet {namespace}/{}", names::stateful_set(&name)),
        format!("Deployment {namespace}/{}", names::deployment(&name)),
    ];
    let taken = workloads.into_iter().filter(|object| observed.foreign_objects.contains(object));
    taken.map(|object| UserError::NameTaken { object }).collect()
}

/// Returns the image of the nodes, and whether the room keeps a newer one than the operator's own.
fn image(
    chat_room: &ChatRoom,
    observed: &Observed,
    defaults: &Defaults,
    errors: &mut Errors,
) -> (String, bool) {
    let chosen = &chat_room.spec.node.image;
    let newer = other_versions::newer_image(chat_room, observed).filter(|_| chosen.is_none());
    let keeps_newer = newer.is_some() && newer != defaults.node_image;
    let image = chosen.clone().or(newer).or_else(|| defaults.node_image.clone());
    if image.is_none() {
        let problem = "set an image: this operator was started without --default-node-image";
        errors.spec("spec.node.image", problem.to_owned());
    }
    (image.unwrap_or_default(), keeps_newer)
}

fn shape(
    mode: &api::Mode,
    stateful: Option<Stateful>,
    room: &str,
    identity: &str,
    defaults: &Defaults,
) -> Shape {
    let store = match mode {
        api::Mode::Stateful(_) => return Shape::Stateful(stateful.expect("the mode is stateful")),
        api::Mode::Stateless(api::Stateless { store, shards: _ }) => store,
    };
    Shape::Stateless(match store {
        api::Store::Managed(api::ManagedStore { size, class_name, retain }) => Store::Managed(ManagedStore {
            retain: *retain,
            size: Quantity(size.clone()),
            class_name: class_name.clone(),
            image: defaults.store_image.clone(),
            secret: names::store_secret(room, identity),
        }),
        api::Store::Valkey(api::ValkeyStore { url_from, ca_from })
        | api::Store::Postgres(api::PostgresStore { url_from, ca_from }) => {
            let url = url_from.secret_key_ref.clone();
            Store::External(ExternalStore { url, ca: ca_from.clone(), credentials: None })
        }
        api::Store::JetStream(store) => Store::External(ExternalStore {
            url: store.url_from.secret_key_ref.clone(),
            ca: store.ca_from.clone(),
            credentials: store.credentials_from.as_ref().map(|from| from.secret_key_ref.clone()),
        }),
    })
}

struct Errors(Vec<UserError>);

impl Errors {
    fn spec(&mut self, field: &'static str, problem: String) {
        self.0.push(UserError::Spec { field, problem });
    }

    fn span(&mut self, field: &'static str, text: &DurationText) -> Span {
        text.0.parse().unwrap_or_else(|problem| {
            self.spec(field, problem);
            Span::from_secs(0)
        })
    }

    /// Parses a duration that nodes accept only from one second to `longest`.
    fn span_up_to(&mut self, field: &'static str, text: &DurationText, longest: Span) -> Span {
        let errors_before = self.0.len();
        let span = self.span(field, text);
        if self.0.len() > errors_before {
            return span;
        }
        if span > longest {
            self.spec(field, format!("{span} is too long: write at most {longest}"));
        } else if span.as_secs() == 0 {
            self.spec(field, format!("{span} is too short: write at least 1s"));
        }
        span
    }
}

fn pull_policy(policy: api::ImagePullPolicy) -> &'static str {
    match policy {
        api::ImagePullPolicy::Always => "Always",
        api::ImagePullPolicy::IfNotPresent => "IfNotPresent",
        api::ImagePullPolicy::Never => "Never",
    }
}

#[cfg(test)]
mod tests;
