//! Counts the records of a history page, and decides when the page is full. A topic change counts as a text.

use super::{Direction, Record};
use crate::command::MessageKind;

/// Maximum number of reactions, and of redactions, that accompany the texts of one page. That many lines fit
/// into a response with the default output buffer.
///
/// A query returns one record more, so that its caller can tell that the maximum was exceeded.
pub const MAX_PAGE_EVENTS_PER_KIND: usize = 2_000;

/// The number of records that a page can still take.
#[derive(Clone, Copy, Debug)]
pub(super) enum PageQuota {
    /// All kinds of records count against one limit.
    Records(usize),
    /// Each kind has its own limit. Excess reactions are skipped, whereas the other limits end the page.
    PerKind { texts: usize, reactions: usize, redactions: usize },
}

impl PageQuota {
    /// Returns the quota for `limit` texts with their reactions and redactions. The quota includes the first
    /// text of the next page, which marks the end of this page. [`truncate_to_texts`] removes that text.
    pub(super) fn for_texts(limit: usize) -> Self {
        let events = MAX_PAGE_EVENTS_PER_KIND + 1;
        Self::PerKind { texts: limit.saturating_add(1), reactions: events, redactions: events }
    }

    pub(super) fn remaining_texts(self) -> usize {
        let (Self::Records(texts) | Self::PerKind { texts, .. }) = self;
        texts
    }

    pub(super) fn is_exhausted(self) -> bool {
        matches!(
            self,
            Self::Records(0) | Self::PerKind { texts: 0, .. } | Self::PerKind { redactions: 0, .. }
        )
    }

    /// Counts the next record in reading order, and returns whether it belongs to the page.
    pub(super) fn admit(&mut self, record: &Record) -> bool {
        if self.is_exhausted() {
            return false;
        }
        let remaining = match (self, record.kind()) {
            (Self::Records(records), _) => records,
            (Self::PerKind { reactions, .. }, Some(MessageKind::Tagmsg)) => reactions,
            (Self::PerKind { redactions, .. }, Some(MessageKind::Redact)) => redactions,
            (Self::PerKind { texts, .. }, _) => texts,
        };
        let is_admitted = *remaining > 0;
        *remaining = remaining.saturating_sub(1);
        is_admitted
    }

    /// Removes the records that exceed the quota from `page`, which is in reading order. Returns whether the
    /// page is full.
    pub(super) fn enforce<Key>(mut self, page: &mut Vec<(Key, Record)>) -> bool {
        page.retain(|(_, record)| self.admit(record));
        self.is_exhausted()
    }
}

/// Shortens `page`, which is in reading order, to `limit` texts. Reactions and redactions stay with the text
/// that was sent before them.
pub(super) fn truncate_to_texts(page: &mut Vec<Record>, limit: usize, direction: Direction) {
    let Some(first_excess) =
        (0..page.len()).filter(|index| page[*index].counts_against_page_limit()).nth(limit)
    else {
        return;
    };
    page.truncate(first_excess);
    if direction == Direction::Backward {
        page.truncate(
            page.iter().rposition(Record::counts_against_page_limit).map_or(0, |oldest| oldest + 1),
        );
    }
}
