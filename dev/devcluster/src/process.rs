//! Runs programs with a time limit, and reports their error output.

use std::io::{BufRead, BufReader, Read, Write};
use std::process::{Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail};

/// Time limit for programs that do not wait for the cluster.
pub(crate) const SHORT: Duration = Duration::from_secs(30);

/// Runs `command` with `input` as standard input; returns its output.
pub(crate) fn run_with_input(command: &mut Command, input: &str, deadline: Duration) -> Result<String> {
    run_with_stderr_lines(command, input, deadline, |_| {})
}

/// Like [`run_with_input`]; also calls `on_line` with each line of standard error as it arrives.
pub(crate) fn run_with_stderr_lines(
    command: &mut Command,
    input: &str,
    deadline: Duration,
    on_line: impl FnMut(&str) + Send,
) -> Result<String> {
    let line = describe(command);
    let mut child = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .with_context(|| format!("cannot start `{line}`"))?;
    let mut stdin = child.stdin.take().expect("stdin is piped");
    let mut stdout = child.stdout.take().expect("stdout is piped");
    let mut stderr = child.stderr.take().expect("stderr is piped");
    thread::scope(|scope| {
        // A write error means that the program ended early; then stderr says why.
        scope.spawn(move || drop(stdin.write_all(input.as_bytes())));
        let out = scope.spawn(move || read_all(&mut stdout));
        let err = scope.spawn(move || read_lines(&mut stderr, on_line));
        let end = Instant::now() + deadline;
        let status = loop {
            if let Some(status) = child.try_wait()? {
                break Some(status);
            }
            if Instant::now() > end {
                child.kill()?;
                child.wait()?;
                break None;
            }
            thread::sleep(Duration::from_millis(5));
        };
        let out = out.join().map_err(|_| anyhow!("cannot read the output of `{line}`"))?;
        let err = err.join().map_err(|_| anyhow!("cannot read the error output of `{line}`"))?;
        match status {
            Some(status) if status.success() => Ok(out),
            Some(status) => bail!("`{line}` failed ({status}): {}", tail(&err, &out)),
            None => bail!("`{line}` did not end within {} s: {}", deadline.as_secs(), tail(&err, &out)),
        }
    })
}

pub(crate) fn run(command: &mut Command, deadline: Duration) -> Result<String> {
    run_with_input(command, "", deadline)
}

/// Everything that a program prints, whether it succeeds or not.
pub(crate) fn run_for_text(command: &mut Command, deadline: Duration) -> Result<String> {
    let mut errors = String::new();
    let output = run_with_stderr_lines(command, "", deadline, |line| errors.extend([line, "\n"]));
    match output {
        Ok(output) => Ok(errors + &output),
        Err(_) if !errors.is_empty() => Ok(errors),
        Err(error) => Err(error),
    }
}

/// Calls `probe` repeatedly until it succeeds. After the deadline, returns its last error; `what`
/// names what was awaited.
pub(crate) fn wait_until(
    what: &str,
    deadline: Duration,
    pause: Duration,
    mut probe: impl FnMut() -> Result<()>,
) -> Result<()> {
    let end = Instant::now() + deadline;
    loop {
        let Err(error) = probe() else { return Ok(()) };
        if Instant::now() > end {
            return Err(error.context(format!("timed out after {} s waiting for {what}", deadline.as_secs())));
        }
        thread::sleep(pause);
    }
}

fn read_all(from: &mut impl Read) -> String {
    let mut bytes = Vec::new();
    drop(from.read_to_end(&mut bytes));
    String::from_utf8_lossy(&bytes).into_owned()
}

fn read_lines(from: &mut impl Read, mut on_line: impl FnMut(&str)) -> String {
    let mut text = String::new();
    for line in BufReader::new(from).split(b'\n').map_while(Result::ok) {
        let line = String::from_utf8_lossy(&line);
        on_line(&line);
        text.push_str(&line);
        text.push('\n');
    }
    text
}

fn describe(command: &Command) -> String {
    let words = std::iter::once(command.get_program()).chain(command.get_args());
    words.map(|word| word.to_string_lossy()).collect::<Vec<_>>().join(" ")
}

/// The last lines of a program's error output, or of its output if that is empty.
fn tail(err: &str, out: &str) -> String {
    let text = if err.trim().is_empty() { out } else { err };
    let lines: Vec<_> = text.trim().lines().collect();
    let last = &lines[lines.len().saturating_sub(20)..];
    if last.is_empty() { "it printed nothing".to_owned() } else { last.join("\n") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_contains_the_programs_error_output() {
        let error =
            run(Command::new("sh").args(["-c", "echo no such bridge >&2; exit 3"]), SHORT).unwrap_err();
        assert!(error.to_string().contains("no such bridge"), "{error}");
    }

    #[test]
    fn error_output_is_passed_on_line_by_line() {
        let mut lines = Vec::new();
        let script = ["-c", "printf 'one\\ntwo' >&2"];
        run_with_stderr_lines(Command::new("sh").args(script), "", SHORT, |line| lines.push(line.to_owned()))
            .unwrap();
        assert_eq!(lines, ["one", "two"]);
    }

    #[test]
    fn a_program_that_hangs_is_killed() {
        let error = run(Command::new("sleep").arg("1000"), Duration::from_millis(20)).unwrap_err();
        assert!(error.to_string().contains("did not end"), "{error}");
    }

    #[test]
    fn input_reaches_the_program() {
        assert_eq!(run_with_input(&mut Command::new("cat"), "hello", SHORT).unwrap(), "hello");
    }
}
