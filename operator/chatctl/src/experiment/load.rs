//! The load of an experiment: the number of clients over time, defined in stages or read from a recording.

use std::{fmt::Write as _, path::Path, time::Duration};

use anyhow::{Context, Result, ensure};
use elasticity::demand::{Curve, Demand};
use k8s_openapi::{apimachinery::pkg::util::intstr::IntOrString, jiff::Timestamp};
use operator::api;

use self::recorded::{MONDAY, Recording, Selection, recorded};
use super::file::{self, parse_duration};

mod recorded;

/// Limit on the load's duration in days, because a simulation holds the client count of every second in
/// memory.
const MAX_DAYS: u64 = 400;

/// Maps elapsed experiment time to calendar time, for scheduled autoscaling.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Clock {
    start: Timestamp,
    speed: u32,
}

impl Clock {
    pub(crate) fn at(&self, time: Duration) -> Timestamp {
        self.start.saturating_add(time * self.speed).unwrap_or(Timestamp::MAX)
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Load {
    pub(crate) clock: Clock,
    pub(crate) channel_size: u32,
    /// Number of messages sent to each channel per second.
    pub(crate) messages_per_second: u32,
    pub(crate) curve: Curve,
    /// Mean session duration if clients arrive and leave at random. `None` if the client count follows the
    /// curve exactly.
    pub(crate) mean_session_duration: Option<Duration>,
    /// Notes for the user about assumptions made while parsing a recorded load.
    pub(crate) notes: Vec<String>,
}

/// Replaces the load's `file` reference with inline CSV of the selected data, making the experiment
/// self-contained. Returns notes on the assumptions made while parsing.
pub(super) fn inline_file(written: &mut api::Load, directory: &Path) -> Result<Vec<String>> {
    let Some(name) = written.file.take() else { return Ok(Vec::new()) };
    ensure!(
        written.stages.is_empty() && written.csv.is_none() && written.start == 0,
        "spec.load: set exactly one of stages, csv and file"
    );
    let path = directory.join(&name);
    let read = || parse_recording(&recorded::decode(&file::read_bytes(&path)?)?, written);
    let Recording { first, start, stages, mut notes } =
        read().with_context(|| format!("spec.load.file {name}"))?;
    let (mut csv, mut at) = (format!("time,clients\n{first},{start}\n"), first);
    for (duration, clients) in stages {
        at = at.checked_add(duration)?;
        writeln!(csv, "{at},{clients}")?;
    }
    let scale = written.scale.take().map(|scale| format!(", times {scale}")).unwrap_or_default();
    let dates = if first == MONDAY { String::new() } else { format!(" from {first} to {at}") };
    notes.insert(0, format!("The load is that of {name}{dates}{scale}."));
    (written.csv, written.column, written.from, written.to) = (Some(csv), None, None, None);
    Ok(notes)
}

fn scale(written: &api::Load) -> Result<f64> {
    let scale = written.scale.unwrap_or(1.0);
    ensure!(scale > 0.0 && scale.is_finite(), "spec.load.scale must be a number above 0");
    Ok(scale)
}

fn parse_recording(csv: &str, written: &api::Load) -> Result<Recording> {
    let column = written.column.as_ref().map(|column| match column {
        IntOrString::Int(number) => number.to_string(),
        IntOrString::String(heading) => heading.clone(),
    });
    let (from, to) = (written.from.as_deref(), written.to.as_deref());
    recorded(csv, &Selection { column: column.as_deref(), scale: scale(written)?, from, to })
}

fn parse_stages(written: &api::Load) -> Result<Recording> {
    ensure!(
        written.column.is_none() && written.from.is_none() && written.to.is_none(),
        "spec.load: column, from and to select a part of a recording, so they need file or csv"
    );
    let scale = scale(written)?;
    let scaled = |clients: u32| (f64::from(clients) * scale).round() as u32;
    let stage = |(at, stage): (usize, &api::Stage)| {
        Ok((
            parse_duration(&stage.duration.0, &format!("spec.load.stages[{at}].duration"))?,
            scaled(stage.target),
        ))
    };
    let stages = written.stages.iter().enumerate().map(stage).collect::<Result<_>>()?;
    Ok(Recording { first: MONDAY, start: scaled(written.start), stages, notes: Vec::new() })
}

impl Load {
    pub(crate) fn from_spec(written: &api::Load) -> Result<Self> {
        let api::Load { channel_size, messages_per_second, speed, .. } = *written;
        ensure!((2..=100).contains(&channel_size), "spec.load.channelSize must be between 2 and 100");
        ensure!(
            (1..=3).contains(&messages_per_second),
            "spec.load.messagesPerSecond must be between 1 and 3"
        );
        ensure!(speed > 0, "spec.load.speed must be at least 1");
        let Recording { first, start, mut stages, notes } = match &written.csv {
            None => parse_stages(written)?,
            Some(csv) => {
                ensure!(
                    written.stages.is_empty() && written.start == 0,
                    "spec.load: set exactly one of stages, csv and file"
                );
                parse_recording(csv, written).context("spec.load.csv")?
            }
        };
        for (duration, _) in &mut stages {
            *duration /= speed;
        }
        let curve = Curve { start, stages };
        ensure!(curve.duration() > Duration::ZERO, "spec.load: the load lasts no time");
        ensure!(curve.peak_clients() > 0, "spec.load: there is never a client");
        let days = curve.duration().as_secs() / 86_400;
        ensure!(
            days < MAX_DAYS,
            "spec.load: the load lasts {days} days, and the limit is {MAX_DAYS}: select a part with from and to"
        );
        let stay =
            written.visits.as_ref().map(|visits| parse_duration(&visits.stay.0, "spec.load.visits.stay"));
        let stay = stay.transpose()?.map(|stay| stay / speed);
        ensure!(
            stay.is_none_or(|stay| stay >= Duration::from_secs(1)),
            "spec.load.visits.stay: a visit lasts at least 1s, also when it is divided by speed"
        );
        Ok(Self {
            clock: Clock { start: first, speed },
            channel_size,
            messages_per_second,
            curve,
            mean_session_duration: stay,
            notes,
        })
    }

    pub(crate) fn demand(&self, seed: u64) -> Demand {
        match self.mean_session_duration {
            Some(stay) => Demand::random_sessions(&self.curve, stay, seed),
            None => Demand::exact(&self.curve),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn clients(written: &api::Load) -> Result<Vec<u32>> {
        let demand = Load::from_spec(written)?.demand(1);
        Ok([demand.initial_clients]
            .into_iter()
            .chain(demand.seconds.iter().map(|crowd| crowd.clients))
            .collect())
    }

    fn written(json: Value) -> api::Load {
        serde_json::from_value(json).unwrap()
    }

    #[test]
    fn speed_and_scale_apply_to_stages_and_recordings() {
        let stages =
            json!({"start": 10, "stages": [{"duration": "2m", "target": 20}], "speed": 60, "scale": 2});
        let recording = json!({"csv": "0m,10\n2m,20", "speed": 60, "scale": 2});
        for load in [stages, recording] {
            assert_eq!(clients(&written(load)).unwrap(), [20, 30, 40]);
        }
    }

    #[test]
    fn a_part_of_a_file_becomes_a_part_of_the_experiment() {
        let directory = tempfile::tempdir().unwrap();
        let table = b"Zeit;G\xE4ste;CPU\r\n31.01.2026 18:00:00;10;1\r\n31.01.2026 18:00:02;;1\r\n31.01.2026 18:00:04;50;1\r\n";
        std::fs::write(directory.path().join("day.csv"), table).unwrap();
        let mut load =
            written(json!({"file": "day.csv", "column": "Gäste", "scale": 10, "from": "1s", "to": "3s"}));
        let notes = inline_file(&mut load, directory.path()).unwrap();
        assert!(notes[0].contains("day.csv from 2026-01-31T18:00:01Z"), "{notes:?}");
        assert_eq!((clients(&load).unwrap(), load.file), (vec![200, 300, 400], None));
    }

    #[test]
    fn mistakes_are_named() {
        let stages = json!([{"duration": "1s", "target": 1}]);
        for (load, cause) in [
            (json!({"csv": "0,0\n9,0"}), "never a client"),
            (json!({"stages": stages, "from": "1h"}), "need file or csv"),
            (json!({"stages": stages, "scale": 0}), "above 0"),
            (json!({"stages": stages, "visits": {"stay": "0s"}}), "at least 1s"),
            (json!({"stages": [{"duration": "500d", "target": 1}]}), "500 days"),
        ] {
            let error = format!("{:#}", clients(&written(load)).unwrap_err());
            assert!(error.contains(cause), "{error}");
        }
    }
}
