//! Generates the reference of a command line as Markdown.

use std::fmt::Write as _;

use clap::{Arg, Command};

/// All subcommands with their arguments. `program`: the name as people type it.
pub fn markdown(program: &str, command: &Command) -> String {
    let mut command = command.clone();
    command.build();
    let mut text = format!(
        "# `{program}`\n\n<!-- Made by `cargo xtask generate` from the program's own help. -->\n\n{}.\n\n",
        command.get_about().map_or_default(ToString::to_string)
    );
    let shared: Vec<&Arg> = command.get_arguments().filter(|arg| arg.is_global_set()).collect();
    if !shared.is_empty() {
        text.push_str("These options apply to all commands:\n\n");
        table(&mut text, &shared);
    }
    for verb in command.get_subcommands().filter(|verb| is_shown(verb)) {
        section(&mut text, program, verb);
    }
    text.truncate(text.trim_end().len());
    text.push('\n');
    text
}

fn is_shown(verb: &Command) -> bool {
    !verb.is_hide_set() && verb.get_name() != "help"
}

fn section(text: &mut String, path: &str, verb: &Command) {
    let path = format!("{path} {}", verb.get_name());
    if !verb.is_subcommand_required_set() {
        describe_command(text, &path, verb);
    }
    verb.get_subcommands().filter(|verb| is_shown(verb)).for_each(|verb| section(text, &path, verb));
}

fn describe_command(text: &mut String, path: &str, verb: &Command) {
    let about = verb.get_about().map_or_default(ToString::to_string);
    let is_own = |arg: &&Arg| {
        let is_of_clap = ["help", "version"].contains(&arg.get_id().as_str());
        !arg.is_global_set() && !arg.is_hide_set() && !is_of_clap
    };
    let own: Vec<&Arg> = verb.get_arguments().filter(is_own).collect();
    let mut usage = path.to_owned();
    for arg in own.iter().filter(|arg| arg.is_positional()) {
        let name = value(arg);
        let (open, close) = if arg.is_required_set() { ("<", ">") } else { ("[", "]") };
        // Writing to a string does not fail, here and below.
        let _ = write!(usage, " {open}{name}{close}");
    }
    let _ = write!(text, "## `{usage}`\n\n{about}.\n\n");
    table(text, &own);
}

fn table(text: &mut String, args: &[&Arg]) {
    if args.is_empty() {
        return;
    }
    text.push_str("| Argument | Description |\n|---|---|\n");
    for arg in args {
        let _ = writeln!(text, "| `{}` | {} |", name(arg), help(arg));
    }
    text.push('\n');
}

fn value(arg: &Arg) -> String {
    let names = arg.get_value_names().unwrap_or_default();
    names.first().map_or_else(|| arg.get_id().to_string().to_uppercase(), ToString::to_string)
}

fn name(arg: &Arg) -> String {
    if arg.is_positional() {
        return value(arg);
    }
    let short = arg.get_short().map_or_default(|short| format!("-{short}, "));
    let long = arg.get_long().unwrap_or_default();
    let takes = if arg.get_action().takes_values() { format!(" {}", value(arg)) } else { String::new() };
    format!("{short}--{long}{takes}").replace('|', "\\|")
}

fn help(arg: &Arg) -> String {
    let mut help = arg.get_help().map_or_default(ToString::to_string);
    let values = arg.get_possible_values();
    if !values.is_empty() && arg.get_action().takes_values() {
        let names: Vec<String> = values.iter().map(|value| format!("`{}`", value.get_name())).collect();
        let _ = write!(help, ": {}", names.join(", "));
    }
    let defaults: Vec<_> = arg.get_default_values().iter().map(|it| it.to_string_lossy()).collect();
    if arg.get_action().takes_values() && defaults.iter().any(|it| !it.is_empty()) {
        let _ = write!(help, " [default: `{}`]", defaults.join(" "));
    }
    if let Some(variable) = arg.get_env() {
        let _ = write!(help, " [env: `{}`]", variable.to_string_lossy());
    }
    help.replace('|', "\\|")
}
