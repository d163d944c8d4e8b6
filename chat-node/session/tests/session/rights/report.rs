//! Shrinks a failed run to the steps that are needed to reproduce the failure, and formats the report.

use super::{
    run::{Run, Violation},
    steps::Step,
};

/// Maximum total number of steps replayed while shrinking. Reaching the limit only makes the report longer.
const MAX_REPLAYED_STEPS: usize = 200_000;

pub(crate) fn describe(mut run: Run, mut violation: Violation) -> String {
    let setup = run.setup;
    let (mut chunk, mut replayed) = (run.steps.len().div_ceil(2), 0);
    while chunk > 0 {
        let (before, mut end) = (run.steps.len(), run.steps.len());
        while end > 0 && replayed < MAX_REPLAYED_STEPS {
            let start = end.saturating_sub(chunk);
            let fewer = [&run.steps[..start], &run.steps[end..]].concat();
            let mut shorter = Run::new(setup);
            let result = replay(&mut shorter, &fewer);
            replayed += shorter.steps.len();
            if let Some(same) = result.err().filter(|found| found.rule == violation.rule) {
                (run, violation) = (shorter, same);
            }
            end = start.min(run.steps.len());
        }
        if chunk > 1 || run.steps.len() == before {
            chunk /= 2;
        }
    }
    let steps: String = run.steps.iter().map(|step| format!("\n    {step:?}")).collect();
    let lines = run.clients.sent.join("\n    ");
    format!("{setup:?}\n  steps:{steps}\n  as lines:\n    {lines}\n  {}", violation.details)
}

/// Replays `steps` and then checks all history. One check at the end is enough, because a failed run ends
/// with the failing step.
fn replay(run: &mut Run, steps: &[Step]) -> Result<(), Violation> {
    steps.iter().try_for_each(|step| run.execute(*step))?;
    run.check_access()?;
    run.read_all()
}
