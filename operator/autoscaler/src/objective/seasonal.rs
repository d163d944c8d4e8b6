//! Forecasts daily and weekly rushes from the last two weeks.
//!
//! The method is a seasonal naive forecast of the differenced load, with a daily and a weekly season: the load
//! is expected to rise as it did at this time on earlier days. Order statistics take the place of the single
//! earlier value, so that a pattern counts once it has occurred twice, and one holiday does not erase it.
//!
//! The model forecasts rises and not levels. If an expected rush does not come, its nodes are therefore
//! released after a few minutes.

use std::{collections::BTreeMap, time::Duration};

use serde::{Deserialize, Serialize};

use super::fluctuation::{self, Fluctuation};

/// Time resolution of the model. Slots are numbered from the Unix epoch.
pub(super) const SLOT: Duration = Duration::from_mins(5);
const SLOTS_PER_DAY: u64 = Duration::from_hours(24).as_secs() / SLOT.as_secs();
const DAYS_PER_WEEK: usize = 7;
const HISTORY_DAYS: usize = 2 * DAYS_PER_WEEK;
/// Minimum size of a rush, in standard deviations of a Poisson-distributed client count. This is the full range
/// of a constant load.
const MIN_RUSH_SIGMAS: f64 = 8.0;

/// A rise within one slot: the demand at the start of the slot, and the slot's peak demand.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "(u32, u32)", into = "(u32, u32)")]
pub(super) struct Rush {
    from: u32,
    pub(super) to: u32,
}

impl From<(u32, u32)> for Rush {
    fn from((from, to): (u32, u32)) -> Self {
        Self { from, to }
    }
}

impl From<Rush> for (u32, u32) {
    fn from(rush: Rush) -> Self {
        (rush.from, rush.to)
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct SeasonalModel {
    /// The rushes of the last [`HISTORY_DAYS`], by slot. A constant load has none.
    pub(super) rushes: BTreeMap<u64, Rush>,
    current: Option<CurrentSlot>,
}

/// The slot of the latest observation.
#[derive(Clone, Copy, Debug)]
struct CurrentSlot {
    number: u64,
    /// The rise within this slot so far, whether or not it is significant.
    rise: Rush,
    /// The number of the previous slot, and the rise within it.
    previous: Option<(u64, Rush)>,
}

fn slot_at(time: Duration) -> u64 {
    time.as_secs() / SLOT.as_secs()
}

impl SeasonalModel {
    pub(super) fn new(rushes: BTreeMap<u64, Rush>) -> Self {
        Self { rushes, current: None }
    }

    /// Records the `demand` at `now`. Do not call this while demand cannot be observed.
    ///
    /// A rise is a rush only if it is also steep: `rise_within_horizon`, the rise within one node start, must be
    /// significant. The short-term forecast serves a gentler rise without holding nodes in advance.
    ///
    /// A rise counts for the slot of the previous call. A rush that filled the room is thus recorded at the
    /// time at which it began, and not when its clients could finally connect.
    pub(super) fn observe(
        &mut self,
        demand: f64,
        rise_within_horizon: f64,
        fluctuation: &Fluctuation,
        now: Duration,
    ) {
        let number = slot_at(now);
        let flat = Rush { from: demand as u32, to: demand as u32 };
        let current = self.current.get_or_insert(CurrentSlot { number, rise: flat, previous: None });
        current.rise.to = current.rise.to.max(flat.to);

        // A rush can start in one slot and end in the next, so a rise is measured from the previous slot too.
        let leading_rise = current.previous.filter(|(_, rise)| rise.from < current.rise.from);
        let from = f64::from(leading_rise.map_or(current.rise.from, |(_, rise)| rise.from));
        let min_rise =
            fluctuation.significant_change(from.midpoint(demand)).max(MIN_RUSH_SIGMAS * from.sqrt());
        let is_steep = rise_within_horizon > fluctuation::min_significant_change(demand);
        if is_steep && demand - from > min_rise && current.rise.to > current.rise.from {
            self.rushes.extend(leading_rise);
            let rush = self.rushes.entry(current.number).or_insert(current.rise);
            rush.to = rush.to.max(current.rise.to);
        }
        if number != current.number {
            *current = CurrentSlot { number, rise: flat, previous: Some((current.number, current.rise)) };
            let oldest = number.saturating_sub(HISTORY_DAYS as u64 * SLOTS_PER_DAY + 1);
            self.rushes.retain(|slot, _| (oldest..=number).contains(slot));
        }
    }

    /// Forgets the demand at the start of the slot, so that a gap in the observations is not taken for a rush.
    pub(super) fn clear_current_slot(&mut self) {
        self.current = None;
    }

    /// Returns the demand that is expected within `horizon` from `now`, or 0 if no rush is expected.
    ///
    /// The forecast covers one more slot on either side, so that the room is ready for a rush that is up to five
    /// minutes early or late.
    pub(super) fn forecast(&self, demand: f64, now: Duration, horizon: Duration) -> f64 {
        let Some(current) = self.current else { return 0.0 };
        let (first, last) = (current.number.saturating_sub(1), slot_at(now + horizon) + 1);
        // `rises[0]` is the rise of yesterday.
        let rises: [f64; HISTORY_DAYS] = std::array::from_fn(|day| {
            let shift = (day as u64 + 1) * SLOTS_PER_DAY;
            last.checked_sub(shift).map_or(0.0, |last| self.rise(demand, first.saturating_sub(shift), last))
        });
        let (last_week, week_before) = rises.split_at(DAYS_PER_WEEK);
        // The last day of each slice is the same weekday as today.
        let weekday_effect = |week: &[f64]| week[DAYS_PER_WEEK - 1] - second_largest(week);
        // The median of these three values is 0 unless the effects of both weeks have the same sign.
        let agreed_effect = second_largest(&[0.0, weekday_effect(last_week), weekday_effect(week_before)]);
        let rise = second_largest(last_week) + agreed_effect;
        if rise > 0.0 { demand + rise } else { 0.0 }
    }

    /// Returns the total rise of the rushes in the slots `first` to `last`. The result is limited so that
    /// `base` plus the rise does not exceed the peak of these rushes.
    fn rise(&self, base: f64, first: u64, last: u64) -> f64 {
        let (mut total, mut peak) = (0.0, 0.0);
        for (_, rush) in self.rushes.range(first..=last) {
            total += f64::from(rush.to) - f64::from(rush.from);
            peak = f64::from(rush.to).max(peak);
        }
        total.min(peak - base).max(0.0)
    }
}

/// Returns the second largest of at least two values. For three values, this is their median.
fn second_largest(values: &[f64]) -> f64 {
    let (mut largest, mut second) = (f64::MIN, f64::MIN);
    for &value in values {
        second = second.max(value.min(largest));
        largest = largest.max(value);
    }
    second
}
