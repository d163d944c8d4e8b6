//! The built-in IRC services, `NickServ` and `ChanServ`.

use chat_protocol::casemap;

/// A built-in IRC service. Its nick is reserved.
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

    /// Returns the service that a message target refers to. Accepts both `nick` and `nick@server`.
    pub(crate) fn from_target(target: &str) -> Option<Self> {
        let nick = target.split_once('@').map_or(target, |(nick, _)| nick);
        [Self::NickServ, Self::ChanServ]
            .into_iter()
            .find(|service| casemap::eq_ignore_case(service.name(), nick))
    }
}
