//! The part of the sample scenario that covers display names, and usernames that are not nicks.

use std::net::SocketAddr;

use super::{resumable_client::ResumableClient, sample_provider::SampleProvider};

const CHOSEN_NAME: &str = "王伟";

/// Creates two accounts with display names from the identity provider. The first user then chooses another name.
pub(super) fn write_day(node: SocketAddr, day: u32, provider: &SampleProvider) {
    let mut client = provider.sign_in(node, &account(day), &username(day), "setname");
    client.send_and_wait(&format!("SETNAME :{CHOSEN_NAME}"), CHOSEN_NAME);
    client.quit("");
    provider.sign_in(node, &format!("zoe{day}"), &format!("zoë{day}"), "").quit("");
}

/// Checks the display names of the first `days`, and that the room knows which username each nick came from.
pub(super) fn check(node: SocketAddr, days: u32, provider: &SampleProvider) {
    let mut guest = ResumableClient::register(node, "biographer", "");
    for day in 1..=days {
        for (account, name) in [(account(day), CHOSEN_NAME), (format!("zoe{day}"), &format!("zoë{day}"))] {
            let profile = guest.send_and_wait_any(&format!("PROFILE {account}"), &[" PROFILE "]);
            assert!(profile.ends_with(&format!("PROFILE {account} * :{name}")), "{profile}");
        }
        // Without the stored hash of the username, this user would get a new account with a suffix.
        let reply = provider.sign_in_as_other_subject(node, &username(day));
        assert!(
            reply.contains("belongs to somebody else"),
            "another subject with the same username signs in: {reply}"
        );
    }
}

fn account(day: u32) -> String {
    format!("bjorn{day}")
}

fn username(day: u32) -> String {
    format!("björn{day}")
}
