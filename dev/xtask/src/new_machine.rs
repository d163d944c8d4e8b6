//! `new-machine`: types the README's commands, as an ordinary user, on a machine that has only what the README
//! asks for: a minimal Debian in namespaces of its own. This finds install steps that are missing, which a host
//! that is kept hides.

mod debian;
mod namespaces;
mod stages;
mod steps;

use std::{
    env,
    fs::{self, File},
    os::unix::process::CommandExt,
    path::{Path, PathBuf},
    process::Command,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, anyhow, bail};
use clap::{Args, ValueEnum};
use host::root;

use self::{
    debian::Tool,
    namespaces::{Afterwards, Files, NO_LIMIT, Namespaces},
    stages::{Stage, Typed},
    steps::Ran,
};
use crate::{
    privileges, requirements,
    step::{Step, heading, target_dir},
};

#[derive(Args)]
pub(crate) struct Options {
    /// Run only this stage. Can be given several times.
    #[arg(long, value_name = "STAGE")]
    only: Vec<Stage>,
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
    #[arg(long, default_value_t = 120, value_parser = clap::value_parser!(u32).range(1..))]
    minutes: u32,
    /// Keep the machine's files for `--shell` and `--kept`.
    #[arg(long)]
    keep: bool,
    /// Use the machine that `--keep` has kept, and keep it again.
    #[arg(long, conflicts_with_all = ["with", "bare"])]
    kept: bool,
    /// Open a shell on the machine that `--keep` has kept, instead of a new one.
    #[arg(long, conflicts_with_all = ["only", "with", "bare", "minutes", "keep", "kept", "command"])]
    shell: bool,
    /// Run this command, in the clone of the project, instead of the README's.
    #[arg(last = true, conflicts_with = "only")]
    command: Vec<String>,
}

/// Network interface of a development cluster, of which a host can have only one.
const CLUSTER: &str = "/sys/class/net/chat-devcluster";

/// Name of the directory with the machine's files. Each run removes it first, so the name must be one that
/// nobody else uses.
const FILES: &str = "chatroom-new-machine";

/// Names of the results.
const LOG: &str = "output.log";
const PAGE: &str = "results.md";

pub(crate) fn run(options: &Options) -> Result<()> {
    let results = target_dir().join("new-machine");
    let directory = options.directory.as_ref().unwrap_or(&results);
    for directory in [&results, directory] {
        fs::create_dir_all(directory).with_context(|| format!("cannot make {}", directory.display()))?;
    }
    if !root::is_root() {
        return run_as_root();
    }
    let directory = fs::canonicalize(directory)?;
    if (options.shell || options.kept) && !directory.join(FILES).exists() {
        bail!("there is no machine in {}. Make one with --keep", directory.display());
    }
    if options.shell {
        return open_shell(&directory);
    }
    check_file_system(&directory)?;
    if options.command.is_empty() && Path::new(CLUSTER).exists() {
        bail!("a development cluster is running on this host. Remove it: cargo xtask down");
    }
    requirements::install_missing(&[(&["debootstrap"], "debootstrap")])?;

    let start = Instant::now();
    let afterwards = if options.keep || options.kept { Afterwards::Keep } else { Afterwards::Remove };
    let files = if options.kept { Files::Kept } else { Files::New };
    let namespaces = Namespaces::start(&directory.join(FILES), options.minutes, files, afterwards)?;
    let outcome = use_machine(&namespaces, &directory.join(FILES), &results, options);
    // The machine ends here. That takes a while, so the outcome is printed after it.
    drop(namespaces);
    if root::was_asked_by_caller() {
        privileges::give_back(
            [LOG, PAGE].map(|name| results.join(name)).into_iter().filter(|file| file.exists()),
        )?;
    }
    outcome.map_err(|error| {
        let late = start.elapsed() >= Duration::from_secs(60 * u64::from(options.minutes));
        let reason = if late { "The time was up (--minutes). " } else { "" };
        anyhow!("{error:#}. {reason}{}", how_to_look(options))
    })
}

/// Starts this command again through sudo, with the settings of the user that the machine copies.
fn run_as_root() -> Result<()> {
    root::obtain("to install a Debian system, and to run it in namespaces of its own")?;
    let own = ["HOME", "CARGO_HOME", "CARGO_TARGET_DIR", "RUSTUP_HOME", "RUSTUP_TOOLCHAIN"];
    let own = own.into_iter().filter_map(|name| Some((name, env::var_os(name)?)));
    let mut again = Command::new(env::current_exe()?);
    again.args(env::args_os().skip(1)).envs(own).envs(debian::variables());
    Err(root::elevated(again).exec()).context("cannot start sudo")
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
    if options.kept {
        namespaces.change_root(root)?;
    } else {
        set_up(namespaces, root, options)?;
    }
    let log = results.join(LOG);
    let mut output = File::create(&log).with_context(|| format!("cannot write {}", log.display()))?;
    let mut all = Vec::new();
    let outcome = lines(options).iter().try_for_each(|typed| {
        let title = title(typed);
        heading(&format!("on the new machine: {title}"));
        debian::allow_sudo(namespaces, typed.may_use_sudo)?;
        let ran = steps::run(title.clone(), debian::in_terminal(namespaces, &typed.line), &mut output)?;
        let checked = typed.check(&ran).and_then(|()| debian::check_owners(namespaces));
        all.push(ran);
        checked.with_context(|| {
            format!("`{title}` on the new machine, whose output is above and in {}", log.display())
        })
    });
    write_results(&all, namespaces, &results.join(PAGE))?;
    outcome
}

fn set_up(namespaces: &Namespaces, root: &Path, options: &Options) -> Result<()> {
    heading("a new machine");
    // Git would write its index as root.
    if !Step::new("git").args(["--no-optional-locks", "status", "--porcelain"]).output()?.is_empty() {
        eprintln!("    without the changes that are not committed");
    }
    let start = Instant::now();
    debian::install(namespaces, root, &tools(options))?;
    namespaces.change_root(root)?;
    debian::configure(namespaces)?;
    eprintln!("    took {} s", start.elapsed().as_secs());
    Ok(())
}

fn tools(options: &Options) -> Vec<Tool> {
    let installed = || requirements::find("micromamba").map(|_| Tool::Micromamba).into_iter().collect();
    if options.with.is_empty() && !options.bare { installed() } else { options.with.clone() }
}

fn lines(options: &Options) -> Vec<Typed> {
    if !options.command.is_empty() {
        return vec![Typed::new(
            &options.command.iter().map(|word| quoted(word)).collect::<Vec<_>>().join(" "),
        )];
    }
    let is_chosen = |stage: &&Stage| options.only.is_empty() || options.only.contains(stage);
    Stage::value_variants().iter().filter(is_chosen).flat_map(|stage| stage.lines()).collect()
}

/// The word as a shell reads it.
fn quoted(word: &str) -> String {
    let is_plain =
        !word.is_empty() && word.chars().all(|letter| letter.is_alphanumeric() || "-_./=".contains(letter));
    if is_plain { word.to_owned() } else { format!("'{}'", word.replace('\'', r"'\''")) }
}

/// The command's first line.
fn title(typed: &Typed) -> String {
    let line = typed.line.split_once('\n').map_or(typed.line.clone(), |(first, _)| format!("{first} …"));
    if typed.may_use_sudo { line } else { format!("{line} # without sudo") }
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
    if options.keep || options.kept {
        format!("{shell} opens a shell on it")
    } else {
        format!("To look around on it, run this again with --keep, then {shell}")
    }
}

fn open_shell(directory: &Path) -> Result<()> {
    let root = directory.join(FILES);
    let namespaces = Namespaces::start(&root, NO_LIMIT, Files::Kept, Afterwards::Keep)?;
    namespaces.change_root(&root)?;
    debian::allow_sudo(&namespaces, true)?;
    eprintln!("The password for sudo is `{}`.", debian::PASSWORD);
    // The status is that of the last command that was typed.
    debian::in_terminal(&namespaces, "bash").status().context("cannot start a shell on the machine")?;
    eprintln!("The machine's files stay. Remove them as root: rm -r {}", root.display());
    Ok(())
}
