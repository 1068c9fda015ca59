//! Shell completion for kubectl, which runs `kubectl_complete-sorcha` with the words typed so far. The output
//! has cobra's format: one candidate per line, with its description after a tab, then a directive.

use clap::builder::StyledStr;
use clap::{Arg, Command};
use sorcha_cli::{Console, Failure};

/// Cobra's ShellCompDirectiveNoFileComp, and ShellCompDirectiveDefault, which completes file names if there
/// is no candidate.
const NO_FILES: u8 = 4;
const FILES: u8 = 0;

pub(super) fn complete(
    command: &Command,
    words: &[String],
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let (last, before) = words.split_last().map_or(("", &[][..]), |(last, before)| (last.as_str(), before));
    let mut command = command.clone();
    command.build();
    let mut at = &command;
    let mut wants_value = None;
    for word in before {
        if wants_value.take().is_some() {
            continue;
        }
        if word.starts_with('-') {
            wants_value =
                option(at, word).filter(|arg| arg.get_action().takes_values() && !word.contains('='));
        } else if let Some(verb) = at.find_subcommand(word) {
            at = verb;
        }
    }
    let (proposals, may_be_file): (Vec<(String, String)>, bool) = if let Some(arg) = wants_value {
        (values(arg), true)
    } else if last.starts_with('-') {
        let options = at.get_arguments().filter(|arg| !arg.is_hide_set());
        let proposal = |arg: &Arg| Some((format!("--{}", arg.get_long()?), plain(arg.get_help())));
        (options.filter_map(proposal).collect(), false)
    } else if at.has_subcommands() {
        let verbs = at.get_subcommands().filter(|verb| !verb.is_hide_set());
        (verbs.map(|verb| (verb.get_name().to_owned(), plain(verb.get_about()))).collect(), false)
    } else {
        (at.get_positionals().flat_map(values).collect(), true)
    };
    let directive = if may_be_file && proposals.is_empty() { FILES } else { NO_FILES };
    for (proposal, help) in proposals.iter().filter(|(proposal, _)| proposal.starts_with(last)) {
        writeln!(console.out, "{proposal}\t{help}")?;
    }
    Ok(writeln!(console.out, ":{directive}")?)
}

fn option<'a>(command: &'a Command, word: &str) -> Option<&'a Arg> {
    let name = word.trim_start_matches('-').split('=').next().unwrap_or_default();
    let short = (!word.starts_with("--")).then(|| name.chars().next()).flatten();
    command
        .get_arguments()
        .find(|arg| if short.is_some() { arg.get_short() == short } else { arg.get_long() == Some(name) })
}

fn values(arg: &Arg) -> Vec<(String, String)> {
    let values = arg.get_possible_values();
    values.iter().map(|value| (value.get_name().to_owned(), plain(value.get_help()))).collect()
}

/// A help text without its styles; empty if there is none.
fn plain(help: Option<&StyledStr>) -> String {
    help.map_or_default(ToString::to_string)
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;

    fn proposed(words: &[&str]) -> String {
        let mut out = Vec::new();
        let mut err = Vec::new();
        let words: Vec<String> = words.iter().map(ToString::to_string).collect();
        let mut console = Console::plain("kubectl sorcha", &mut out, &mut err);
        complete(&super::super::Cli::command(), &words, &mut console).expect("memory takes it");
        String::from_utf8(out).expect("text")
    }

    #[test]
    fn completion_lists_the_possible_next_words() {
        let check = |words: &[&str], wanted: &str| {
            let found = proposed(words);
            assert!(found.contains(wanted), "{words:?}: {found}");
        };
        check(&[""], "status\tShow the status of a network");
        check(&["tr"], "trace\tShow where and when");
        check(&["tail", "--re"], "--register\tPrint only transactions in these registers");
        check(&["-n", "status", "pe"], "peers\t");
        check(&["status", "-o", ""], "json\t");
        check(&["completion", ""], "bash\t");
        check(&["submit", ""], ":0\n");
        assert_eq!(proposed(&["frob"]), ":4\n");
    }
}
