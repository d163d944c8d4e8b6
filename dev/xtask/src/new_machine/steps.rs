//! Runs a command on the test machine, and times its steps using the headings in its output.

use std::{
    fs::File,
    io::{BufRead, BufReader, Write},
    process::{Command, ExitStatus, Stdio},
    time::{Duration, Instant},
};

use anyhow::{Context, Result};

use super::debian::{PASSWORD, SUDO_PROMPT};

/// The exit status, output and timings of a finished command.
pub(crate) struct CommandResult {
    title: String,
    pub(crate) status: ExitStatus,
    pub(crate) output: String,
    /// Number of times that sudo prompted for the password.
    pub(crate) password_prompts: usize,
    duration: Duration,
    steps: Vec<StepTiming>,
}

/// The title and duration of one step of a command.
#[derive(Debug, PartialEq)]
struct StepTiming {
    title: String,
    duration: Duration,
}

/// A line of a command's output, paired with the time since the command started.
type TimedLine = (Duration, String);

/// Runs `command` to completion, and copies its output to stderr and `log`. Enters the password whenever sudo
/// prompts for it.
pub(crate) fn run(title: String, mut command: Command, log: &mut File) -> Result<CommandResult> {
    let start = Instant::now();
    let (read, write) = std::io::pipe()?;
    let mut child = command
        .stdin(Stdio::piped())
        .stdout(write.try_clone()?)
        .stderr(write)
        .spawn()
        .with_context(|| format!("cannot start `{title}` on the new machine"))?;
    // Close this process's write end of the pipe. Otherwise, reading would never reach EOF.
    drop(command);
    let mut stdin = child.stdin.take().context("its input is piped")?;
    let mut headings = Vec::new();
    let mut output = String::new();
    let mut password_prompts = 0;
    for line in BufReader::new(read).split(b'\n') {
        let line = line?;
        let line = String::from_utf8_lossy(&line);
        let line = line.trim_end();
        if line.ends_with(SUDO_PROMPT) {
            password_prompts += 1;
            writeln!(stdin, "{PASSWORD}").context("cannot type the password")?;
        }
        output.extend([line, "\n"]);
        eprintln!("    {line}");
        writeln!(log, "{line}").context("cannot write the log")?;
        if is_step_marker(line) {
            headings.push((start.elapsed(), line.to_owned()));
        }
    }
    let status = child.wait()?;
    let duration = start.elapsed();
    Ok(CommandResult {
        title,
        status,
        output,
        password_prompts,
        duration,
        steps: step_timings(&headings, duration),
    })
}

/// Returns whether `line` is relevant for timing steps: either a `==> ` heading from xtask, or a
/// `compiled NAME in N s` message from `devcluster`.
fn is_step_marker(line: &str) -> bool {
    line.starts_with("==> ") || parse_compile_time(line).is_some()
}

fn parse_compile_time(line: &str) -> Option<(&str, u64)> {
    let (_, compiled) = line.split_once(" compiled ")?;
    let (name, seconds) = compiled.strip_suffix(" s")?.split_once(" in ")?;
    Some((name, seconds.parse().ok()?))
}

/// Splits a command's timestamped output into steps, and returns the duration of each step.
///
/// A step starts at a `==> ` heading and ends at the next heading, or at `total_duration`. If binaries were
/// compiled during a step, their compile times follow that step as separate entries.
fn step_timings(lines: &[TimedLine], total_duration: Duration) -> Vec<StepTiming> {
    let headings: Vec<_> =
        lines.iter().filter_map(|(at, line)| Some((*at, line.strip_prefix("==> ")?))).collect();
    let Some(&(first, _)) = headings.first() else { return Vec::new() };
    let mut steps = Vec::new();
    if first >= Duration::from_secs(1) {
        steps.push(StepTiming { title: "`cargo xtask` is compiled".to_owned(), duration: first });
    }
    let ends = headings.iter().skip(1).map(|(at, _)| *at).chain([total_duration]);
    for ((since, title), until) in headings.iter().zip(ends) {
        steps.push(StepTiming { title: (*title).to_owned(), duration: until - *since });
        let within = lines.iter().filter(|(at, _)| (since..=&until).contains(&at));
        steps.extend(within.filter_map(|(_, line)| parse_compile_time(line)).map(|(name, seconds)| {
            StepTiming {
                title: format!("– of this: {name} is compiled"),
                duration: Duration::from_secs(seconds),
            }
        }));
    }
    steps
}

/// Formats the durations of the commands and their steps as a Markdown table.
pub(crate) fn format_timing_table(results: &[CommandResult]) -> String {
    let mut text = "| step | seconds |\n|---|---|\n".to_owned();
    for CommandResult { title, status, duration, steps, .. } in results {
        for StepTiming { title, duration } in steps {
            text.push_str(&format!("| {title} | {} |\n", duration.as_secs()));
        }
        let failed = if status.success() { String::new() } else { format!(" ({status})") };
        text.push_str(&format!("| **`{title}`**{failed} | **{}** |\n", duration.as_secs()));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steps_go_from_heading_to_heading() {
        let line = |second, text: &str| (Duration::from_secs(second), text.to_owned());
        let lines = [line(10, "==> first"), line(30, " 17.0s compiled etcd in 12 s"), line(40, "==> second")];
        let steps = step_timings(&lines, Duration::from_secs(45));
        let steps: Vec<_> = steps.iter().map(|step| (step.title.as_str(), step.duration.as_secs())).collect();
        assert_eq!(
            steps,
            [
                ("`cargo xtask` is compiled", 10),
                ("first", 30),
                ("– of this: etcd is compiled", 12),
                ("second", 5),
            ]
        );
    }

    #[test]
    fn a_command_without_headings_has_no_steps() {
        assert_eq!(step_timings(&[], Duration::from_secs(1)), []);
    }
}
