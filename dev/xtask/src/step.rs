//! Runs other programs. Prints each command and how long it took, and names the command in errors.

use std::{
    env,
    ffi::OsStr,
    fmt::Write as _,
    fs::{self, File},
    io::{BufRead, BufReader, Read as _, Write as _},
    path::{Path, PathBuf},
    process::{Child, Command, ExitStatus, Stdio},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use host::root;

use crate::{parts, watchdog::watch};

const CHECK_EVERY: Duration = Duration::from_secs(3);
const CLEANS_UP_WITHIN: Duration = Duration::from_secs(30);

/// Changes to the directory of the workspace, so that relative paths work wherever the command was
/// typed.
pub(crate) fn enter_workspace() -> Result<()> {
    let here = Path::new(env!("CARGO_MANIFEST_DIR"));
    let root = here.ancestors().nth(2).context("cannot find the directory of the workspace")?;
    env::set_current_dir(root).with_context(|| format!("cannot enter {}", root.display()))
}

/// Prints a heading, so that progress can be followed.
pub(crate) fn heading(text: &str) {
    eprintln!("\n==> {text}");
}

/// A command to be run.
pub(crate) struct Step(Command);

impl Step {
    pub(crate) fn new(program: impl AsRef<OsStr>) -> Self {
        let mut command = Command::new(program);
        command.stdin(Stdio::null());
        root::pass_on_answer(&mut command);
        Self(command)
    }

    /// The cargo that runs this program.
    pub(crate) fn cargo() -> Self {
        let mut cargo = Self::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
        // `cargo run` describes this program in these variables. Build scripts that read them, such
        // as ring's, would run again after every build by hand, and most crates be compiled again.
        let describes_us = |name: &OsStr| {
            let name = name.to_string_lossy();
            name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_")
        };
        for (name, _) in env::vars_os().filter(|(name, _)| describes_us(name)) {
            cargo.0.env_remove(name);
        }
        cargo
    }

    pub(crate) fn args<S: AsRef<OsStr>>(mut self, args: impl IntoIterator<Item = S>) -> Self {
        self.0.args(args);
        self
    }

    pub(crate) fn env(mut self, name: &str, value: impl AsRef<OsStr>) -> Self {
        self.0.env(name, value);
        self
    }

    /// The same command as root, through sudo if necessary. Its variables must be set before.
    pub(crate) fn elevated(self) -> Self {
        let mut command = root::elevated(self.0);
        command.stdin(Stdio::null());
        Self(command)
    }

    /// Runs the command to its end, unless `check`, which is called every few seconds, fails before. Then the
    /// command gets SIGTERM and time to clean up.
    pub(crate) fn run_while(mut self, mut check: impl FnMut() -> Result<()>) -> Result<()> {
        let text = self.text();
        eprintln!("    {text}");
        let mut child = self.0.spawn().with_context(|| format!("cannot start `{text}`"))?;
        let reason = loop {
            if let Some(status) = wait_within(&mut child, CHECK_EVERY)? {
                ensure!(status.success(), "`{text}` failed ({status})");
                return Ok(());
            }
            if let Err(reason) = check() {
                break reason;
            }
        };
        Self::new("sh").args(["-c", "kill $0", &child.id().to_string()]).output()?;
        if wait_within(&mut child, CLEANS_UP_WITHIN)?.is_none() {
            child.kill().and_then(|()| child.wait())?;
        }
        Err(reason)
    }

    /// Runs the command to its end. Its output goes where ours goes.
    pub(crate) fn run(mut self) -> Result<()> {
        let text = self.text();
        eprintln!("    {text}");
        let start = Instant::now();
        let cannot_start = || format!("cannot start `{text}`");
        let status = if parts::in_background() {
            let (mut read, write) = std::io::pipe()?;
            let child = self.0.stdout(write.try_clone()?).stderr(write).spawn().with_context(cannot_start)?;
            // The command also holds the other end of the pipe.
            drop(self);
            watch(child, &text, |mut child| {
                let mut output = Vec::new();
                read.read_to_end(&mut output)?;
                eprintln!("\n{text}:\n{}", String::from_utf8_lossy(&output).trim_end());
                Ok(child.wait()?)
            })?
        } else {
            watch(self.0.spawn().with_context(cannot_start)?, &text, |mut child| Ok(child.wait()?))?
        };
        ensure!(status.success(), "`{text}` failed ({status})");
        let seconds = start.elapsed().as_secs();
        if seconds >= 10 {
            eprintln!("    took {seconds} s");
        }
        Ok(())
    }

    /// Runs the command to its end. Its standard output also goes to a file in [`results`].
    pub(crate) fn run_into(mut self, name: &str) -> Result<()> {
        let path = results()?.join(name);
        let mut file = File::create(&path).with_context(|| format!("cannot write {}", path.display()))?;
        let text = self.text();
        eprintln!("    {text}");
        let mut child =
            self.0.stdout(Stdio::piped()).spawn().with_context(|| format!("cannot start `{text}`"))?;
        for line in BufReader::new(child.stdout.take().context("its output is piped")?).lines() {
            let line = line?;
            println!("{line}");
            writeln!(file, "{line}")?;
        }
        let status = child.wait()?;
        ensure!(status.success(), "`{text}` failed ({status})");
        eprintln!("\nThe results are in {}.", path.display());
        Ok(())
    }

    /// Runs the command to its end and returns its standard output.
    pub(crate) fn output(mut self) -> Result<String> {
        let text = self.text();
        let child =
            self.0.stdout(Stdio::piped()).spawn().with_context(|| format!("cannot start `{text}`"))?;
        let output = watch(child, &text, |child| Ok(child.wait_with_output()?))?;
        ensure!(output.status.success(), "`{text}` failed ({})", output.status);
        String::from_utf8(output.stdout).with_context(|| format!("`{text}` wrote output that is not UTF-8"))
    }

    fn text(&self) -> String {
        let program = Path::new(self.0.get_program());
        let mut text = program.file_name().unwrap_or(program.as_os_str()).to_string_lossy().into_owned();
        // The options for sudo end with PATH, and would hide the command.
        let is_path =
            |arg: &OsStr| program == Path::new("sudo") && arg.as_encoded_bytes().starts_with(b"PATH=");
        for arg in self.0.get_args().skip(self.0.get_args().position(is_path).map_or(0, |at| at + 1)) {
            let _ = write!(text, " {}", arg.to_string_lossy());
        }
        text
    }
}

fn wait_within(child: &mut Child, limit: Duration) -> Result<Option<ExitStatus>> {
    let start = Instant::now();
    while child.try_wait()?.is_none() && start.elapsed() < limit {
        thread::sleep(Duration::from_millis(20));
    }
    Ok(child.try_wait()?)
}

/// Directory of the results of measurements.
pub(crate) fn results() -> Result<PathBuf> {
    let results = target_dir().join("benchmarks");
    fs::create_dir_all(&results).with_context(|| format!("cannot make {}", results.display()))?;
    Ok(results)
}

/// Directory of cargo's build results.
pub(crate) fn target_dir() -> PathBuf {
    env::var_os("CARGO_TARGET_DIR").map_or_else(|| PathBuf::from("target"), PathBuf::from)
}
