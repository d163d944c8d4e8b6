//! Assigns each client its node, its channels and its role. The benchmark and its client processes derive the same
//! assignments from a client's index.

use clap::ValueEnum;
use serde::{Deserialize, Serialize};

pub(super) const SMALL_CHANNEL_SIZE: usize = 20;
/// The declared channel that contains all clients.
pub(super) const LARGE_CHANNEL: &str = "#town";

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
pub(super) enum Layout {
    /// The baseline: channels of 20. A broadcast is one message to each channel.
    Small,
    /// One channel that contains all clients.
    Ordinary,
    /// One channel with mode `u` that contains all clients.
    Auditorium,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Role {
    /// Stays until the end. Each channel's writer has this role.
    Resident,
    /// Quits and returns, in the churn phase and while a killed node's clients are away.
    Visitor,
    /// Belongs to the third of the clients that quit at once.
    Leaver,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Plan {
    pub(super) clients: usize,
    pub(super) nodes: usize,
    pub(super) layout: Layout,
    /// Whether the members of the large channel also join their small channels, in which no client writes.
    pub(super) adds_small_channels: bool,
    pub(super) visible_percent: u8,
}

impl Plan {
    /// Returns the index of the node that the kill phase kills, or `None` if there is only one node.
    pub(super) fn killed_node(&self) -> Option<usize> {
        (self.nodes > 1).then(|| self.nodes - 1)
    }

    pub(super) fn first_node(&self, client: usize) -> usize {
        client % self.nodes
    }

    pub(super) fn loses_node(&self, client: usize) -> bool {
        self.killed_node() == Some(self.first_node(client))
    }

    /// Returns the node of a client after the kill. The killed node's clients are spread over all other nodes.
    pub(super) fn node_after_kill(&self, client: usize) -> usize {
        if self.loses_node(client) { client / self.nodes % (self.nodes - 1) } else { self.first_node(client) }
    }

    pub(super) fn role(&self, client: usize) -> Role {
        // This sum cycles through all roles both within a node and within a small channel.
        match (client / self.nodes + client % self.nodes) % 9 {
            2 | 5 | 8 => Role::Leaver,
            1 if !self.loses_node(client) => Role::Visitor,
            _ => Role::Resident,
        }
    }

    pub(super) fn clients_with(&self, role: Role) -> impl Iterator<Item = usize> {
        (0..self.clients).filter(move |client| self.role(*client) == role)
    }

    /// Returns the client's channels. The first channel receives the broadcasts.
    pub(super) fn channels(&self, client: usize) -> Vec<String> {
        let small = format!("#room{}", client / SMALL_CHANNEL_SIZE);
        match self.layout {
            Layout::Small => vec![small],
            _ if self.adds_small_channels => vec![LARGE_CHANNEL.to_owned(), small],
            _ => vec![LARGE_CHANNEL.to_owned()],
        }
    }

    /// Returns whether the client sends its channel's broadcasts. That is the first member which never disconnects.
    pub(super) fn is_writer(&self, client: usize) -> bool {
        let first_member =
            if self.layout == Layout::Small { client - client % SMALL_CHANNEL_SIZE } else { 0 };
        (first_member..).find(|member| self.role(*member) == Role::Resident && !self.loses_node(*member))
            == Some(client)
    }

    pub(super) fn has_visible_tab(&self, client: usize) -> bool {
        client % 100 < self.visible_percent.into()
    }
}

/// Returns the nick of a client, which is also the name of its account. All nicks have the same length, which fits
/// ngircd's limit of nine characters.
pub(super) fn nick(client: usize) -> String {
    format!("m{client:07}")
}
