//! Makes the administrator's changes: in the settings, in the Secret, and as a server operator.

use std::collections::BTreeSet;

use chat_session::{ManagedEntries, ManagedEntry, SessionConfig, SignInRules, derive_password_keys};
use chat_state::settings::DeclaredChannel;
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

impl Clients {
    pub(super) fn administer(&mut self, change: Change) {
        match change {
            Change::Set(setting) => {
                self.settings.insert(setting);
                self.load_settings();
            }
            Change::Unset(setting) => {
                self.settings.remove(&setting);
                self.load_settings();
            }
            Change::Lock(account) => {
                self.secret_entries.remove(account);
                self.load_secret();
            }
            Change::Unlock(account) | Change::TakeOver(account) => {
                self.secret_entries.insert(account);
                self.load_secret();
            }
            Change::ReplaceSharedPassword => {
                self.secrets.new_password(SHARED);
                self.load_secret();
            }
            Change::ResetPassword(account) => {
                let password = self.secrets.new_password(account);
                if MANAGED_ACCOUNTS.contains(&account) || self.secret_entries.contains(account) {
                    self.administer(Change::Unlock(account));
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

    pub(super) fn load_secret(&mut self) {
        let mut entries = Vec::new();
        for name in self.secret_entries.union(&[SERVER_OPERATOR, SHARED].into()) {
            let entry = ManagedEntry::new(name, [certificate(name)].into());
            entry.set_password(Some(derive_password_keys(&self.secrets.password(name), [7; 16], 1)));
            entries.push(entry);
        }
        self.sent.push(format!("the node reads the Secret, with {:?}", self.secret_entries));
        self.room.set_managed_accounts(&ManagedEntries::from_sorted(entries));
    }

    pub(super) fn load_settings(&mut self) {
        self.sent.push(format!("the settings are {:?}", self.settings));
        let channels = self.settings.iter().filter_map(|setting| match setting {
            Setting::Declared(name) => Some(DeclaredChannel { name: (*name).into(), topic: String::new() }),
            _ => None,
        });
        self.room.settings.channels = channels.collect();
        self.room.reconfigure(|config| configure(config, &self.settings));
    }
}

/// Returns a duration that ends during the given number of [`Step::ResumeWindowPasses`](super::Step).
pub(super) fn lifetime_ms(windows: u64) -> u64 {
    windows * RESUME_WINDOW_MS - 60_000
}

fn configure(config: &mut SessionConfig, settings: &BTreeSet<Setting>) {
    config.account_required = settings.contains(&Setting::Required);
    config.guest_account = settings.contains(&Setting::SharedPassword).then(|| SHARED.into());
    config.server_operators = vec![SERVER_OPERATOR.into()];
    config.channel_operators.clear();
    let admins = json!([{"claims": {"groups": ["Admins"]}}]);
    let recheck_after = Span::from_secs(lifetime_ms(CLAIM_LIFETIME_WINDOWS) / 1000);
    let mut accounts =
        json!({"oidc": {"issuer": "https://login.test", "clientId": "chat", "recheckAfter": recheck_after}});
    let mut channels = Vec::new();
    for setting in settings {
        match *setting {
            Setting::ServerOperator(account) => config.server_operators.push(account.into()),
            Setting::ChannelOperator(channel, account) => {
                config.channel_operators.entry(channel.into()).or_default().push(account.into());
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
    config.sign_in_rules = SignInRules::from_config(&node);
}
