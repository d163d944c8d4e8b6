//! Makes the administrator's changes: in the settings, in the Secret, and as a server operator.

use std::collections::{BTreeMap, BTreeSet};

use chat_session::{
    ManagedEntries, ManagedEntry, SessionConfig, compile_sign_in_rules, derive_password_keys,
};
use chat_state::{
    access::FileTime,
    settings::{DeclaredChannel, Settings},
};
use contract::{config::NodeConfig, duration::Span};
use serde_json::json;

use super::{
    Clients, RESUME_WINDOW_MS,
    sign_in::{certificate, host},
};
use crate::rights::steps::{
    CLAIM_LIFETIME_WINDOWS, Change, Device, MANAGED_ACCOUNTS, Name, Proof, SHARED, Setting, SignIn,
};

const SERVER_OPERATOR: Name = "root";
/// The device of the server operator, whose connection lasts for a single step.
const OPERATOR_DEVICE: Device = Device(0);

/// One version of the settings and the Secret.
#[derive(Clone)]
pub(super) struct Files {
    settings: BTreeSet<Setting>,
    revision: Option<u64>,
    settings_changed_at: FileTime,
    passwords: BTreeMap<Name, String>,
    /// The time of all account files, because the kubelet replaces them together.
    secret_changed_at: FileTime,
}

/// The node that gets changed files.
#[derive(Clone, Copy)]
pub(super) enum Reader {
    NodeOfClients,
    OtherNode,
}

impl Files {
    fn entries(&self) -> ManagedEntries {
        let entries = self.passwords.iter().map(|(name, password)| {
            let mut entry = ManagedEntry::new(name, [certificate(name)].into());
            entry.changed_at = self.secret_changed_at;
            entry.set_password(Some(derive_password_keys(password, [7; 16], 1)));
            entry
        });
        ManagedEntries::from_sorted(entries.collect(), self.secret_changed_at)
    }

    fn declared_channels(&self) -> Vec<DeclaredChannel> {
        let channels = self.settings.iter().filter_map(|setting| match setting {
            Setting::Declared(name) => Some(DeclaredChannel { name: (*name).into(), topic: String::new() }),
            _ => None,
        });
        channels.collect()
    }

    fn apply_to(&self, config: &mut SessionConfig) {
        config.revision = self.revision;
        config.changed_at = self.settings_changed_at;
        configure(config, &self.settings);
    }
}

impl Clients {
    pub(super) fn administer(&mut self, change: Change, reader: Reader) {
        match change {
            Change::Set(setting) => {
                self.settings.insert(setting);
                self.write_files(reader);
            }
            Change::Unset(setting) => {
                self.settings.remove(&setting);
                self.write_files(reader);
            }
            Change::Lock(account) => {
                self.secret_entries.remove(account);
                self.write_files(reader);
            }
            Change::Unlock(account) | Change::TakeOver(account) => {
                self.secret_entries.insert(account);
                self.write_files(reader);
            }
            Change::ReplaceSharedPassword => {
                self.secrets.new_password(SHARED);
                self.write_files(reader);
            }
            Change::ResetPassword(account) => {
                let password = self.secrets.new_password(account);
                if MANAGED_ACCOUNTS.contains(&account) || self.secret_entries.contains(account) {
                    self.administer(Change::Unlock(account), reader);
                } else {
                    self.as_server_operator(&format!("NS PASSWD {account} {password}"));
                }
            }
            Change::DropAccount(account) => self.as_server_operator(&format!("NS DROP {account}")),
            Change::Suspend(account) => self.as_server_operator(&format!("NS SUSPEND {account}")),
            Change::Unsuspend(account) => self.as_server_operator(&format!("NS UNSUSPEND {account}")),
            Change::BanAccount(account) => self.as_server_operator(&format!("KLINE ~a:{account}")),
            Change::UnbanAccount(account) => self.as_server_operator(&format!("UNKLINE ~a:{account}")),
            Change::BanAddress(device) => self.as_server_operator(&format!("KLINE {}", host(device))),
            Change::Kill(nick) => self.as_server_operator(&format!("KILL {nick}")),
            Change::SignOutAllUsers => self.as_server_operator("NS LOGOUT ALL-USERS"),
        }
    }

    pub(super) fn as_server_operator(&mut self, line: &str) {
        let sent = self.sent.len();
        self.connect(OPERATOR_DEVICE, SERVER_OPERATOR, Some(SignIn(SERVER_OPERATOR, Proof::Plain)));
        for line in [&format!("OPER {SERVER_OPERATOR}"), line, "QUIT"] {
            self.send(OPERATOR_DEVICE, line);
        }
        self.all.remove(&OPERATOR_DEVICE);
        self.sent.splice(sent.., [format!("{SERVER_OPERATOR}> {line}")]);
    }

    /// Saves the current settings and Secret as a new version, and passes it to one node.
    pub(super) fn write_files(&mut self, reader: Reader) {
        let names = self.secret_entries.iter().copied().chain([SERVER_OPERATOR, SHARED]);
        let now = FileTime(self.room.now.unix_ms);
        let mut files = Files {
            settings: self.settings.clone(),
            // The room has already numbered its initial settings.
            revision: self.has_revisions.then_some(10 + self.files.len() as u64),
            settings_changed_at: now,
            passwords: names.map(|name| (name, self.secrets.password(name))).collect(),
            secret_changed_at: now,
        };
        if let Some(previous) = self.files.last() {
            if previous.settings == files.settings {
                files.revision = previous.revision;
                files.settings_changed_at = previous.settings_changed_at;
            }
            if previous.passwords == files.passwords {
                files.secret_changed_at = previous.secret_changed_at;
            }
        }
        let version = self.files.len();
        self.sent.push(format!("version {version} has {:?} and {:?}", self.settings, self.secret_entries));
        self.files.push(files.clone());
        match reader {
            Reader::NodeOfClients => {
                self.loaded_files = version;
                if files.settings_changed_at != self.room.config.changed_at || version == 0 {
                    self.room.settings.channels = files.declared_channels();
                    self.room.reconfigure(|config| files.apply_to(config));
                }
                self.load_secret();
            }
            Reader::OtherNode => self.start_other_node(version),
        }
    }

    pub(super) fn load_secret(&mut self) {
        self.sent.push(format!("the node reads version {}", self.loaded_files));
        self.room.set_managed_accounts(&self.files[self.loaded_files].entries());
    }

    pub(super) fn start_other_node(&mut self, version: usize) {
        self.sent.push(format!("the other node starts with version {version}"));
        let files = &self.files[version];
        let mut config = self.room.config.clone();
        files.apply_to(&mut config);
        let settings = Settings { channels: files.declared_channels(), ..self.room.settings.clone() };
        self.room.start_other_node(config, &settings, files.entries());
    }
}

/// Returns a duration that ends during the given number of [`Step::ResumeWindowPasses`](super::Step).
pub(super) fn lifetime_ms(windows: u64) -> u64 {
    windows * RESUME_WINDOW_MS - 60_000
}

fn configure(config: &mut SessionConfig, settings: &BTreeSet<Setting>) {
    config.access.account_required = settings.contains(&Setting::Required);
    config.access.guest_account = settings.contains(&Setting::SharedPassword).then(|| SHARED.into());
    config.access.server_operators = vec![SERVER_OPERATOR.into()];
    config.access.channel_operators.clear();
    let admins = json!([{"claims": {"groups": ["Admins"]}}]);
    let recheck_after = Span::from_secs(lifetime_ms(CLAIM_LIFETIME_WINDOWS) / 1000);
    let mut accounts =
        json!({"oidc": {"issuer": "https://login.test", "clientId": "chat", "recheckAfter": recheck_after}});
    let mut channels = Vec::new();
    for setting in settings {
        match *setting {
            Setting::ServerOperator(account) => config.access.server_operators.push(account.into()),
            Setting::ChannelOperator(channel, account) => {
                config.access.channel_operators.entry(channel.into()).or_default().push(account.into());
            }
            Setting::Allow => {
                accounts["oidc"]["allow"] = json!([{"claims": {"groups": ["Staff", "Admins"]}}]);
            }
            Setting::ServerOperatorRule => accounts["operatorRules"] = admins.clone(),
            Setting::ChannelOperatorRule(name) => {
                channels.push(json!({"name": name, "operatorRules": admins}));
            }
            Setting::Required | Setting::SharedPassword | Setting::Declared(_) => {}
        }
    }
    let node: NodeConfig =
        serde_json::from_value(json!({"accounts": accounts, "chat": {"channels": channels}}))
            .expect("a valid configuration");
    config.access.sign_in_rules = compile_sign_in_rules(&node);
}
