//! Example ChatRoom manifests.

use serde_json::{Value, json};

/// Returns the name, description and manifest of each example.
pub(super) fn rooms() -> Vec<(&'static str, &'static str, Value)> {
    vec![
        (
            "lounge",
            "A room of three nodes, any one of which may fail. For a single node, create it with `nodeFailures: 0`.",
            lounge(),
        ),
        (
            "stateful",
            "A room of five nodes, any two of which may fail: each message is on the volumes of three.",
            stateful(),
        ),
        (
            "stateless",
            "A room of three stateless nodes. The log is in a store that the operator runs, for trying it out.",
            stateless(),
        ),
        (
            "shared-store",
            "A room of stateless nodes. The log is in your own Valkey or Redis, whose URL is in a Secret.",
            shared_store(),
        ),
        (
            "postgres",
            "A room of stateless nodes with its log in PostgreSQL, here one that CloudNativePG runs.",
            postgres(),
        ),
        (
            "jetstream",
            "A room of stateless nodes with its log in NATS JetStream, on three servers.",
            jetstream(),
        ),
        (
            "autoscaled",
            "A room that grows and shrinks with the number of its clients. Here 5,000 connections fill a node.",
            autoscaled(),
        ),
        ("backed-up", "A room with a backup in S3 every night.", backed_up()),
        ("team", "A room with many settings: channels, history, limits, more threads, another port.", team()),
    ]
}

fn room(name: &str, spec: &Value) -> Value {
    json!({"apiVersion": "chatroom.dev/v1alpha1", "kind": "ChatRoom", "metadata": {"name": name}, "spec": spec})
}

/// Returns history limits that retain messages for one year. With 4 shards, a channel can hold about 800,000
/// short messages.
fn one_year_history() -> Value {
    json!({"maxAge": "365d", "maxMessages": 1_000_000, "maxBytes": "1Gi"})
}

fn lounge() -> Value {
    // `replicas` is omitted, so that reapplying the manifest does not undo `kubectl scale`.
    let spec = json!({
        "mode": {"stateful": {"tolerate": {"nodeFailures": 1}}},
        "chat": {
            "motd": "Welcome to the lounge.",
            "channels": [{"name": "#lounge", "topic": "Come in, sit down."}],
        },
    });
    room("lounge", &spec)
}

fn backed_up() -> Value {
    let spec = json!({
        "mode": {"stateful": {"storage": {"size": "2Gi"}}},
        "chat": {"channels": [{"name": "#archive"}], "history": one_year_history()},
        "backup": {
            "schedule": "0 3 * * *",
            "keep": 14,
            "to": {"s3": {"bucket": "chat-backups", "region": "eu-central-1", "secretName": "chat-backups"}},
        },
    });
    room("archive", &spec)
}

fn stateful() -> Value {
    let spec = json!({
        "replicas": 5,
        "mode": {"stateful": {"tolerate": {"nodeFailures": 2}, "storage": {"size": "2Gi"}}},
        "chat": {
            "motd": "Welcome to the forum.",
            "channels": [{"name": "#forum", "topic": "A majority remembers."}],
            "history": one_year_history(),
        },
    });
    room("forum", &spec)
}

fn stateless() -> Value {
    let spec = json!({
        "replicas": 3,
        "mode": {"stateless": {"store": {"managed": {}}}},
        "chat": {
            "motd": "Welcome to the plaza.",
            "channels": [{"name": "#plaza", "topic": "Any node will do."}],
        },
    });
    room("plaza", &spec)
}

fn autoscaled() -> Value {
    let spec = json!({
        "autoscaling": {"minReplicas": 2, "maxReplicas": 20, "connectionsPerNode": 5000, "headroomPercent": 20},
        "mode": {"stateless": {"store": {"managed": {}}}},
        "chat": {
            "motd": "Welcome to the arena.",
            "channels": [{"name": "#arena", "topic": "There is room for everybody."}],
        },
    });
    room("arena", &spec)
}

fn shared_store() -> Value {
    let spec = json!({
        "replicas": 3,
        "mode": {"stateless": {"shards": 8, "store": {"valkey": {
            "urlFrom": {"secretKeyRef": {"name": "market-store", "key": "url"}},
            "caFrom": {"configMapKeyRef": {"name": "market-store-ca", "key": "ca.crt"}},
        }}}},
        "node": {"resources": {
            "requests": {"cpu": "200m", "memory": "128Mi"},
            "limits": {"memory": "512Mi"},
        }},
        "chat": {"channels": [{"name": "#market", "topic": "Buy and sell"}]},
    });
    room("market", &spec)
}

fn postgres() -> Value {
    let spec = json!({
        "replicas": 2,
        "mode": {"stateless": {"store": {"postgres": {
            "urlFrom": {"secretKeyRef": {"name": "forum-db-app", "key": "uri"}},
            "caFrom": {"secretKeyRef": {"name": "forum-db-ca", "key": "ca.crt"}},
        }}}},
        "chat": {"channels": [{"name": "#forum", "topic": "Questions and answers"}], "history": one_year_history()},
    });
    room("forum", &spec)
}

fn jetstream() -> Value {
    let spec = json!({
        "replicas": 2,
        "mode": {"stateless": {"store": {"jetstream": {
            "urlFrom": {"secretKeyRef": {"name": "harbor-nats", "key": "url"}},
            "replicas": 3,
        }}}},
        "chat": {"channels": [{"name": "#harbor", "topic": "Ships and weather"}], "history": one_year_history()},
    });
    room("harbor", &spec)
}

fn team() -> Value {
    let spec = json!({
        "replicas": 1,
        "mode": {"stateful": {
            "shards": 8,
            "tolerate": {"nodeFailures": 0},
            "storage": {"size": "2Gi", "retain": "Delete"},
        }},
        "node": {
            "workers": 2,
            "resources": {
                "requests": {"cpu": "200m", "memory": "128Mi"},
                "limits": {"memory": "512Mi"},
            },
            "maxConnections": 5_000,
            "resumeWindow": "15m",
            "logFormat": "json",
        },
        "chat": {
            "motd": "The team's room.\nBe kind.",
            "channels": [
                {"name": "#general", "topic": "Everything"},
                {"name": "#incidents", "topic": "What is broken"},
            ],
            "history": one_year_history(),
            "limits": {"nickLength": 20, "channelsPerUser": 50},
        },
        "listeners": {
            "irc": {"port": 6667},
            "web": {"port": 80, "allowedOrigins": ["https://chat.example.org"]},
        },
        "service": {"type": "NodePort"},
    });
    room("team", &spec)
}
