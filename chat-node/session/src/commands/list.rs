//! The LIST command, including the ELIST search conditions.

use chat_protocol::{
    Folded, Line, LineWriter,
    list::{ChannelSummary, ListRequest},
    mask::has_wildcard,
    numeric,
};
use chat_state::channels::{Channel, ChannelShard};

use crate::{
    commands::{channel::is_channel_visible, long_reply::WorkBudget},
    replicas::Replicas,
    request::Request,
    worker::Worker,
};

const MINUTE_MS: u64 = 60_000;

impl Request<'_> {
    pub(crate) fn list(&mut self, line: &Line<'_>) {
        // Names and conditions may be two parameters, or one.
        let asked = line.params.iter().take(2).copied().collect::<Vec<_>>().join(",");
        let request = ListRequest::parse(Some(&asked));
        self.send_numeric_with_text(numeric::RPL_LISTSTART, &["Channel"], numeric::RPL_LISTSTART.text());
        let client = self.client_name();
        let mut reply = self.new_long_reply();
        let budget = WorkBudget::new();
        let shown = self
            .worker
            .replicas
            .list_candidates(&request)
            .take_while(|channel| {
                budget.try_spend(WorkBudget::SCAN_COST + request.matching_cost(channel.name.len()))
            })
            .filter(|channel| is_channel_visible(channel, Some(self.identity.user)))
            .filter(|channel| {
                !self.worker.replicas.shard(channel.id.shard).is_empty_and_awaiting_deletion(channel)
            })
            .filter(|channel| request.accepts(&self.worker.channel_summary(channel)));
        for channel in shown {
            let topic = channel.topic.as_ref().map_or("", |topic| &topic.text);
            let fits = reply.add_with_budget(&budget, |out| {
                LineWriter::begin(out)
                    .numeric(&self.worker.config.server_name, numeric::RPL_LIST, &client)
                    .param(&channel.name)
                    .param_display(channel.members.len())
                    .trailing(topic);
            });
            if !fits {
                break;
            }
        }
        let reply = reply.finish_search(&budget);
        self.send_long_reply("LIST", reply);
        self.send_numeric(numeric::RPL_LISTEND, &[]);
    }
}

impl Worker {
    fn channel_summary<'a>(&self, channel: &'a Channel) -> ChannelSummary<'a> {
        let minutes_ago = |at_ms: u64| self.now.unix_ms.saturating_sub(at_ms) / MINUTE_MS;
        ChannelSummary {
            name: &channel.name,
            members: u32::try_from(channel.members.len()).unwrap_or(u32::MAX),
            created_minutes_ago: minutes_ago(channel.created_ms),
            topic_minutes_ago: channel.topic.as_ref().map(|topic| minutes_ago(topic.at_ms)),
        }
    }
}

impl Replicas {
    /// Returns the channels to search for a LIST request.
    ///
    /// If the request lists channel names without wildcards, these are the listed channels. Otherwise they
    /// are all channels.
    fn list_candidates<'a>(
        &'a self,
        request: &ListRequest<'a>,
    ) -> Box<dyn Iterator<Item = &'a Channel> + 'a> {
        if request.names.is_empty() || request.names.iter().any(|name| has_wildcard(name)) {
            return Box::new(self.channels().iter().flat_map(ChannelShard::channels));
        }
        let mut names: Vec<Folded> = request.names.iter().map(|name| Folded::new(name)).collect();
        names.sort_unstable();
        names.dedup();
        Box::new(
            names
                .into_iter()
                .filter_map(|name| self.shard(self.shard_of(name.as_str())).channel_by_name(name.as_str())),
        )
    }
}
