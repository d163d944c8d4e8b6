//! The commands that the user of the new machine types, and the checks after each.

use anyhow::{Result, ensure};
use clap::ValueEnum;

use super::steps::Ran;

/// A group of commands that can run without the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Stage {
    /// `up` must name the ways that need no root.
    UpWithoutSudo,
    /// `up`, kubectl, `devcluster` and `down`.
    Up,
    /// `test`.
    Test,
    /// `test` must pass, and name what it has left out.
    TestWithoutSudo,
}

/// A line for the shell, and what its user expects of it.
pub(super) struct Typed {
    pub(super) line: String,
    pub(super) may_use_sudo: bool,
    succeeds: bool,
    /// Texts that the output must contain.
    prints: &'static [&'static str],
}

impl Typed {
    pub(super) fn new(line: &str) -> Self {
        Self { line: line.to_owned(), may_use_sudo: true, succeeds: true, prints: &[] }
    }

    pub(super) fn check(&self, ran: &Ran) -> Result<()> {
        ensure!(ran.passwords <= 1, "it asked for the password {} times", ran.passwords);
        ensure!(ran.status.success() == self.succeeds, "it ended unexpectedly ({})", ran.status);
        for text in self.prints {
            ensure!(ran.output.contains(text), "it did not print {text:?}");
        }
        Ok(())
    }

    fn prints(self, prints: &'static [&'static str]) -> Self {
        Self { prints, ..self }
    }

    fn fails(self) -> Self {
        Self { succeeds: false, ..self }
    }

    fn without_sudo(self) -> Self {
        Self { may_use_sudo: false, ..self }
    }
}

impl Stage {
    pub(super) fn lines(self) -> Vec<Typed> {
        let in_cluster = |line| Typed::new(&format!(r#"eval "$(target/debug/devcluster env)" && {line}"#));
        match self {
            Self::UpWithoutSudo => vec![
                Typed::new("cargo xtask up").without_sudo().fails().prints(&["--bin chat-node", "--context"]),
            ],
            Self::Up => vec![
                Typed::new("cargo xtask up").prints(&["The room `lounge` is running"]),
                in_cluster("kubectl get chatrooms").without_sudo().prints(&["Serving"]),
                in_cluster(r#"sudo --user nobody cat "$KUBECONFIG""#).fails().prints(&["Permission denied"]),
                Typed::new("target/debug/devcluster status").prints(&["node0"]),
                Typed::new("cargo xtask down"),
                Typed::new("sudo --preserve-env=HOME env PATH=$PATH cargo xtask down")
                    .fails()
                    .prints(&["without sudo: cargo xtask down"]),
            ],
            Self::Test => vec![Typed::new("cargo xtask test")],
            Self::TestWithoutSudo => {
                vec![
                    Typed::new("cargo xtask test")
                        .without_sudo()
                        .prints(&["Left out:", "in a cluster: root is needed"]),
                ]
            }
        }
    }
}
