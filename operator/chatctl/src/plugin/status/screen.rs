//! Formats the text output of `status`. Performs no I/O.

use api::{
    Durability, Guarantees, PendingDeletion, Survival,
    condition_types::{self, ARCHIVED, FILE_STORAGE_USABLE, FILES_AVAILABLE, READY},
};
use contract::{backup::format_size, history_size};
use serde_json::Value;

use super::{Node, Overview, findings::Severity};
use crate::plugin::output::{self, CommandOutput, format_count};

impl CommandOutput for Overview {
    fn lines(&self) -> Vec<String> {
        let mut lines = vec![self.headline(), String::new()];
        let facts = self.facts().into_iter().filter_map(|(name, fact)| Some(format!("{name:15}{}", fact?)));
        lines.extend(facts);
        if !self.nodes.is_empty() {
            lines.push(String::new());
            lines.extend(self.node_table());
        }
        if !self.status.pending_deletions.is_empty() {
            lines.push(String::new());
            lines.extend(self.deletion_table());
        }
        lines.extend(self.findings_of(Severity::Problem, "Problems"));
        lines.extend(self.findings_of(Severity::Note, "Notes"));
        lines
    }
}

impl Overview {
    fn headline(&self) -> String {
        let problems = self.findings.iter().filter(|finding| finding.severity == Severity::Problem).count();
        let lacks_redundancy = self.findings.iter().any(|finding| {
            finding.severity == Severity::Problem && finding.reason == condition_types::REDUNDANCY_LOST
        });
        let tolerance = if lacks_redundancy { " (below its declared fault tolerance)" } else { "" };
        let state = match problems {
            _ if self.stale => "Unknown (the status below is out of date)".to_owned(),
            0 => format!("{}, no problems", self.status.summary),
            _ => format!("{}, {}{tolerance}", self.status.summary, format_count(problems, "problem")),
        };
        format!("ChatRoom {} in namespace {}: {state}", self.room, self.namespace)
    }

    fn facts(&self) -> Vec<(&'static str, Option<String>)> {
        let (status, time) = (&self.status, |at| output::format_time(at, self.now));
        let ready = condition_types::find(&status.conditions, READY).filter(|ready| ready.status == "True");
        let desired = self.spec["replicas"].as_u64().map(|desired| format!(", {desired} desired"));
        let nodes = format!(
            "{} of {} serving{}",
            status.ready_replicas,
            status.replicas,
            desired.unwrap_or_default()
        );
        let level = status.feature_level.map(|level| format!(", feature level {level}")).unwrap_or_default();
        let failover = status.last_failover.as_ref().map(|failover| {
            let (shards, pause) =
                (format_count(failover.shards.len(), "shard"), failover.leaderless_milliseconds);
            format!("{}: {shards} led by {} had no leader for {pause} ms", time(failover.at.0), failover.from)
        });
        let last_backup = status.last_backup.as_ref();
        let others: Vec<_> =
            last_backup.iter().flat_map(|last| &last.others).map(|other| other.name.as_str()).collect();
        vec![
            ("Mode", self.mode()),
            ("Version", status.version.as_ref().map(|version| format!("{version}{level}"))),
            ("Nodes", Some(format!("{nodes}; {}", format_count(status.connections, "connection")))),
            (
                "Autoscaler",
                status.autoscaling.as_ref().map(|last| {
                    format!("from {} to {} nodes at {}: {}", last.from, last.to, time(last.at.0), last.reason)
                }),
            ),
            ("Clients", ready.map(|ready| ready.message.trim_start_matches("clients ").to_owned())),
            ("Guarantees", status.guarantees.as_ref().map(durability)),
            ("Survives", status.guarantees.as_ref().map(|guarantees| tolerance(guarantees, &self.spec))),
            ("Last failover", failover),
            ("Files", self.files()),
            ("Backups", Some(self.schedule().unwrap_or_else(|| "not configured: set spec.backup".into()))),
            (
                "History",
                status.history.as_ref().map(|history| {
                    let has_limit =
                        history_size::parse(&history.max_size) != Ok(history_size::UNLIMITED_BYTES);
                    let limit = if has_limit {
                        format!(" of {}", history.max_size)
                    } else {
                        ", no size limit".into()
                    };
                    format!("{}{limit}", history.size)
                }),
            ),
            (
                "Last backup",
                last_backup.map(|last| {
                    format!(
                        "{}, {}, {} ago",
                        last.name,
                        format_size(last.bytes),
                        output::format_age(last.taken_at.0, self.now)
                    )
                }),
            ),
            ("Next backup", status.next_backup_at.as_ref().map(|at| time(at.0))),
            ("Log archive", self.log_archive()),
            (
                "Other backups",
                (!others.is_empty())
                    .then(|| format!("from earlier rooms or log histories: {}", others.join(", "))),
            ),
            ("Restored from", status.restore.as_ref().and_then(|restore| restore.backup.clone())),
            ("Restored to", status.restore.as_ref().and_then(|restore| restore.time.clone())),
        ]
    }

    fn mode(&self) -> Option<String> {
        let (mode, settings) = single_entry(&self.spec["mode"])?;
        let store = single_entry(&settings["store"]).map(|(kind, _)| format!(", {kind} store"));
        let shards = settings["shards"]
            .as_u64()
            .map(|shards| format!(", {} plus the directory shard", format_count(shards, "shard")));
        Some(format!("{mode}{}{}", store.unwrap_or_default(), shards.unwrap_or_default()))
    }

    fn schedule(&self) -> Option<String> {
        let backup = &self.spec["backup"];
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let location = match single_entry(&backup["to"])? {
            ("s3", s3) => format!("s3://{}/{}", text(&s3["bucket"]), text(&s3["prefix"]).trim_matches('/')),
            (kind, volume) => format!("{kind} {}", text(&volume["claimName"])),
        };
        let suspended = if backup["suspend"] == true { ", suspended" } else { "" };
        Some(format!(
            "to {location} on schedule \"{}\" ({}){suspended}",
            text(&backup["schedule"]),
            text(&backup["timeZone"])
        ))
    }

    fn files(&self) -> Option<String> {
        let available = condition_types::find(&self.status.conditions, FILES_AVAILABLE)?;
        Some(if available.reason == FILE_STORAGE_USABLE {
            available.message.trim_start_matches("files are ").to_owned()
        } else {
            format!("{}, see below", available.reason)
        })
    }

    fn log_archive(&self) -> Option<String> {
        let archived = condition_types::find(&self.status.conditions, ARCHIVED)?;
        Some(if archived.status == "True" && archived.reason != condition_types::HISTORIES_COMPETE {
            archived.message.trim_start_matches("the log archive is ").to_owned()
        } else {
            format!("{}, see below", archived.reason)
        })
    }

    fn node_table(&self) -> Vec<String> {
        fn cell(value: Option<impl ToString>) -> String {
            value.map(|value| value.to_string()).unwrap_or_default()
        }
        let row =
            |Node { row, kubernetes_node, restarts, created_at }: &Node| {
                [
                    row.pod.clone(),
                    format!("{:?}", row.state),
                    cell(row.membership.map(|membership| format!("{membership:?}"))),
                    cell(row.leads.map(|leads| format_count(leads, "shard"))),
                    row.connections.to_string(),
                    cell(row.version.as_ref()),
                    cell(kubernetes_node.as_ref()),
                    cell(*restarts),
                    cell(created_at.map(|at| output::format_age(at, self.now))),
                    // Omit the reason if a finding already contains it.
                    cell(Some(&row.reason).filter(|reason| {
                        !self.findings.iter().any(|finding| finding.message.contains(*reason))
                    })),
                ]
            };
        let headings = [
            "NODE",
            "STATE",
            "MEMBERSHIP",
            "LEADS",
            "CONNS",
            "VERSION",
            "KUBERNETES NODE",
            "RESTARTS",
            "AGE",
            "REASON",
        ];
        output::format_table(headings, &self.nodes.iter().map(row).collect::<Vec<_>>())
    }

    fn deletion_table(&self) -> Vec<String> {
        let row = |PendingDeletion { kind, name, delete_at, id }: &PendingDeletion| {
            [kind.clone(), name.clone(), format!("{:.0}", delete_at.0), id.clone()]
        };
        let rows: Vec<_> = self.status.pending_deletions.iter().map(row).collect();
        output::format_table(["TO BE DELETED", "NAME", "AT", "ID"], &rows)
    }

    fn findings_of(&self, severity: Severity, heading: &str) -> Vec<String> {
        let mut lines = Vec::new();
        for finding in self.findings.iter().filter(|finding| finding.severity == severity) {
            if lines.is_empty() {
                lines = vec![String::new(), heading.to_owned()];
            }
            let since = finding.since.map(|since| format!(" for {}", output::format_age(since, self.now)));
            let conditions =
                (!finding.conditions.is_empty()).then(|| format!(" ({})", finding.conditions.join(", ")));
            lines.push(format!(
                "  {}{}{}",
                finding.reason,
                since.unwrap_or_default(),
                conditions.unwrap_or_default()
            ));
            lines.push(format!("    {}", finding.message));
        }
        lines
    }
}

/// Returns the key and value of an object that has a single field, such as a serialized enum variant.
fn single_entry(choice: &Value) -> Option<(&str, &Value)> {
    choice.as_object()?.iter().next().map(|(key, value)| (key.as_str(), value))
}

fn durability(guarantees: &Guarantees) -> String {
    let kept = match guarantees.durability {
        Some(Durability::QuorumFsync) => "is on a majority of disks",
        Some(Durability::LocalFsync) => "is on the disk of one host",
        Some(Durability::BestEffort) => "is written to disk within about a second",
        Some(Durability::Memory) => "is only in the store's memory",
        None => "is as durable as the store, which has not reported yet",
    };
    format!("total order per channel; an acknowledged message {kept}")
}

/// Describes the failures that the room survives. In a stateless room, the counts cover only the chat nodes.
fn tolerance(guarantees: &Guarantees, spec: &Value) -> String {
    let counts = |noun| {
        let now =
            guarantees.tolerates.now.map_or_else(|| "unknown".to_owned(), |now| format_count(now, noun));
        format!("{now} now, {} declared", guarantees.tolerates.declared)
    };
    match single_entry(&spec["mode"]["stateless"]["store"]) {
        None => {
            let zones = guarantees.zones.as_ref().map_or("", |zones| match zones.survives_failure {
                Survival::True => "; survives a zone failure",
                Survival::False => "; does not survive a zone failure",
                Survival::Unknown => "",
            });
            counts("failure") + zones
        }
        Some(("managed", _)) => {
            format!("no failure of the managed store, which is a single pod; {}", counts("chat node failure"))
        }
        Some(_) => format!("{}, while the store is available", counts("chat node failure")),
    }
}
