//! Runs child processes with a timeout, and includes their output in errors.

use std::io::{BufRead, BufReader, Read, Write};
use std::process::{Command, Stdio};
use std::sync::mpsc::{self, RecvTimeoutError, SyncSender};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use host::ProgressTimeout;

use crate::wait::is_process_busy;

/// Timeout for commands that are expected to finish quickly because they do not wait for the cluster.
pub(crate) const SHORT_TIMEOUT: Duration = Duration::from_secs(30);
/// Interval at which a child process is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Runs `command` with `input` on its standard input, and returns its standard output.
///
/// `timeout` limits how long the process may be idle. A busy process may run for up to
/// [`ProgressTimeout::MAX_WAIT`].
pub(crate) fn run_with_input(command: &mut Command, input: &str, timeout: Duration) -> Result<String> {
    run_with_stderr_lines(command, input, timeout, |_| {})
}

/// Like [`run_with_input`], but also calls `on_line` for each line of standard error as it arrives.
pub(crate) fn run_with_stderr_lines(
    command: &mut Command,
    input: &str,
    timeout: Duration,
    mut on_line: impl FnMut(&str),
) -> Result<String> {
    let line = format_command(command);
    let mut child = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .with_context(|| format!("cannot start `{line}`"))?;
    // These threads are never joined, because a grandchild process can keep the pipes open forever.
    let (mut stdin, input) = (child.stdin.take().expect("stdin is piped"), input.to_owned());
    // A write error means that the process exited early. Its stderr explains why.
    thread::spawn(move || drop(stdin.write_all(input.as_bytes())));
    let (sender, lines) = mpsc::sync_channel(1024);
    spawn_line_reader(child.stdout.take().expect("stdout is piped"), OutputLine::Stdout, sender.clone());
    spawn_line_reader(child.stderr.take().expect("stderr is piped"), OutputLine::Stderr, sender);
    let (mut out, mut err) = (String::new(), String::new());
    let (started, process) = (Instant::now(), i32::try_from(child.id())?);
    let (mut checked, mut idle) = (started, Duration::ZERO);
    let failure = loop {
        match lines.recv_timeout(POLL_INTERVAL) {
            Ok(OutputLine::Stdout(text)) => out += &text,
            Ok(OutputLine::Stderr(text)) => {
                on_line(text.trim_end_matches('\n'));
                err += &text;
            }
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => match child.try_wait()? {
                Some(status) if status.success() => return Ok(out),
                Some(status) => break format!("failed ({status})"),
                None => thread::sleep(POLL_INTERVAL),
            },
        }
        if checked.elapsed() >= 20 * POLL_INTERVAL {
            idle += if is_process_busy(process) { Duration::ZERO } else { checked.elapsed() };
            checked = Instant::now();
        }
        if idle > timeout || started.elapsed() > timeout.max(ProgressTimeout::MAX_WAIT) {
            child.kill().and_then(|()| child.wait())?;
            break format!("did not finish within {} s", started.elapsed().as_secs());
        }
    };
    bail!("`{line}` {failure}: {}", last_lines(if err.trim().is_empty() { &out } else { &err }))
}

pub(crate) fn run(command: &mut Command, timeout: Duration) -> Result<String> {
    run_with_input(command, "", timeout)
}

/// Runs `command` and returns its standard error followed by its standard output.
///
/// If the command fails, this still returns `Ok` with its standard error, unless that is empty.
pub(crate) fn run_with_combined_output(command: &mut Command, timeout: Duration) -> Result<String> {
    let mut errors = String::new();
    let output = run_with_stderr_lines(command, "", timeout, |line| errors.extend([line, "\n"]));
    match output {
        Ok(output) => Ok(errors + &output),
        Err(_) if !errors.is_empty() => Ok(errors),
        Err(error) => Err(error),
    }
}

/// A line of output from a child process, including the trailing newline.
enum OutputLine {
    Stdout(String),
    Stderr(String),
}

fn spawn_line_reader(
    from: impl Read + Send + 'static,
    line: fn(String) -> OutputLine,
    to: SyncSender<OutputLine>,
) {
    thread::spawn(move || {
        let (mut from, mut bytes) = (BufReader::new(from), Vec::new());
        while from.read_until(b'\n', &mut bytes).is_ok_and(|length| length > 0)
            && to.send(line(String::from_utf8_lossy(&bytes).into_owned())).is_ok()
        {
            bytes.clear();
        }
    });
}

fn format_command(command: &Command) -> String {
    let words = std::iter::once(command.get_program()).chain(command.get_args());
    words.map(|word| word.to_string_lossy()).collect::<Vec<_>>().join(" ")
}

/// Returns the last 20 lines of a process's output, or a placeholder if the output is empty.
pub(crate) fn last_lines(text: &str) -> String {
    let lines: Vec<_> = text.trim().lines().collect();
    let last = &lines[lines.len().saturating_sub(20)..];
    if last.is_empty() { "it printed nothing".to_owned() } else { last.join("\n") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_contains_the_commands_stderr() {
        let error = run(Command::new("sh").args(["-c", "echo no such bridge >&2; exit 3"]), SHORT_TIMEOUT)
            .unwrap_err();
        assert!(error.to_string().contains("no such bridge"), "{error}");
    }

    #[test]
    fn error_output_is_passed_on_line_by_line() {
        let mut lines = Vec::new();
        let script = ["-c", "printf 'one\\ntwo' >&2"];
        run_with_stderr_lines(Command::new("sh").args(script), "", SHORT_TIMEOUT, |line| {
            lines.push(line.to_owned());
        })
        .unwrap();
        assert_eq!(lines, ["one", "two"]);
    }

    #[test]
    fn a_process_that_hangs_is_killed() {
        let error = run(Command::new("sleep").arg("1000"), Duration::from_millis(20)).unwrap_err();
        assert!(error.to_string().contains("did not finish"), "{error}");
    }

    #[test]
    fn a_child_that_keeps_the_pipes_open_does_not_extend_the_limit() {
        let directory = tempfile::tempdir().unwrap();
        // The background child runs until the directory is removed.
        let script = ["-c", r#"while [ -d "$0" ]; do sleep 0.1; done & exec sleep 1000"#];
        let error = run(Command::new("sh").args(script).arg(directory.path()), POLL_INTERVAL).unwrap_err();
        assert!(error.to_string().contains("did not finish"), "{error}");
    }

    #[test]
    fn a_busy_process_is_not_killed() {
        let directory = tempfile::tempdir().unwrap();
        let result = directory.path().join("result");
        let script =
            ["-c", r#"i=0; while [ $i -lt 300000 ]; do i=$((i + 1)); done; : >"$0"; exec sleep 1000"#];
        run(Command::new("sh").args(script).arg(&result), POLL_INTERVAL).unwrap_err();
        assert!(result.exists(), "it was killed while it worked");
    }

    #[test]
    fn input_reaches_the_process() {
        assert_eq!(run_with_input(&mut Command::new("cat"), "hello", SHORT_TIMEOUT).unwrap(), "hello");
    }
}
