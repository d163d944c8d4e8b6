//! Compares the access that needs no connection with the model: HTTP authentication and push notifications.

use std::collections::BTreeSet;

use chat_session::{
    FileOperation, HttpCredentials, PushAddressees, PushMessage, RecipientScan, ScanStage, Worker,
    derive_password_keys, hash_token,
};

use crate::{
    harness::room::verify_token,
    rights::{
        clients::push_endpoint,
        run::{Run, Violation, require},
        steps::PROVIDED,
    },
};

/// Number of the latest messages for which pushes are checked. A push can be retried long after its message.
const RETRIED_PUSHES: usize = 3;

impl Run {
    /// Tries all passwords, tokens of the provider and resume tokens that clients have.
    pub(crate) fn check_http(&mut self) -> Result<(), Violation> {
        let (model, secrets, room) = (&self.model, &self.clients.secrets, &mut self.clients.room);
        let host = format!("uploader{}.example", self.steps.len());
        let mut attempts = Vec::new();
        let valid = model.accounts_with_valid_password();
        for name in model.accounts.values().filter(|account| account.has_password).map(|account| account.name)
        {
            let (salt, iterations) = room
                .worker
                .http_password_parameters(FileOperation::Upload, &host, name, room.now)
                .unwrap_or(([0; 16], 1));
            let keys = derive_password_keys(&secrets.password(name), salt, iterations);
            let credentials = HttpCredentials::Password { account: name.into(), keys };
            attempts.push((format!("the password of {name}"), credentials, valid.contains(name)));
        }
        for (owner, claims) in &model.tokens.of_provider {
            let user = verify_token(&secrets.provider_tokens[owner]).expect("a well-formed token");
            let is_valid = model.account_named(PROVIDED).is_some() && model.accepts_claims(PROVIDED, *claims);
            attempts.push((
                format!("the provider's token of {owner:?}"),
                HttpCredentials::ProviderUser(user),
                is_valid,
            ));
        }
        for (device, token) in &secrets.resume_tokens {
            let is_valid =
                model.sessions.contains_key(device) && model.is_admitted(model.presence_of(*device).user);
            let may_download =
                model.sessions.contains_key(device) && model.may_stay(model.presence_of(*device));
            let reader = room.worker.reader_of_session(&host, &hash_token(token), room.now);
            require(
                reader.is_ok() == may_download,
                "a session downloads files only while it is admitted",
                || format!("the resume token of {device:?} gave {reader:?}"),
            )?;
            attempts.push((
                format!("the resume token of {device:?}"),
                HttpCredentials::ResumeToken(token.clone()),
                is_valid,
            ));
        }
        attempts.into_iter().try_for_each(|(description, credentials, is_valid)| {
            let result = room.worker.authenticate_http(FileOperation::Upload, &host, &credentials, room.now);
            require(
                result.is_ok() == is_valid,
                "HTTP accepts the credentials that sign in, and no others",
                || format!("{description} gave {result:?}"),
            )
        })
    }

    pub(crate) fn check_pushes(&mut self) -> Result<(), Violation> {
        for (number, message) in self.clients.push_messages.iter().rev().take(RETRIED_PUSHES) {
            let expected: BTreeSet<_> =
                self.model.push_recipients(*number).into_iter().map(push_endpoint).collect();
            let pushed = authorized_endpoints(&self.clients.room.worker, message);
            require(pushed == expected, "pushes reach the readers' devices, and no others", || {
                format!("message {number}: expected {expected:?}, got {pushed:?}")
            })?;
            if !pushed.is_empty() {
                self.decisive.insert("a push".to_owned());
            }
        }
        Ok(())
    }
}

/// Finds and authorizes the recipients of a broadcast, as the push thread does.
fn authorized_endpoints(worker: &Worker, message: &PushMessage) -> BTreeSet<String> {
    let mut scan =
        RecipientScan::new(message, PushAddressees { is_broadcast: true, ..PushAddressees::default() });
    let piece = worker.read_push_recipients([&mut scan]);
    assert_eq!(scan.stage(), ScanStage::Finished, "a small channel needs one piece");
    let mut endpoints = BTreeSet::new();
    for recipient in piece.recipients.iter().flatten() {
        for target in &recipient.targets {
            let authorized =
                worker.authorize_push(recipient.account, &target.endpoint, message, message.time_ms);
            endpoints.extend(authorized.map(|target| target.endpoint.clone()));
        }
    }
    endpoints
}
