//! Assigns markers to arms. The colour of a marker shows the arm's group, which is its sweep or its type of
//! autoscaler. The shape tells the arms of a group apart.

use super::style::{DISTINCT_MARKER_COUNT, Marker, SERIES_COLOURS};

/// Maximum number of markers in a chart. A longer legend would be larger than the plot.
pub(super) const MAX_MARKERS: usize = 20;

pub(super) struct Palette<'a> {
    /// The groups that have a marker, in the order in which they got their first one.
    seen_groups: Vec<&'a str>,
    has_one_group: bool,
    assigned: Vec<(&'a str, Marker)>,
}

impl<'a> Palette<'a> {
    /// Creates a palette for arms that belong to `group_count` groups.
    pub(super) fn new(group_count: usize) -> Self {
        Self { seen_groups: Vec::new(), has_one_group: group_count <= 1, assigned: Vec::new() }
    }

    /// Returns the marker for the next legend entry, whose arms belong to `group`. If all arms belong to one group,
    /// each entry gets its own colour.
    pub(super) fn next_marker(&mut self, group: &'a str) -> Marker {
        let index = self.assigned.len();
        let group_index =
            self.seen_groups.iter().position(|seen| *seen == group).unwrap_or(self.seen_groups.len());
        if group_index == self.seen_groups.len() {
            self.seen_groups.push(group);
        }
        let colour =
            SERIES_COLOURS[if self.has_one_group { index } else { group_index } % SERIES_COLOURS.len()];
        let is_free = |marker: &Marker| {
            self.assigned.iter().all(|(other_group, other)| {
                let looks_alike = (other.colour, other.shape) == (marker.colour, marker.shape);
                !looks_alike || (*other_group == group && other.is_filled != marker.is_filled)
            })
        };
        let mut candidates =
            (index..index + DISTINCT_MARKER_COUNT).map(|index| Marker::for_series(index, colour));
        let marker = candidates.find(is_free).unwrap_or(Marker::for_series(index, colour));
        self.assigned.push((group, marker));
        marker
    }
}
