//! Decides which backups are deleted. Pure.

use std::{num::NonZeroUsize, time::Duration};

use crate::name::Name;

/// A backup stays if either rule keeps it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retention {
    /// So many of the newest ones stay.
    pub keep: NonZeroUsize,
    /// Younger ones stay.
    pub keep_for: Option<Duration>,
}

impl Retention {
    /// The backups that go at the time of `newest`. Those with another label are left alone: an empty room that
    /// has replaced a lost one must not push out its backups.
    pub fn expired(&self, names: Vec<Name>, newest: &Name) -> Vec<Name> {
        // One that was named by a clock that was ahead would take the place of the really newest.
        let is_counted = |name: &Name| name.label == newest.label && name.taken_at <= newest.taken_at;
        let mut names: Vec<_> = names.into_iter().filter(is_counted).collect();
        names.sort();
        names.truncate(names.len().saturating_sub(self.keep.get()));
        let age = |name: &Name| newest.taken_at.duration_since(name.taken_at).unsigned_abs();
        names.retain(|name| self.keep_for.is_none_or(|keep_for| age(name) > keep_for));
        names
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(day: &str) -> Name {
        let (day, label) = day.split_at(2);
        Name::parse(&format!("202612{day}T030000Z{label}.tar.gz")).unwrap()
    }

    fn expired(keep: usize, keep_for_days: Option<u64>, days: &[&str]) -> Vec<Name> {
        let keep_for = keep_for_days.map(|days| Duration::from_secs(days * 86_400));
        let retention = Retention { keep: keep.try_into().unwrap(), keep_for };
        retention.expired(days.iter().copied().map(name).collect(), &name("20"))
    }

    #[test]
    fn a_backup_stays_if_either_rule_keeps_it() {
        let days = ["20", "01", "18", "19", "10"];
        assert_eq!(expired(2, None, &days), ["01", "10", "18"].map(name));
        assert_eq!(expired(1, Some(2), &days), ["01", "10"].map(name));
        assert_eq!(expired(4, Some(2), &days), [name("01")]);
        assert_eq!(expired(9, None, &days), []);
    }

    #[test]
    fn backups_of_another_room_or_from_the_future_neither_go_nor_count() {
        assert_eq!(expired(2, None, &["01-lost", "02-lost", "18", "19", "20", "30", "31"]), [name("18")]);
    }
}
