//! Compares what clients can find out about users, channels, members and ranks with the model.

use std::collections::{BTreeMap, BTreeSet};

use crate::rights::{
    clients::{Received, contains_line, quote},
    run::{Run, Violation, require},
    steps::{Device, NICKS, Name, Rank},
};

impl Run {
    /// Checks which users are online, and whether the client is a server operator.
    pub(crate) fn check_users(&mut self, device: Device) -> Result<(), Violation> {
        let reply = self.clients.ask(device, &format!("ISON {}", NICKS.join(" ")));
        let online: BTreeSet<_> = self.model.presences.values().map(|presence| presence.nick).collect();
        require(words(&reply, "303", 1) == online, "only admitted users stay in the room", || {
            format!("expected {online:?}, got{}", quote(&reply))
        })?;
        let reply = self.clients.ask(device, "KILL nobody");
        let is_operator = self.model.presence_of(device).operator_account.is_some();
        require(
            contains_line(&reply, "481", &[]) != is_operator,
            "server operator status ends with its source",
            || format!("{device:?} expected {is_operator}, got{}", quote(&reply)),
        )
    }

    /// Checks the members of a channel and their ranks, as `NAMES` shows them.
    pub(crate) fn check_names(&mut self, device: Device, name: Name) -> Result<(), Violation> {
        let Some(expected) = self.visible_members(device, name) else { return Ok(()) };
        let reply = self.clients.ask(device, &format!("NAMES {name}"));
        let listed: BTreeMap<_, _> = words(&reply, "353", 3).into_iter().map(split_prefix).collect();
        let details = || format!("{device:?} expected {expected:?} in {name}, got{}", quote(&reply));
        require(listed.keys().eq(expected.keys()), "NAMES lists the members of a visible channel", details)?;
        require(listed == expected, "a rank starts and ends with its source", details)
    }

    /// Checks the other commands that reveal a channel, its topic or its members.
    pub(crate) fn check_visibility(&mut self, device: Device, name: Name) -> Result<(), Violation> {
        let Some(is_visible) = self.model.is_visible(device, name) else { return Ok(()) };
        let members = self.model.members(name);
        let nicks: BTreeSet<_> = members.keys().copied().filter(|_| is_visible).collect();
        let is_member = self.model.channel_history(device, name).is_some();
        let mut check = |query: String, is_expected: &dyn Fn(&[Received]) -> bool| {
            let reply = self.clients.ask(device, &query);
            require(is_expected(&reply), "only visible channels reveal their topic and members", || {
                format!(
                    "{device:?} expected visibility {is_visible} and {nicks:?} for {query}, got{}",
                    quote(&reply)
                )
            })
        };
        check(format!("TOPIC {name}"), &|reply| {
            ["331", "332"].iter().any(|numeric| contains_line(reply, numeric, &[])) == is_visible
        })?;
        check(format!("WHO {name}"), &|reply| words(reply, "352", 5) == nicks)?;
        check(format!("MEMBERS {name}"), &|reply| {
            let listed = words(reply, "MEMBER", 1);
            listed == nicks || (!is_member && listed.is_empty())
        })?;
        // Unspecified: whether an empty channel is listed.
        if !is_visible || !members.is_empty() {
            check("LIST".into(), &|reply| words(reply, "322", 1).contains(name) == is_visible)?;
        }
        if let Some(nick) = members.keys().cycle().nth(self.steps.len()) {
            check(format!("WHOIS {nick}"), &|reply| {
                words(reply, "319", 2).iter().any(|word| word.ends_with(name)) == is_visible
            })?;
        }
        Ok(())
    }

    fn visible_members(&self, device: Device, name: Name) -> Option<BTreeMap<Name, Option<Rank>>> {
        Some(if self.model.is_visible(device, name)? { self.model.members(name) } else { BTreeMap::new() })
    }
}

/// Returns the words in the parameter at `index` of all lines with the command `verb`.
fn words<'a>(reply: &'a [Received], verb: &str, index: usize) -> BTreeSet<&'a str> {
    let params = reply.iter().filter_map(|line| Some(line.params_after(verb, &[])?[index]));
    params.flat_map(str::split_whitespace).collect()
}

fn split_prefix(word: &str) -> (&str, Option<Rank>) {
    let prefixes =
        [('+', Rank::Voice), ('%', Rank::HalfOp), ('@', Rank::Op), ('&', Rank::Admin), ('~', Rank::Founder)];
    let ranked =
        prefixes.into_iter().find_map(|(prefix, rank)| Some((word.strip_prefix(prefix)?, Some(rank))));
    ranked.unwrap_or((word, None))
}
