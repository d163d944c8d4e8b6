//! The part of the sample scenario that covers suspensions, revoked tokens, kicks of accounts, and rights that end with
//! their source.

use std::net::SocketAddr;

use super::{
    members::{PASSWORD, become_server_operator, connect_with_new_account},
    resumable_client::ResumableClient,
    sample_provider::SampleProvider,
};
use crate::client::Client;

/// A declared channel, which has an access list although it is not registered.
const DECLARED_CHANNEL: &str = "#deploys";

pub(super) fn write_day(node: SocketAddr, day: u32, provider: &SampleProvider) {
    let mut operator = ResumableClient::register(node, "warden", "");
    become_server_operator(&mut operator);

    connect_with_new_account(node, &format!("leaver{day}")).quit("");
    for account in [format!("exile{day}"), format!("nomad{day}")] {
        provider.sign_in(node, &account, &account, "").quit("");
    }
    operator.send_and_wait(&format!("NICKSERV SUSPEND leaver{day}"), "is suspended");
    operator.send_and_wait(&format!("NICKSERV SUSPEND exile{day}"), "is suspended");
    operator.send_and_wait(&format!("NICKSERV DROP nomad{day}"), "is deleted");

    let (vault, analyst, intruder) =
        (format!("#vault-{day}"), format!("analyst{day}"), format!("intruder{day}"));
    let mut keeper = connect_with_new_account(node, &format!("keyholder{day}"));
    let mut listed = connect_with_new_account(node, &analyst);
    let mut kicked = connect_with_new_account(node, &intruder);
    keeper.run([&*format!("JOIN {vault}"), &format!("CHANSERV KEEP {vault}"), &format!("MODE {vault} +is")]);
    keeper.send_and_wait(&format!("CHANSERV ACCESS {vault} ADD {analyst} VOICE"), "now has the rank");
    keeper.send_and_wait(&format!("CHANSERV ACCESS {vault} ADD {intruder} VOICE"), "now has the rank");
    listed.send_and_wait(&format!("JOIN {vault}"), &format!("+v {analyst}"));
    kicked.send_and_wait(&format!("JOIN {vault}"), &format!("+v {intruder}"));
    keeper.send_and_wait(&format!("KICK {vault} {intruder}"), " KICK ");
    // With always-on, the membership that depends on the access list is part of the sample.
    listed.send_and_wait("NICKSERV SET ALWAYS-ON ON", " NOTICE ");
    listed.drop_connection();
    operator
        .send_and_wait(&format!("CHANSERV ACCESS {DECLARED_CHANNEL} ADD {intruder} OP"), "now has the rank");
    for client in [keeper, kicked, operator] {
        client.quit("");
    }
}

/// Checks that the rights which ended on the first `days` have not returned, and that the others can still end.
pub(super) fn check(node: SocketAddr, days: u32, provider: &SampleProvider) {
    for day in 1..=days {
        let mut leaver = Client::connect(node);
        leaver.send(&format!("PASS leaver{day}:{PASSWORD}\r\nNICK leaver{day}\r\nUSER leaver 0 * :Leaver"));
        leaver.wait("Your account is suspended");
        // Revocations belong to the identity, whatever its current username is.
        for (subject, is_accepted) in [("exile", false), ("nomad", false), ("stranger", true)] {
            let (subject, username) = (format!("{subject}{day}"), format!("renamed-{subject}{day}"));
            assert_eq!(provider.accepts_token(node, &subject, &username), is_accepted, "{subject}");
        }

        let (vault, intruder) = (format!("#vault-{day}"), format!("intruder{day}"));
        let mut kicked = ResumableClient::sign_in(node, &intruder, PASSWORD);
        kicked.send_and_wait(&format!("JOIN {vault}"), " 473 ");
        kicked.send_and_wait(&format!("JOIN {DECLARED_CHANNEL}"), &format!("+o {intruder}"));
        kicked.quit("");

        let mut keeper = ResumableClient::sign_in(node, &format!("keyholder{day}"), PASSWORD);
        keeper.run([&*format!("JOIN {vault}")]);
        keeper.send_and_wait(
            &format!("CHANSERV ACCESS {vault} DEL analyst{day}"),
            &format!("KICK {vault} analyst{day} "),
        );
        keeper.quit("");
    }
}
