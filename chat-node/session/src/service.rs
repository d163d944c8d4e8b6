//! `NickServ` and `ChanServ`.

use chat_protocol::casemap;

/// A part of the server that answers to a nick, which nobody can have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Service {
    /// Manages accounts.
    NickServ,
    /// Manages registered channels.
    ChanServ,
}

impl Service {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::NickServ => "NickServ",
            Self::ChanServ => "ChanServ",
        }
    }

    /// The service that a message is for, also as `nick@server`.
    pub(crate) fn named(target: &str) -> Option<Self> {
        let nick = target.split_once('@').map_or(target, |(nick, _)| nick);
        [Self::NickServ, Self::ChanServ].into_iter().find(|service| casemap::same(service.name(), nick))
    }
}
