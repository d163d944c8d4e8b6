//! A user with sessions on two nodes, which no random client has. Hints must reach both.

use chat_state::hint::Hint;

use crate::{
    client_link::Link,
    node::LogBackend,
    violation::{Violation, ensure},
    world::World,
};

const LAPTOP: usize = 0;
const PHONE: usize = 1;
const ANSWER_WITHIN_MS: u64 = 10_000;

/// The sender with its lines, and the reader with a part of what it must get.
const CONVERSATION: [(usize, &str, usize, &str); 8] = [
    (LAPTOP, "NICK twin\r\nUSER twin 0 * :twin", LAPTOP, " 001 "),
    (LAPTOP, "REGISTER twin * correct-horse", LAPTOP, "REGISTER SUCCESS"),
    (LAPTOP, "JOIN #twin", LAPTOP, " 366 "),
    (
        PHONE,
        "CAP REQ draft/read-marker\r\nPASS correct-horse\r\nNICK twin\r\nUSER twin 0 * :twin\r\nCAP END",
        PHONE,
        " 366 ",
    ),
    (PHONE, "PRIVMSG #twin :first", LAPTOP, ":first"),
    (LAPTOP, "PRIVMSG #twin :second", PHONE, ":second"),
    (LAPTOP, "PRIVMSG twin :third", PHONE, ":third"),
    (LAPTOP, "MARKREAD #twin timestamp=2020-01-01T00:00:00.000Z", PHONE, "timestamp=2020"),
];

impl World {
    pub(crate) fn check_second_session(&mut self) -> Result<(), Violation> {
        let has_hints = self.plan.has_hints && self.reference.lowest_level() >= Hint::SINCE;
        if !matches!(&self.backend, LogBackend::Store(store) if !store.has_lost())
            || !has_hints
            || self.plan.nodes < 2
        {
            return Ok(());
        }
        self.run_until(|world| world.is_settled())?;
        let mut links = [LAPTOP, PHONE].map(|slot| {
            let node = self.node_slots[slot].node.as_mut().expect("the room is up");
            Link::open(node, slot, self.clients.len(), &mut self.env)
        });
        for (sender, lines, reader, expected) in CONVERSATION {
            self.run_until(|world| world.is_up())?;
            links[sender].send(format!("{lines}\r\n").as_bytes());
            let (mut output, end_ms) = (String::new(), self.env.now_ms() + ANSWER_WITHIN_MS);
            while !output.contains(expected) {
                ensure!(
                    self.env.now_ms() < end_ms,
                    Liveness,
                    "{expected:?} does not follow {lines:?}: {output}"
                );
                output += &links.each_mut().map(|link| self.exchange(link))[reader];
                self.run_for(20)?;
            }
        }
        Ok(())
    }

    /// Lets the node read what was sent, and returns its output.
    fn exchange(&mut self, link: &mut Link) -> String {
        let node = self.node_slots[link.slot].node.as_mut().expect("the faults have stopped");
        while link.can_be_read(node) {
            link.read(node, &mut self.env);
        }
        let worker = &mut node.sim_workers[link.worker].worker;
        let output = String::from_utf8_lossy(worker.output(link.connection)).into_owned();
        worker.consume(link.connection, output.len());
        if output.contains("PING ") {
            link.send(b"PONG twin\r\n");
        }
        output
    }
}
