//! The commands to run on the test machine, and their expected results.

use anyhow::{Result, ensure};
use clap::ValueEnum;

use super::steps::Ran;

/// A group of README commands that can be tested independently.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Stage {
    /// Check that `cargo xtask up` fails without sudo and suggests alternatives that need no root.
    UpWithoutSudo,
    /// Run `cargo xtask up`, use the cluster with kubectl and `devcluster`, then run `cargo xtask down`.
    Up,
    /// Run `cargo xtask test`.
    Test,
    /// Check that `cargo xtask test` passes without sudo and lists the skipped tests.
    TestWithoutSudo,
}

/// A shell command to run on the test machine, with its expected result.
pub(super) struct Typed {
    pub(super) line: String,
    pub(super) may_use_sudo: bool,
    succeeds: bool,
    /// Strings that the command's output must contain.
    prints: &'static [&'static str],
}

impl Typed {
    pub(super) fn new(line: &str) -> Self {
        Self { line: line.to_owned(), may_use_sudo: true, succeeds: true, prints: &[] }
    }

    pub(super) fn check(&self, result: &Ran) -> Result<()> {
        ensure!(result.passwords <= 1, "it asked for the password {} times", result.passwords);
        ensure!(
            result.status.success() == self.succeeds,
            "it exited with an unexpected status ({})",
            result.status
        );
        for text in self.prints {
            ensure!(result.output.contains(text), "it did not print {text:?}");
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
                        .prints(&["Skipped:", "in a cluster: root is needed"]),
                ]
            }
        }
    }
}
