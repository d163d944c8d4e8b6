//! Splits the results of a study by case, so that each case can be evaluated like an experiment with one load.

use std::borrow::Cow;

use serde::{Deserialize, Serialize};

use super::Results;
use crate::experiment::{
    load::calendar::Calendar,
    spec::case::{Case, CaseLabel, single_case_spec},
};

/// A case of a study, as stored in `results.json`.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct CaseRecord {
    #[serde(flatten)]
    pub(crate) label: CaseLabel,
    /// Time at the start of each run that the metrics exclude.
    pub(crate) warm_up_seconds: u64,
    /// The dates of the load. `None` if the load has no dates.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) calendar: Option<Calendar>,
}

/// The results of one case.
pub(crate) struct CaseResults<'a> {
    /// Identifies the case by its name, load and node startup time. `None` if the experiment is not a study, which
    /// means that it sets neither `loads` nor `nodeStarts`.
    pub(crate) label: Option<&'a CaseLabel>,
    /// The results in the form of an experiment that has only this case.
    pub(crate) results: Cow<'a, Results>,
}

impl CaseRecord {
    /// Returns the record of `case`, or `None` if the case is not part of a study.
    pub(super) fn of(case: &Case) -> Option<Self> {
        let label = case.label.clone()?;
        Some(Self { label, warm_up_seconds: case.warm_up_seconds, calendar: case.recorded_calendar() })
    }
}

impl<'a> CaseResults<'a> {
    pub(crate) fn name(&self) -> Option<&'a str> {
        self.label.map(|label| &*label.name)
    }
}

impl Results {
    pub(crate) fn is_study(&self) -> bool {
        !self.cases.is_empty()
    }

    /// Returns the results of each case. Cases of a study that have no runs are omitted.
    pub(crate) fn by_case(&self) -> Vec<CaseResults<'_>> {
        if !self.is_study() {
            return vec![CaseResults { label: None, results: Cow::Borrowed(self) }];
        }
        let case = |record: &CaseRecord| self.of_case(&record.label.name);
        let all = self.cases.iter().filter_map(|record| {
            Some(CaseResults { label: Some(&record.label), results: Cow::Owned(case(record)?) })
        });
        all.collect()
    }

    /// Returns the results of one case of a study, without the notes about the whole study. Returns `None` if the
    /// case has no runs.
    pub(super) fn of_case(&self, name: &str) -> Option<Self> {
        let (index, record) = self.cases.iter().enumerate().find(|(_, record)| record.label.name == name)?;
        let runs: Vec<_> =
            self.runs.iter().filter(|run| run.case.as_deref() == Some(name)).cloned().collect();
        (!runs.is_empty()).then(|| Self {
            format: self.format,
            name: self.name.clone(),
            experiment: single_case_spec(&self.experiment, index),
            begin: self.begin,
            calendar: record.calendar,
            warm_up_seconds: Some(record.warm_up_seconds).filter(|seconds| *seconds > 0),
            cases: Vec::new(),
            simulated_start_seconds: self.simulated_start_seconds,
            check: None,
            cores: self.cores,
            notes: Vec::new(),
            failed: self
                .failed
                .iter()
                .filter(|failed| failed.case.as_deref() == Some(name))
                .cloned()
                .collect(),
            runs,
        })
    }

    /// Returns the dates and the warm-up, in seconds, of the case with the given name. The name is `None` if the
    /// experiment is not a study.
    pub(crate) fn timing_of(&self, case: Option<&str>) -> (Option<Calendar>, u64) {
        match self.cases.iter().find(|record| Some(&*record.label.name) == case) {
            Some(record) => (record.calendar, record.warm_up_seconds),
            None => (self.calendar, self.warm_up_seconds.unwrap_or_default()),
        }
    }

    pub(crate) fn has_warm_up(&self) -> bool {
        self.warm_up_seconds.is_some() || self.cases.iter().any(|record| record.warm_up_seconds > 0)
    }
}
