//! Runs one arm: the load of the experiment, in a room that scales in the arm's way.

use std::time::{Duration, Instant};

use anyhow::Result;
use tokio::time::{MissedTickBehavior, interval};

use super::{
    conditions::Watch,
    file::{Arm, Experiment, Fault},
    place::{Place, Room},
    population::Population,
    results::{Run, Sample},
};

/// The nodes are asked, and the decisions made, every second.
const INTERVAL: Duration = Duration::from_secs(1);
/// How often people are told what happens, in seconds.
const REPORT_EVERY: usize = 5;

pub(crate) async fn run(experiment: &Experiment, arm: &Arm, repeat: u32, place: &impl Place) -> Result<Run> {
    let mut room = place.start_room(arm).await?;
    let watch = Watch::begin(room.programs().await).await;
    let mut were_kills_stops = false;
    let mut population = Population::new(room.endpoints(), &experiment.load);
    let mut faults = experiment.faults.iter().peekable();
    let mut samples = Vec::new();
    let mut last = Instant::now();
    let start = last;
    let mut ticks = interval(INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    // The first one is over at once.
    ticks.tick().await;
    while start.elapsed() < experiment.load.duration() {
        population.resize(experiment.load.clients_at(start.elapsed()));
        while let Some((_, fault)) = faults.next_if(|(at, _)| start.elapsed() >= *at) {
            match fault {
                Fault::ReconnectPercent(percent) => population.reconnect(*percent),
                Fault::KillNodes(nodes) => were_kills_stops |= !room.kill(*nodes).await?,
            }
        }
        ticks.tick().await;
        room.observe().await?;
        let experience = population.experience(last);
        last = Instant::now();
        let sample = Sample::new(start.elapsed(), population.len(), &experience, &room.nodes());
        if samples.len() % REPORT_EVERY == 0 {
            place.progress(&format!("{}, repeat {repeat}: {}", arm.name, sample.describe())).await;
        }
        samples.push(sample);
        room.scale(start.elapsed()).await?;
    }
    let conditions = Some(watch.end(were_kills_stops));
    let checked = population.check().await?;
    room.end().await?;
    Ok(Run { conditions, ..Run::new(arm, experiment.spec.slo.as_ref(), repeat, samples, checked) })
}
