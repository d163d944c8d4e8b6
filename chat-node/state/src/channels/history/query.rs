//! A page of a conversation, as CHATHISTORY asks for it. The parts of a direct conversation are merged by time.

use std::{cmp::Ordering, ops::ControlFlow};

use super::{
    Direction::{self, Backward, Forward},
    Events, Part, Record, Scan, Segments, Window,
    part::DetachedPart,
};
use crate::ids::{Position, ShardId};

/// A place in a conversation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Anchor {
    /// By msgid. The message need not exist any more.
    Message { source: ShardId, position: Position },
    /// Unix milliseconds.
    Time(u64),
}

/// The messages at the anchors are left out, except by `Around`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Page {
    Before(Anchor),
    After(Anchor),
    /// The newest messages; with an anchor, only those after it.
    Latest(Option<Anchor>),
    Around(Anchor),
    /// Begins at the first anchor, which may be the later one.
    Between(Anchor, Anchor),
    /// The message at this position of its part.
    Only(Position),
}

/// It reads the conversation as it was when the query was made, on any thread.
#[derive(Clone, Debug)]
pub struct Query {
    parts: Vec<DetachedPart>,
    page: Page,
    limit: usize,
    max_messages: u64,
    events: Events,
}

/// The order of messages in different parts: time, then the shard that keeps them, then the position there.
type Place = (u64, ShardId, Position);

/// A place between two messages.
#[derive(Clone, Copy)]
struct Cut {
    /// That of the next message.
    place: Place,
    /// In the parts that this shard has numbered the position decides alone, whatever its clock did.
    msgid: Option<(ShardId, Position)>,
}

impl Cut {
    const START: Self = Self::at_time(0);
    const END: Self = Self::at_time(u64::MAX);

    const fn at_time(time_ms: u64) -> Self {
        Self { place: (time_ms, ShardId::DIRECTORY, Position(0)), msgid: None }
    }

    fn position_in(self, part: &DetachedPart) -> Option<Position> {
        self.msgid.filter(|(source, _)| *source == part.source()).map(|(_, position)| position)
    }

    /// None where the position decides.
    fn place_in(self, part: &DetachedPart) -> Option<(u64, Position)> {
        let (time_ms, shard, at) = self.place;
        self.position_in(part).is_none().then_some(match part.shard.cmp(&shard) {
            Ordering::Less => (time_ms.saturating_add(1), Position(0)),
            Ordering::Equal => (time_ms, at),
            Ordering::Greater => (time_ms, Position(0)),
        })
    }
}

struct NoSegments;

impl Segments for NoSegments {
    type Error = ();

    fn scan(&self, _: &Scan, _: &mut dyn FnMut(&Record) -> ControlFlow<()>) -> Result<(), ()> {
        Err(())
    }
}

impl Query {
    /// Of all parts together, the newest `max_messages` exist: each shard limits only its own.
    pub fn new<'a>(
        parts: impl IntoIterator<Item = Part<'a>>,
        page: Page,
        limit: usize,
        max_messages: u32,
    ) -> Self {
        let parts = parts.into_iter().filter_map(|part| part.detach()).collect();
        Self { parts, page, limit, max_messages: max_messages.into(), events: Events::ALL }
    }

    /// Leaves out the other records, which then do not count against the limit.
    #[must_use]
    pub fn with(self, events: Events) -> Self {
        Self { events, ..self }
    }

    /// The answer, unless it needs a segment.
    pub fn answer_from_memory(&self) -> Option<Vec<Record>> {
        self.answer(&NoSegments).ok()
    }

    /// The messages, oldest first.
    pub fn answer<S: Segments>(&self, segments: &S) -> Result<Vec<Record>, S::Error> {
        let oldest_ms = oldest_of_newest(&self.parts, self.max_messages, segments)?;
        let reader = Reader { parts: &self.parts, segments, oldest_ms, events: self.events };
        let limit = self.limit;
        match self.page {
            Page::Before(at) => reader.take((Cut::START, reader.cuts(at)?.0), Backward, limit),
            Page::After(at) => reader.take((reader.cuts(at)?.1, Cut::END), Forward, limit),
            Page::Latest(None) => reader.take((Cut::START, Cut::END), Backward, limit),
            Page::Latest(Some(at)) => reader.take((reader.cuts(at)?.1, Cut::END), Backward, limit),
            Page::Around(at) => {
                // If there are too few messages on one side, the other side fills the limit.
                let (middle, _) = reader.cuts(at)?;
                let mut later = reader.take((middle, Cut::END), Forward, limit)?;
                let wanted = limit - later.len().min(limit - limit / 2);
                let mut page = reader.take((Cut::START, middle), Backward, wanted)?;
                later.truncate(limit - page.len());
                page.append(&mut later);
                Ok(page)
            }
            Page::Only(position) => {
                let window = Window {
                    positions: position..Position(position.0.saturating_add(1)),
                    events: self.events,
                    ..Window::ALL
                };
                let found = self.parts.iter().map(|part| part.take(&window, Forward, 1, segments));
                Ok(found.collect::<Result<Vec<_>, _>>()?.concat())
            }
            Page::Between(from, to) => {
                let (from, to) = (reader.cuts(from)?, reader.cuts(to)?);
                let forward = reader.take((from.1, to.0), Forward, limit)?;
                if forward.is_empty() { reader.take((to.1, from.0), Backward, limit) } else { Ok(forward) }
            }
        }
    }
}

struct Reader<'a, S> {
    parts: &'a [DetachedPart],
    segments: &'a S,
    /// Older messages are beyond the limit on their number.
    oldest_ms: u64,
    events: Events,
}

impl<S: Segments> Reader<'_, S> {
    /// The cuts before and after an anchor.
    fn cuts(&self, anchor: Anchor) -> Result<(Cut, Cut), S::Error> {
        let (source, position) = match anchor {
            Anchor::Time(time_ms) => {
                return Ok((Cut::at_time(time_ms), Cut::at_time(time_ms.saturating_add(1))));
            }
            Anchor::Message { source, position } => (source, position),
        };
        let mut firsts = Vec::new();
        if self.parts.iter().any(|part| part.source() != source) {
            // For other parts, a msgid stands for the place of the first message from there on.
            let window = Window { positions: position..Position(u64::MAX), ..Window::ALL };
            for part in self.parts.iter().filter(|part| part.source() == source) {
                firsts.extend(self.take_of(part, &window, Forward, 1)?);
            }
        }
        let first = firsts.iter().min_by_key(|(_, record)| record.event.position);
        let place = first.map_or(Cut::END.place, |(place, _)| *place);
        let cut = |position| Cut { place, msgid: Some((source, position)) };
        Ok((cut(position), cut(Position(position.0.saturating_add(1)))))
    }

    fn window(&self, (from, to): (Cut, Cut), part: &DetachedPart) -> Window {
        let Window { positions: all, places, .. } = Window::ALL;
        let start = from.place_in(part).unwrap_or(places.start).max((self.oldest_ms, Position(0)));
        let positions = from.position_in(part).unwrap_or(all.start)..to.position_in(part).unwrap_or(all.end);
        Window {
            positions,
            events: self.events,
            ..Window::between(start, to.place_in(part).unwrap_or(places.end))
        }
    }

    /// The first `limit` messages between the cuts in this direction, oldest first.
    fn take(&self, cuts: (Cut, Cut), direction: Direction, limit: usize) -> Result<Vec<Record>, S::Error> {
        let mut page: Vec<(Place, Record)> = Vec::new();
        for part in self.parts {
            let mut window = self.window(cuts, part);
            // With many parts, most are outside a page that is full already.
            if let Some(((last_ms, ..), _)) = page.last().filter(|_| page.len() == limit) {
                let (start, end) = (window.times_ms.start, window.times_ms.end);
                window.times_ms = match direction {
                    Forward => start..end.min(last_ms.saturating_add(1)),
                    Backward => start.max(*last_ms)..end,
                };
            }
            page = merge(page, self.take_of(part, &window, direction, limit)?, direction);
            page.truncate(limit);
        }
        if direction == Backward {
            page.reverse();
        }
        Ok(page.into_iter().map(|(_, record)| record).collect())
    }

    fn take_of(
        &self,
        part: &DetachedPart,
        window: &Window,
        direction: Direction,
        limit: usize,
    ) -> Result<Vec<(Place, Record)>, S::Error> {
        let records = part.take(window, direction, limit, self.segments)?.into_iter();
        Ok(records.map(|record| ((record.event.time_ms, part.shard, record.at), record)).collect())
    }
}

/// The latest time from which there are still `most` messages; 0 if there are no more than that.
pub(super) fn oldest_of_newest<S: Segments>(
    parts: &[DetachedPart],
    most: u64,
    segments: &S,
) -> Result<u64, S::Error> {
    if parts.len() < 2 || parts.iter().map(DetachedPart::count).sum::<u64>() <= most {
        return Ok(0);
    }
    let count = |time_ms| {
        let window = Window { times_ms: time_ms..u64::MAX, ..Window::ALL };
        parts.iter().map(|part| part.count_in(&window, segments)).sum::<Result<u64, _>>()
    };
    let (mut low, mut high) = (0, if count(0)? > most { u64::MAX } else { 0 });
    while low < high {
        let middle = high - (high - low) / 2;
        (low, high) = if count(middle)? >= most { (middle, high) } else { (low, middle - 1) };
    }
    Ok(low)
}

/// Each list keeps its order, whatever its clock did.
fn merge(
    one: Vec<(Place, Record)>,
    other: Vec<(Place, Record)>,
    direction: Direction,
) -> Vec<(Place, Record)> {
    let mut merged = Vec::with_capacity(one.len() + other.len());
    let mut other = other.into_iter().peekable();
    for item in one {
        let is_first = |next: &(Place, Record)| (next.0 < item.0) == (direction == Forward);
        merged.extend(std::iter::from_fn(|| other.next_if(is_first)));
        merged.push(item);
    }
    merged.extend(other);
    merged
}
