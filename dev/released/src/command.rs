//! Compares command lines: commands, flags, values and environment variables that an earlier
//! version accepted.

use clap::{Arg, ArgAction};
use serde::{Deserialize, Serialize};

/// A command as its callers see it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
struct Command {
    /// The name and its aliases, including hidden ones.
    names: Vec<String>,
    #[serde(skip_serializing_if = "is_false")]
    needs_subcommand: bool,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    arguments: Vec<Argument>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    commands: Vec<Command>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
struct Argument {
    /// `--flag`, `-f` and aliases; the position of an argument without a name, such as `1`.
    names: Vec<String>,
    #[serde(skip_serializing_if = "is_false")]
    required: bool,
    /// Minimum and maximum number of values for each occurrence.
    takes: (usize, usize),
    #[serde(skip_serializing_if = "is_false")]
    repeats: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    env: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    default: Option<String>,
    /// All accepted values, if they are a fixed set.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    values: Vec<String>,
}

/// Compares a program's command line with that of each release.
pub fn check(mut command: clap::Command) {
    command.build();
    let today = describe(&command);
    let text = serde_yaml::to_string(&today).expect("plain data");
    crate::check(&format!("commands/{}.yaml", command.get_name().replace(' ', "-")), &text, |released, _| {
        let released: Command = serde_yaml::from_str(released).expect("a sample of a command");
        let mut removed = Vec::new();
        compare(&released.names[0], &released, &today, &mut removed);
        removed
    });
}

fn describe(command: &clap::Command) -> Command {
    let names = [command.get_name()].into_iter().chain(command.get_all_aliases());
    Command {
        names: names.map(str::to_owned).collect(),
        needs_subcommand: command.is_subcommand_required_set(),
        arguments: command.get_arguments().map(argument).collect(),
        // `help` repeats all other commands.
        commands: command
            .get_subcommands()
            .filter(|command| command.get_name() != "help")
            .map(describe)
            .collect(),
    }
}

fn argument(argument: &Arg) -> Argument {
    let longs = argument.get_long().into_iter().chain(argument.get_all_aliases().unwrap_or_default());
    let shorts = argument.get_short().into_iter().chain(argument.get_all_short_aliases().unwrap_or_default());
    let names = longs.map(|long| format!("--{long}")).chain(shorts.map(|short| format!("-{short}")));
    let takes = argument.get_num_args().unwrap_or_default();
    let default: Vec<_> = argument.get_default_values().iter().map(|value| value.to_string_lossy()).collect();
    Argument {
        names: names.chain(argument.get_index().map(|index| index.to_string())).collect(),
        required: argument.is_required_set(),
        takes: (takes.min_values(), takes.max_values()),
        repeats: matches!(argument.get_action(), ArgAction::Append | ArgAction::Count),
        env: argument.get_env().map(|name| name.to_string_lossy().into_owned()),
        // A default may contain the version, which differs in each release.
        default: Some(default.join(" ").replace(crate::VERSION, "VERSION")).filter(|_| !default.is_empty()),
        values: argument
            .get_possible_values()
            .iter()
            .filter(|_| takes.takes_values())
            .flat_map(|value| value.get_name_and_aliases().map(str::to_owned).collect::<Vec<_>>())
            .collect(),
    }
}

fn compare(path: &str, released: &Command, today: &Command, removed: &mut Vec<String>) {
    if today.needs_subcommand && !released.needs_subcommand {
        removed.push(format!("{path}: a subcommand is required now"));
    }
    let find = |name: &String| today.arguments.iter().find(|argument| argument.names.contains(name));
    for before in &released.arguments {
        for name in &before.names {
            match find(name) {
                Some(now) => changes(before, now)
                    .into_iter()
                    .for_each(|what| removed.push(format!("{path} {name}: {what}"))),
                None => removed.push(format!("{path} {name}: removed")),
            }
        }
    }
    let is_known = |now: &&Argument| {
        released.arguments.iter().any(|before| before.names.iter().any(|name| now.names.contains(name)))
    };
    for now in today.arguments.iter().filter(|now| now.required && !is_known(now)) {
        removed.push(format!("{path} {}: required now", now.names[0]));
    }
    for before in &released.commands {
        for name in &before.names {
            match today.commands.iter().find(|command| command.names.contains(name)) {
                Some(now) => compare(&format!("{path} {name}"), before, now, removed),
                None => removed.push(format!("{path} {name}: the command was removed")),
            }
        }
    }
}

fn changes(released: &Argument, today: &Argument) -> Vec<String> {
    let mut changes = Vec::new();
    if today.required && !released.required {
        changes.push("required now".to_owned());
    }
    if today.takes.0 > released.takes.0 || today.takes.1 < released.takes.1 {
        let values =
            |(least, most)| if least == most { format!("{least}") } else { format!("{least} to {most}") };
        changes.push(format!("accepted {} values, now {}", values(released.takes), values(today.takes)));
    }
    if released.repeats && !today.repeats {
        changes.push("can only be given once now".to_owned());
    }
    if released.env.is_some() && released.env != today.env {
        changes.push(format!(
            "environment variable {} is no longer read",
            released.env.as_deref().unwrap_or_default()
        ));
    }
    if released.default.is_some() && released.default != today.default {
        let text = |default: &Option<String>| default.clone().unwrap_or_else(|| "none".into());
        changes.push(format!("default {} changed to {}", text(&released.default), text(&today.default)));
    }
    if released.values.is_empty() && !today.values.is_empty() {
        changes.push(format!("any value was accepted, now only {}", today.values.join(", ")));
    }
    for value in
        released.values.iter().filter(|value| !today.values.is_empty() && !today.values.contains(value))
    {
        changes.push(format!("value {value} was removed"));
    }
    changes
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde requires this signature")]
fn is_false(flag: &bool) -> bool {
    !flag
}

#[cfg(test)]
mod tests {
    use clap::{Arg, ArgAction, Command, builder::PossibleValue};

    use super::{compare, describe};

    fn released() -> Command {
        Command::new("serve")
            .arg(Arg::new("data").long("data").short('d').default_value("data"))
            .arg(Arg::new("only").long("only").action(ArgAction::Append).env("ONLY"))
            .arg(Arg::new("format").long("format").value_parser(["text", "json"]))
            .subcommand(Command::new("check").arg(Arg::new("server").required(true)))
    }

    fn removed(mut today: Command) -> Vec<String> {
        let mut released = released();
        released.build();
        today.build();
        let mut removed = Vec::new();
        compare("serve", &describe(&released), &describe(&today), &mut removed);
        removed
    }

    #[test]
    fn old_names_may_be_hidden_aliases_of_better_ones() {
        let today = Command::new("serve")
            .arg(Arg::new("data").long("data-dir").alias("data").short('d').default_value("data"))
            .arg(Arg::new("only").long("only").action(ArgAction::Append).env("ONLY"))
            .arg(Arg::new("more").long("more"))
            .arg(Arg::new("format").long("format").value_parser([
                PossibleValue::new("plain").alias("text"),
                PossibleValue::new("json"),
                PossibleValue::new("logfmt"),
            ]))
            .subcommand(Command::new("probe").alias("check").arg(Arg::new("address").required(true)));
        assert!(removed(today.clone()).is_empty(), "{:?}", removed(today));
    }

    #[test]
    fn removed_and_narrower_arguments_are_reported() {
        let today = Command::new("serve")
            .subcommand_required(true)
            .arg(Arg::new("data").long("data").default_value("elsewhere"))
            .arg(Arg::new("only").long("only").action(ArgAction::SetTrue))
            .arg(Arg::new("format").long("format").required(true).value_parser(["text"]))
            .arg(Arg::new("name").long("name").required(true));
        assert_eq!(
            removed(today),
            [
                "serve: a subcommand is required now",
                "serve --data: default data changed to elsewhere",
                "serve -d: removed",
                "serve --only: accepted 1 values, now 0",
                "serve --only: can only be given once now",
                "serve --only: environment variable ONLY is no longer read",
                "serve --format: required now",
                "serve --format: value json was removed",
                "serve --name: required now",
                "serve check: the command was removed",
            ]
        );
    }
}
