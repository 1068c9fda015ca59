//! Groups the commands in `--help` by task, and adds examples. clap itself lists all commands under one
//! heading.

use clap::Command;

/// The column at which the summaries of commands begin.
const SUMMARY_COLUMN: usize = 15;
/// Summaries are wrapped to this width.
const LINE_WIDTH: usize = 80;

/// What an example does, and its command line without the program's name. The command line has no quotes.
pub type Example = (&'static str, &'static str);

/// The layout of a program's help.
#[derive(Debug)]
pub struct Help {
    /// The program's name as people type it.
    pub program: &'static str,
    /// Each heading with the names of its commands. Rare commands come last.
    pub groups: &'static [(&'static str, &'static [&'static str])],
    /// Examples for the help of the program, and of the commands that they run.
    pub first_steps: &'static [Example],
    /// Examples that only the help of their commands shows.
    pub examples: &'static [Example],
}

/// Lets a parser name its layout, as in `#[command(grouped_help = &HELP)]`.
pub trait GroupedHelp {
    /// Applies the layout to a command that has all its subcommands.
    #[must_use]
    fn grouped_help(self, help: &Help) -> Self;
}

impl GroupedHelp for Command {
    fn grouped_help(self, help: &Help) -> Self {
        let mut sections = vec!["{about}".to_owned(), "{usage-heading} {usage}".to_owned()];
        for (heading, names) in help.groups {
            let commands = names.iter().filter_map(|name| self.find_subcommand(name));
            let summaries: Vec<String> = commands.map(summarize).collect();
            sections.push(format!("{heading}:\n{}", summaries.join("\n")));
        }
        sections.push(help.format_examples(help.first_steps));
        sections.push(format!("`{} COMMAND --help` explains a command.", help.program));
        sections.push("Options:\n{options}{after-help}".to_owned());
        self.help_template(sections.join("\n\n")).mut_subcommands(|command| help.add_examples(command, ""))
    }
}

impl Help {
    /// For tests: the commands that are not in exactly one group, the names that are no command, and the
    /// examples that do not parse.
    pub fn find_mistakes(&self, program: &Command) -> Vec<String> {
        let grouped: Vec<&str> = self.groups.iter().flat_map(|(_, names)| names.iter().copied()).collect();
        let mut mistakes = Vec::new();
        for command in program.get_subcommands().filter(|command| !command.is_hide_set()) {
            if grouped.iter().filter(|name| **name == command.get_name()).count() != 1 {
                mistakes.push(format!("{} must be in exactly one group", command.get_name()));
            }
        }
        let unknown = grouped.iter().filter(|name| program.find_subcommand(name).is_none());
        mistakes.extend(unknown.map(|name| format!("{name} is no command")));
        for (_, line) in self.all_examples() {
            let words = std::iter::once(self.program).chain(line.split(' '));
            if let Err(error) = program.clone().try_get_matches_from(words) {
                mistakes.push(format!("`{line}` does not parse: {error}"));
            }
        }
        mistakes
    }

    fn all_examples(&self) -> impl Iterator<Item = Example> {
        self.first_steps.iter().chain(self.examples).copied()
    }

    /// `parents` has the names of the commands above this one, each followed by a space.
    fn add_examples(&self, mut command: Command, parents: &str) -> Command {
        let path = format!("{parents}{} ", command.get_name());
        let is_own = |(_, line): &Example| line.starts_with(&path) || *line == path.trim_end();
        let examples: Vec<Example> = self.all_examples().filter(is_own).collect();
        if examples.is_empty() {
            return command;
        }
        let examples = self.format_examples(&examples);
        if let Some(notes) = command.get_after_long_help().map(ToString::to_string) {
            command = command.after_long_help(format!("{examples}\n\n{notes}"));
        }
        command.after_help(examples).mut_subcommands(|command| self.add_examples(command, &path))
    }

    fn format_examples(&self, examples: &[Example]) -> String {
        let examples =
            examples.iter().map(|(purpose, line)| format!("  # {purpose}\n  {} {line}", self.program));
        format!("Examples:\n{}", examples.collect::<Vec<_>>().join("\n"))
    }
}

/// The command's name, and the first sentence of its description.
fn summarize(command: &Command) -> String {
    let about = command.get_about().map_or_default(ToString::to_string);
    let sentence = about.split(". ").next().unwrap_or_default();
    let margin = SUMMARY_COLUMN - 1;
    let mut lines = Vec::new();
    let mut line = format!("  {}", command.get_name());
    for word in sentence.split_whitespace() {
        if line.len() + 1 + word.len() > LINE_WIDTH {
            lines.push(std::mem::take(&mut line));
        }
        line = format!("{line:<margin$} {word}");
    }
    lines.push(line);
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    const HELP: Help = Help {
        program: "shop",
        groups: &[("Daily commands", &["sell", "steal"])],
        first_steps: &[("Sell", "sell")],
        examples: &[("Sell everything", "sell --all")],
    };

    fn program() -> Command {
        let sell = Command::new("sell").about("Sell a thing. It must be in stock");
        Command::new("shop").subcommand(sell).subcommand(Command::new("buy")).grouped_help(&HELP)
    }

    #[test]
    fn the_help_has_groups_first_sentences_and_examples() {
        let text = program().render_help().to_string();
        let expected = "Daily commands:\n  sell         Sell a thing\n\nExamples:\n  # Sell\n  shop sell\n\n";
        assert!(text.contains(expected), "{text}");
        let text = program().try_get_matches_from(["shop", "sell", "--help"]).unwrap_err().to_string();
        assert!(text.contains("  shop sell --all"), "{text}");
    }

    #[test]
    fn a_command_without_a_group_and_a_wrong_example_are_found() {
        let mistakes = HELP.find_mistakes(&program());
        assert_eq!(mistakes[..2], ["buy must be in exactly one group", "steal is no command"]);
        assert!(mistakes[2].starts_with("`sell --all` does not parse"), "{mistakes:?}");
    }
}
