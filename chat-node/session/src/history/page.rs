//! Builds the response to a CHATHISTORY query from a page of texts, reactions and redactions. A topic change counts
//! as a text.
//!
//! A page that is too large is shortened at the end that is farthest from the query's anchor, so that the next
//! page continues without a gap. The exception is a flood of reactions, which would leave too few texts. The
//! excess reactions are then omitted.

use std::collections::BTreeMap;

use chat_state::{
    channels::history::{MAX_PAGE_EVENTS_PER_KIND, PageRange, Record},
    command::MessageKind,
};

use crate::{
    clients::context::CommandContext,
    history::reply::{MORE_TAG, OUTPUT_FULL_MESSAGE, encode_history_record, send_history_batch},
};

/// The IRCv3 tag of a line that accompanies the preceding message, followed by the tag separator.
const CONTEXT_TAG: &[u8] = b"draft/chathistory-context;";

/// Tag of a batch that lacks some of the reactions from its period.
const REACTIONS_OMITTED_TAG: &str = "chatroom.dev/reactions-omitted";

/// Number of texts that reactions never displace from a page. Some clients take a page with few texts for the
/// end of the history.
const MIN_PAGE_TEXTS: usize = 50;

/// Limits the reactions of a page to a third of the output buffer. A whole response may fill half
/// of the buffer, which leaves a sixth for the texts.
const REACTION_BYTES_DIVISOR: usize = 3;

/// The part of a page that fits into a response.
#[derive(Default)]
struct EncodedPage {
    /// The encoded records, by their index in the page.
    lines: BTreeMap<usize, Vec<u8>>,
    is_shortened: bool,
    omits_reactions: bool,
}

/// Sends `records`, the result of a query for `range` in the conversation `name`. Returns an error message
/// if not even one record fits into the output buffer.
pub(super) fn send_history_page<Who>(
    cx: &mut CommandContext<'_, Who>,
    name: &str,
    range: PageRange,
    records: &[Record],
) -> Result<(), String> {
    let origin = range.origin_in(records);
    let page = encode_page(cx, name, records, origin);
    if page.lines.is_empty() && !records.is_empty() {
        return Err(OUTPUT_FULL_MESSAGE.to_owned());
    }
    let mut tags = Vec::new();
    tags.extend(page.is_shortened.then_some((MORE_TAG, "")));
    tags.extend(page.omits_reactions.then_some((REACTIONS_OMITTED_TAG, "")));
    let lines = group_reactions_with_parents(page.lines, records, origin);
    send_history_batch(cx, "chathistory", Some(name), &tags, &lines);
    Ok(())
}

/// Encodes `records` outwards from the index `origin`, until the response is full.
fn encode_page<Who>(
    cx: &CommandContext<'_, Who>,
    name: &str,
    records: &[Record],
    origin: usize,
) -> EncodedPage {
    let mut order: Vec<usize> = (0..records.len()).collect();
    order.sort_by_key(|index| index.abs_diff(origin));
    let max_reaction_bytes = cx.room.config.limits.max_waiting_output / REACTION_BYTES_DIVISOR;
    let mut required_texts =
        records.iter().filter(|record| record.counts_against_page_limit()).count().min(MIN_PAGE_TEXTS);
    let mut capacity = cx.reply_capacity();
    let (mut reactions, mut reaction_bytes, mut redactions) = (0, 0, 0);
    let mut page = EncodedPage::default();
    for index in order {
        let record = &records[index];
        let is_reaction = record.kind() == Some(MessageKind::Tagmsg);
        let is_excess_reaction =
            is_reaction && (reactions == MAX_PAGE_EVENTS_PER_KIND || reaction_bytes >= max_reaction_bytes);
        if is_excess_reaction && required_texts > 0 {
            page.omits_reactions = true;
            continue;
        }
        let line = encode_history_record(cx, name, record, false);
        let bytes = line.len() + if is_reaction { CONTEXT_TAG.len() } else { 0 };
        // Ending the page as early as possible leaves the remaining reactions to the next page.
        let ends_for_reactions = required_texts == 0 && (is_excess_reaction || page.omits_reactions);
        if ends_for_reactions || redactions == MAX_PAGE_EVENTS_PER_KIND || bytes > capacity {
            page.is_shortened = true;
            break;
        }
        capacity -= bytes;
        page.lines.insert(index, line);
        if is_reaction {
            reactions += 1;
            reaction_bytes += bytes;
        } else if record.counts_against_page_limit() {
            required_texts = required_texts.saturating_sub(1);
        } else {
            redactions += 1;
        }
    }
    page
}

/// Concatenates the encoded `records` in order, except that a reaction to a text in the page follows that text
/// and gets the [`CONTEXT_TAG`].
///
/// The latest record of a page that was read forwards stays last, because clients continue from the last line.
fn group_reactions_with_parents(
    lines: BTreeMap<usize, Vec<u8>>,
    records: &[Record],
    origin: usize,
) -> Vec<u8> {
    let cursor = lines.keys().next_back().copied().filter(|last| *last >= origin);
    let mut groups: Vec<Vec<u8>> = Vec::with_capacity(lines.len());
    let mut groups_by_position: BTreeMap<(u32, u64), usize> = BTreeMap::new();
    for (index, line) in lines {
        let record = &records[index];
        if record.kind() == Some(MessageKind::Tagmsg)
            && Some(index) != cursor
            && let Some(parent) = record.referenced_msgids().next()
            && let Some(group) = groups_by_position.get(&(parent.stream.shard, parent.position))
            && let Some(tags_and_body) = line.strip_prefix(b"@")
        {
            groups[*group].extend([b"@", CONTEXT_TAG, tags_and_body].concat());
            continue;
        }
        if record.is_text() {
            groups_by_position.insert((record.source.0.into(), record.event.position.0), groups.len());
        }
        groups.push(line);
    }
    groups.concat()
}
