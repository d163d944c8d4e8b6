//! Test fixture for the `bad_week` scenario: the room, its Helm values, and the data that users created in
//! it.

use std::time::Duration;

use age::secrecy::ExposeSecret;
use anyhow::{Context, Result, ensure};
use chat_backup::test_server::SECRET_KEY;
use clients::{history, irc::Connection};
use serde_json::{Value, json};

use super::{NAMESPACE, WAIT_TIMEOUT};
use crate::{
    room::{Room, find_condition},
    scenarios::{
        World, accounts,
        scheduled_backup::{Bucket, read_history, set_secret_key},
    },
};

pub(super) const PASSWORD: &str = "correct-horse";
pub(super) const RETAINED_BACKUP_COUNT: usize = 2;
/// Channels that have message history but no members. `#ops` is declared in the ChatRoom spec, and `#olgas`
/// is registered with ChanServ.
const EMPTY_CHANNELS: [&str; 2] = ["#ops", "#olgas"];
const MESSAGE_TEXT: &str = "keep this";
const REPLY_TIMEOUT: Duration = Duration::from_secs(10);
const WARNING_CONDITIONS: [&str; 5] =
    ["Stalled", "DeletionPending", "RetentionHeld", "AccountsInvalid", "DataLost"];

pub(super) struct RoomFixture<'a> {
    pub(super) room: Room<'a>,
    /// Helm values for the `chatroom` chart.
    pub(super) values: Value,
    pub(super) bucket: &'a Bucket,
    chatctl: String,
}

impl<'a> RoomFixture<'a> {
    /// Installs the room with backup and restore enabled, registers a channel as the test user `olga`, and
    /// takes an initial backup.
    pub(super) async fn set_up(world: &'a World, bucket: &'a Bucket) -> Result<Self> {
        let room = world.room(NAMESPACE, "team");
        let key = age::pq::Identity::generate();
        let values = json!({
            "replicas": 2,
            "mode": {"stateless": {"shards": 2, "store": {"managed": {"size": "64Mi"}}}},
            "node": {"imagePullPolicy": "Never", "drainDeadline": "10s"},
            "service": {"type": "NodePort"},
            "chat": {
                "channels": [{"name": "#lounge"}, {"name": "#ops"}],
                "accounts": {"secretName": "people", "required": false},
                "history": {"maxMessages": 50_000},
            },
            "backup": {
                "to": bucket.location(), "schedule": "* * * * *", "timeout": "1m", "keep": RETAINED_BACKUP_COUNT,
                "encryption": {"recipients": [key.to_public().to_string()]},
            },
            "restore": {
                "from": bucket.location(), "optional": true,
                "privateKeyFrom": {"secretKeyRef": {"name": "backup-key", "key": "key"}},
            },
        });
        let chatctl = world.binaries.operator.with_file_name("chatctl").display().to_string();
        let team = Self { room, values, bucket, chatctl };
        world.cluster.kubectl(&["create", "namespace", NAMESPACE]).await?;
        set_secret_key(room, SECRET_KEY).await?;
        team.set_secret("backup-key", json!({"key": key.to_string().expose_secret()})).await?;
        team.set_password(PASSWORD).await?;
        room.deploy(&team.values).await?;
        room.wait_condition("Restored", "False", &["started empty"], WAIT_TIMEOUT).await?;

        let mut olga = team.sign_in_with_retries().await?;
        for channel in EMPTY_CHANNELS {
            olga.join(channel, REPLY_TIMEOUT).await?;
            olga.send(&format!("PRIVMSG {channel} :{MESSAGE_TEXT}")).await?;
        }
        olga.send("PRIVMSG ChanServ :REGISTER #olgas").await?;
        olga.wait_for("the registration", REPLY_TIMEOUT, |line| {
            line.param(1).contains("you are its founder")
        })
        .await?;
        olga.send("QUIT").await?;
        team.take_backup().await?;
        Ok(team)
    }

    pub(super) async fn set_password(&self, password: &str) -> Result<()> {
        self.set_secret("people", json!({"olga": password})).await
    }

    async fn set_secret(&self, name: &str, data: Value) -> Result<()> {
        let metadata = json!({"name": name, "namespace": NAMESPACE});
        let secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "stringData": data});
        self.room.cluster.apply(&secret.to_string()).await.map(drop)
    }

    pub(super) async fn sign_in(&self) -> Result<Option<Connection>> {
        accounts::sign_in(self.room.irc_addresses(&[]).await?[0], "olga", PASSWORD).await
    }

    /// Signs in as the test user `olga`, retrying if the password is rejected.
    ///
    /// The retries are far apart, because a chat node temporarily rejects all passwords after ten failed
    /// attempts.
    async fn sign_in_with_retries(&self) -> Result<Connection> {
        for _ in 0..8 {
            if let Some(connection) = self.sign_in().await? {
                return Ok(connection);
            }
            tokio::time::sleep(REPLY_TIMEOUT).await;
        }
        self.sign_in().await?.context("olga cannot sign in")
    }

    /// Takes a backup with `chatctl backup`, which is equivalent to `kubectl chatroom backup`.
    pub(super) async fn take_backup(&self) -> Result<()> {
        let backup = ["backup", self.room.name, "--namespace", NAMESPACE];
        self.room.cluster.run(&self.chatctl, &backup, WAIT_TIMEOUT).await.map(drop)
    }

    /// Checks that the room has no warning conditions and that its account, channels and messages are intact.
    ///
    /// The history of `#lounge` must start with `expected_messages`.
    pub(super) async fn check_healthy(&self, expected_messages: &[(String, String)]) -> Result<()> {
        let room = self.room;
        let has_no_warning = || async {
            let found = room.get().await?;
            let warning = WARNING_CONDITIONS.iter().find_map(|type_| find_condition(&found, type_));
            Ok(warning.map_or(Ok(()), |warning| Err(warning.message)))
        };
        room.cluster.wait_until("the room has no warning", WAIT_TIMEOUT, has_no_warning).await?;
        room.wait_rolled_out().await?;
        room.wait_condition("BackedUp", "True", &[], WAIT_TIMEOUT).await?;

        let found = read_history(room, &[]).await?;
        ensure!(
            found.starts_with(expected_messages),
            "#lounge has {} messages, and had {}",
            found.len(),
            expected_messages.len()
        );
        let mut olga = self.sign_in_with_retries().await?;
        olga.send("PRIVMSG ChanServ :INFO #olgas").await?;
        let info = olga.wait_for("ChanServ's reply", REPLY_TIMEOUT, |line| line.nick() == "ChanServ").await?;
        ensure!(!info.param(1).contains("not registered"), "{}", info.param(1));
        olga.send("QUIT").await?;
        for channel in EMPTY_CHANNELS {
            let found = history::read_all(room.irc_addresses(&[]).await?[0], channel, "archivist").await?;
            ensure!(
                found.iter().any(|message| message.text == MESSAGE_TEXT),
                "{channel} has lost its history"
            );
        }
        Ok(())
    }
}
