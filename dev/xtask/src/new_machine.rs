//! `new-machine`: runs the README's commands on a machine that has only what the README asks for: a
//! minimal Debian in namespaces of its own. This finds install steps that are missing, which a host
//! that is kept hides.

mod debian;
mod namespaces;
mod steps;

use std::{
    ffi::OsString,
    fs::{self, File},
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use anyhow::{Context, Result, anyhow, bail};
use clap::{Args, ValueEnum};

use self::{
    debian::Tool,
    namespaces::{Afterwards, Files, NO_LIMIT, Namespaces},
    steps::Ran,
};
use crate::{
    requirements,
    step::{Step, heading, target_dir},
};

#[derive(Args)]
pub(crate) struct Options {
    /// Run only one of the README's commands. After `up`, the cluster is removed with `down`.
    #[arg(long)]
    only: Option<Readme>,
    /// Install only these tools besides Rust, Git and a C compiler. Can be given several times.
    /// [default: micromamba, if this host has it]
    #[arg(long, value_name = "TOOL")]
    with: Vec<Tool>,
    /// Install nothing besides Rust, Git and a C compiler. Kubernetes is then compiled.
    #[arg(long, conflicts_with = "with")]
    bare: bool,
    /// Where to put the machine's files, up to 40 GB. The file system must not be an overlay.
    /// [default: new-machine in cargo's target directory]
    #[arg(long)]
    directory: Option<PathBuf>,
    /// Minutes after which the machine ends, finished or not.
    #[arg(long, default_value_t = 90, value_parser = clap::value_parser!(u32).range(1..))]
    minutes: u32,
    /// Keep the machine's files for `--shell`, until the next run.
    #[arg(long)]
    keep: bool,
    /// Open a shell on the machine that `--keep` has kept, instead of a new one.
    #[arg(long, conflicts_with_all = ["only", "with", "bare", "minutes", "keep", "command"])]
    shell: bool,
    /// Run this command, in the clone of the project, instead of the README's.
    #[arg(last = true, conflicts_with = "only")]
    command: Vec<OsString>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Readme {
    Up,
    Test,
}

/// Network interface of a development cluster, of which a host can have only one.
const CLUSTER: &str = "/sys/class/net/chat-devcluster";

/// Name of the directory with the machine's files. Each run removes it first, so the name must be one that
/// nobody else uses.
const FILES: &str = "chatroom-new-machine";

pub(crate) fn run(options: &Options) -> Result<()> {
    if !requirements::is_root() {
        bail!(
            "this command creates namespaces and mounts, and must run as root: \
             sudo --preserve-env=PATH,HOME cargo xtask new-machine"
        );
    }
    let results = target_dir().join("new-machine");
    let directory = options.directory.as_ref().unwrap_or(&results);
    for directory in [&results, directory] {
        fs::create_dir_all(directory).with_context(|| format!("cannot make {}", directory.display()))?;
    }
    let directory = fs::canonicalize(directory)?;
    if options.shell {
        return open_shell(&directory);
    }
    check_file_system(&directory)?;
    if options.command.is_empty() && Path::new(CLUSTER).exists() {
        bail!("a development cluster is running on this host. Remove it: cargo xtask down");
    }
    requirements::ensure_program((&["debootstrap"], "debootstrap"))?;

    let start = Instant::now();
    let afterwards = if options.keep { Afterwards::Keep } else { Afterwards::Remove };
    let namespaces = Namespaces::start(&directory.join(FILES), options.minutes, Files::New, afterwards)?;
    let outcome = use_machine(&namespaces, &directory.join(FILES), &results, options);
    // The machine ends here. That takes a while, so the outcome is printed after it.
    drop(namespaces);
    outcome.map_err(|error| {
        let late = start.elapsed() >= Duration::from_secs(60 * u64::from(options.minutes));
        let reason = if late { "The time was up (--minutes). " } else { "" };
        anyhow!("{error:#}. {reason}{}", how_to_look(options))
    })
}

fn check_file_system(directory: &Path) -> Result<()> {
    let file_system = Step::new("stat").args(["--file-system", "--format=%T"]).args([directory]).output()?;
    if file_system.trim() == "overlayfs" {
        bail!(
            "{} is on an overlay file system, on which containers cannot have theirs. Choose another place \
             with --directory",
            directory.display()
        );
    }
    Ok(())
}

fn use_machine(namespaces: &Namespaces, root: &Path, results: &Path, options: &Options) -> Result<()> {
    heading("a new machine");
    if !Step::new("git").args(["status", "--porcelain"]).output()?.is_empty() {
        eprintln!("    without the changes that are not committed");
    }
    let start = Instant::now();
    debian::install(namespaces, root, &tools(options))?;
    namespaces.change_root(root)?;
    debian::configure(namespaces)?;
    eprintln!("    took {} s", start.elapsed().as_secs());

    let log = results.join("output.log");
    let mut output = File::create(&log).with_context(|| format!("cannot write {}", log.display()))?;
    let mut all = Vec::new();
    for words in commands(options) {
        let title = title(&words);
        heading(&format!("on the new machine: {title}"));
        let mut command = debian::inside(namespaces, &words[0]);
        command.args(&words[1..]);
        all.push(steps::run(title, command, &mut output)?);
        if all.last().is_some_and(|ran| !ran.status.success()) {
            break;
        }
    }
    write_results(&all, namespaces, &results.join("results.md"))?;
    match all.last() {
        Some(last) if !last.status.success() => bail!(
            "`{}` failed on the new machine ({}). Its output is above and in {}",
            last.title,
            last.status,
            log.display()
        ),
        _ => Ok(()),
    }
}

fn tools(options: &Options) -> Vec<Tool> {
    let installed = || requirements::find("micromamba").map(|_| Tool::Micromamba).into_iter().collect();
    if options.with.is_empty() && !options.bare { installed() } else { options.with.clone() }
}

fn commands(options: &Options) -> Vec<Vec<OsString>> {
    if !options.command.is_empty() {
        return vec![options.command.clone()];
    }
    let verbs: &[&str] = match options.only {
        None => &["up", "down", "test"],
        Some(Readme::Up) => &["up", "down"],
        Some(Readme::Test) => &["test"],
    };
    verbs.iter().map(|verb| ["cargo", "xtask", verb].map(OsString::from).to_vec()).collect()
}

/// The command's first line.
fn title(words: &[OsString]) -> String {
    let text = words.iter().map(|word| word.to_string_lossy()).collect::<Vec<_>>().join(" ");
    match text.split_once('\n') {
        Some((first, _)) => format!("{first} …"),
        None => text,
    }
}

fn write_results(all: &[Ran], namespaces: &Namespaces, page: &Path) -> Result<()> {
    let size = debian::mebibytes(namespaces)
        .map_or(String::new(), |size| format!(" Afterwards, the machine's files took {size} MiB."));
    let commit = Step::new("git").args(["describe", "--always"]).output()?;
    let text = format!(
        "# On a new machine\n\nMeasured by `cargo xtask new-machine` at commit {}, downloads included.{size}\n\n\
         {}",
        commit.trim(),
        steps::table(all)
    );
    fs::write(page, &text).with_context(|| format!("cannot write {}", page.display()))?;
    println!("\n{text}");
    Ok(())
}

/// Tells how to get a shell on the machine whose command failed.
fn how_to_look(options: &Options) -> String {
    let directory = options.directory.as_ref();
    let directory = directory.map_or(String::new(), |path| format!(" --directory {}", path.display()));
    let shell = format!("`cargo xtask new-machine --shell{directory}`");
    if options.keep {
        format!("{shell} opens a shell on it")
    } else {
        format!("To look around on it, run this again with --keep, then {shell}")
    }
}

fn open_shell(directory: &Path) -> Result<()> {
    let root = directory.join(FILES);
    if !root.exists() {
        bail!("there is no machine in {}. Make one with --keep", directory.display());
    }
    let namespaces = Namespaces::start(&root, NO_LIMIT, Files::Kept, Afterwards::Keep)?;
    namespaces.change_root(&root)?;
    // The status is that of the last command that was typed.
    debian::inside(&namespaces, "bash").status().context("cannot start a shell on the machine")?;
    eprintln!("The machine's files stay. Remove them: rm -r {}", root.display());
    Ok(())
}
