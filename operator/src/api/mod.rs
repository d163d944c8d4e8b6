//! The resources ChatRoom and ChatExperiment: `spec` is written by users, `status` by the operator.
//!
//! Doc comments of fields are what `kubectl explain` shows. A field exists here only if something
//! reads it. Constants that never depend on the cluster are defaults of the schema, so that
//! `kubectl get -o yaml` shows the values in force; `replicas` has no default, because other
//! programs own it.
//!
//! `spec.rs` is the top level, with a file for each part: `mode.rs`, `node.rs` with `resources.rs`,
//! `network.rs`, `chat.rs`, `autoscaling.rs`, `backup.rs`, `pod_template.rs`. `status.rs` is the status, with
//! `data.rs`, and `experiment.rs` the other resource. `validation_rules.rs` has the rules across fields, and `crd.rs` the
//! columns of `kubectl get`. `crd_revision.rs` tells an older CRD.

mod autoscaling;
mod backup;
mod chat;
mod crd;
mod crd_revision;
mod data;
mod experiment;
mod experiment_arm;
mod mode;
mod network;
mod node;
mod pod_template;
mod resources;
mod shared_schemas;
mod spec;
mod status;
mod validation_rules;

pub use autoscaling::{
    Autoscaling, Day, MAX_SCALING_DELAY, ScalingDecision, ScalingObjective, ScheduledMinimum, WAITING_PERCENT,
};
pub use backup::{
    Backup, BackupEncryption, BackupPlace, BackupVolume, LastBackup, OtherBackup, Restore, RestoreResult,
    S3Bucket,
};
pub use chat::{Accounts, Chat, IdentityProvider, Registration};
pub use crd::{custom_resource_definition, experiment_definition};
pub use crd_revision::{CRD_REVISIONS, CrdRevisions, Revised};
pub use data::{DataLoss, RoomData};
pub use experiment::{
    Begin, ChatExperiment, ChatExperimentSpec, ChatExperimentStatus, Fault, Load, Slo, Stage, Threshold,
    Visits,
};
pub use experiment_arm::{
    Arm, Hindsight, Hpa, HpaBehavior, HpaMetric, HpaPolicy, HpaPolicyType, HpaRules, HpaSelect, NodeStart,
    Program, Tolerance,
};
pub use mode::{
    CaSource, JetStreamStore, KeyRef, ManagedStore, Mode, PostgresStore, Retain, SecretSource, Stateful,
    Stateless, Storage, Store, Tolerate, ValkeyStore,
};
pub use network::{
    ExternalTrafficPolicy, IpFamily, IpFamilyPolicy, IrcListener, Listeners, NetworkPolicy,
    SecureIrcListener, SecureWebListener, Service, ServiceType, SessionAffinity, WebListener,
};
pub use node::{ImagePullPolicy, Node};
pub use pod_template::{PodMetadata, PodTemplate};
pub use resources::Resources;
pub use shared_schemas::DurationText;
pub use spec::{ChatRoom, ChatRoomSpec};
pub use status::{
    Bootstrap, ChatRoomStatus, ClusterIdentity, Durability, Failover, Guarantees, History, MemberState,
    Membership, NodeHistory, NodeRow, Order, PendingDeletion, Tolerates,
};
