//! The number of clients at each time of an experiment: written in stages, or recorded.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use k8s_openapi::jiff::Timestamp;

use self::recorded::{MONDAY, Stages, recorded};
use super::file::duration;

mod recorded;

/// The date at each time of an experiment, for autoscalers with a schedule.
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
    /// Messages of each channel.
    pub(crate) messages_per_second: u32,
    start: u32,
    stages: Stages,
}

impl Load {
    pub(crate) fn of(written: &operator::api::Load) -> Result<Self> {
        let operator::api::Load {
            channel_size,
            messages_per_second,
            start,
            stages,
            csv,
            speed,
            resources: _,
        } = written;
        ensure!((2..=100).contains(channel_size), "spec.load.channelSize must be between 2 and 100");
        ensure!((1..=3).contains(messages_per_second), "spec.load.messagesPerSecond must be between 1 and 3");
        ensure!(*speed > 0, "spec.load.speed must be at least 1");
        let (first, start, mut stages) = match csv {
            None => {
                let stage = |(at, stage): (usize, &operator::api::Stage)| {
                    Ok((
                        duration(&stage.duration.0, &format!("spec.load.stages[{at}].duration"))?,
                        stage.target,
                    ))
                };
                (MONDAY, *start, stages.iter().enumerate().map(stage).collect::<Result<_>>()?)
            }
            Some(csv) => {
                ensure!(stages.is_empty() && *start == 0, "spec.load: set exactly one of stages and csv");
                recorded(csv).context("spec.load.csv")?
            }
        };
        for (duration, _) in &mut stages {
            *duration /= *speed;
        }
        let clock = Clock { start: first, speed: *speed };
        let load = Self {
            clock,
            channel_size: *channel_size,
            messages_per_second: *messages_per_second,
            start,
            stages,
        };
        ensure!(load.duration() > Duration::ZERO, "spec.load: the load lasts no time");
        ensure!(load.most_clients() > 0, "spec.load: there is never a client");
        Ok(load)
    }

    pub(crate) fn most_clients(&self) -> u32 {
        self.stages.iter().map(|(_, target)| *target).chain([self.start]).max().unwrap_or_default()
    }

    pub(crate) fn duration(&self) -> Duration {
        self.stages.iter().map(|(duration, _)| *duration).sum()
    }

    /// Number of clients at a time since the start.
    pub(crate) fn clients_at(&self, time: Duration) -> u32 {
        let mut from = self.start;
        let mut begin = Duration::ZERO;
        for (duration, target) in &self.stages {
            if time < begin + *duration {
                let part = (time - begin).as_secs_f64() / duration.as_secs_f64();
                let clients = f64::from(from) + (f64::from(*target) - f64::from(from)) * part;
                // Between two numbers of clients, so it is one as well.
                return clients.round() as u32;
            }
            (from, begin) = (*target, begin + *duration);
        }
        from
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn load(json: serde_json::Value) -> Result<Load> {
        Load::of(&serde_json::from_value(json).unwrap())
    }

    fn numbers(csv: &str, speed: u32) -> [u32; 4] {
        let load = load(serde_json::json!({"csv": csv, "speed": speed})).unwrap();
        [0, 10, 15, 20].map(|second| load.clients_at(Duration::from_secs(second)))
    }

    #[test]
    fn recorded_loads_are_read_as_monitoring_writes_them() {
        let expected = [100, 200, 150, 100];
        for csv in [
            "0,100\n10,200\n20,100\n",
            "\u{feff}\"Time\";\"chat connections\"\r\n\"1769882400\";\"100\"\r\n\"1769882410\";\"199.6\"\r\n\"1769882420\";\"100\"\r\n",
            "2026-01-31T18:00:00Z,100\n2026-01-31T18:00:10Z,200\n2026-01-31T18:00:20.000Z,100",
            "time\tclients\n2026-01-31 18:00:00\t100\n2026-01-31 18:00:10\t2e2\n\n2026-01-31 18:00:20\t100",
        ] {
            assert_eq!(numbers(csv, 1), expected, "{csv}");
        }
        assert_eq!(numbers("0m,100\n10m,200\n20m,100", 60), expected);
    }

    #[test]
    fn numbers_of_dashboards_and_spreadsheets_are_read_as_people_read_them() {
        for csv in [
            "sep=,\nTime,Connections\n0,120\n10,\"1,250\"\n20,250.4\n,\n",
            "Zeit;Anzahl\r0;120\r10;1.250\r20;250,4\r",
            "0\t120\n10\t1,250\n20\t250",
            "0;120\n10;1\u{202f}250,2\n20;250",
            "0;120\n10;1'250\n20;250",
            "0,120\n10,1.25 K\n20,250",
            "1769882400000,120\n1769882410000,1250\n1769882420000,250",
            "2026/01/31 18:00:20,250\n2026/01/31 18:00:10,1250\n2026/01/31 18:00:00,120",
            "Timestamp,Requests/s,User Count,Name\n0,1.5,120,all\n10,2,1250,all\n20,3,250,all",
            "2026-10-25T02:59:50+02:00,120\n2026-10-25T02:00:00+01:00,1250\n2026-10-25T02:00:10+01:00,250",
        ] {
            assert_eq!(numbers(csv, 1), [120, 1250, 750, 250], "{csv}");
        }
        assert_eq!(numbers("0,120.000\n10,199.750\n20,100.125", 1), [120, 200, 150, 100]);
    }

    #[test]
    fn what_could_be_misread_is_refused() {
        for (csv, cause) in [
            ("Time,node-a,node-b\n0,100,100\n10,100,100", "export their sum"),
            ("Time,clients\n0,120\n10,1,250", "needs quotes"),
            ("0;120\n10;1.250", "line 2: the mark in `1.250`"),
            ("0,120\n10,1.250", "line 2: the mark in `1.250`"),
            ("0;120\n10;133,333", "line 2: the mark in `133,333`"),
            ("Time,Online,CPU user %\n0,500,12\n10,900,20", "unclear which"),
            ("Time,clients,cpu\n0,,5\n10,,7", "line 2: `0,,5` is not"),
            ("Time,clients,note\n0,120,ok\n10,1,250,ok", "needs quotes"),
            ("0;1,5\n10;2.5", "line 2: `10;2.5` is not"),
            ("0,1\n10,2\nTotal,3", "remove titles and totals"),
            ("t,n\n31.01.2026,1\n01.02.2026,2", "write dates as 2026-01-31"),
            ("2026-10-25 02:00,3\n2026-10-25 02:30,2\n2026-10-25 02:00,1", "summer time"),
            ("trace.csv", "not the name of a file"),
        ] {
            let error = format!("{:#}", load(serde_json::json!({"csv": csv})).unwrap_err());
            assert!(error.contains(cause), "{csv}: {error}");
        }
    }

    #[test]
    fn errors_name_the_line() {
        let error = |csv: &str| format!("{:#}", load(serde_json::json!({"csv": csv})).unwrap_err());
        assert!(error("0,1\n10,many").contains("line 2: `10,many` is not a time"));
        assert!(error("10,1\n0,2").contains("line 2: the time is before"));
        assert!(error("time,clients\n0,3").contains("at least two lines"));
        assert!(error("0,0\n9,0").contains("never a client"));
        assert!(error("0,-1\n9,0\n10,1").contains("line 1: `0,-1`"));
    }
}
