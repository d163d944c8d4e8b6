//! Compatibility of the command line and of the requests to nodes.

use clap::CommandFactory;
use contract::status::UnsafeRecoveryRequest;
use released::name_lists;

use crate::{nodes::NodeRequest, process::cli::Cli};

#[test]
fn command_lines_of_the_previous_release_are_still_accepted() {
    released::command::check(Cli::command());
}

#[test]
fn nodes_of_the_previous_release_understand_the_requests() {
    let unsafe_recovery = UnsafeRecoveryRequest { member: "c0ffee".into(), abandoned_cluster: "beef".into() };
    let requests = [
        NodeRequest::Bootstrap { member: "c0ffee" },
        NodeRequest::Remove { member: "c0ffee" },
        NodeRequest::UnsafeRecovery(&unsafe_recovery),
    ];
    let sent = requests.map(|request| {
        let (method, path, body) = request.to_http_parts();
        format!("{method} {path} {}\n", String::from_utf8_lossy(&body))
    });
    released::check("orders.txt", &sent.concat(), name_lists::removed_lines);
}
