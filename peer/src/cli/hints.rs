//! Answers a command name that people know from other programs with the command that does the job here.
//! clap suggests only names that are spelt alike, such as `submit` for `subscribe`.

use std::ffi::OsString;

use clap::CommandFactory as _;

use super::command::Cli;

/// Words that are no command, and what to run instead.
const HINTS: [(&[&str], &str); 3] = [
    (&["publish", "pub", "send", "produce"], "to publish a transaction, run `sorcha-peer submit`"),
    (
        &["subscribe", "sub", "receive"],
        "to print transactions, run `sorcha-peer tail`; to process them, run `sorcha-peer consume`",
    ),
    (&["version"], "run `sorcha-peer --version`"),
];

/// The error message for a command line whose command is such a word.
pub(super) fn find_hint(args: &[OsString]) -> Option<String> {
    let hints = HINTS.iter().flat_map(|(words, hint)| words.iter().map(move |word| (*word, *hint)));
    let mut candidates = hints.filter(|(word, _)| args.iter().any(|arg| arg == word));
    let (word, hint) = candidates.find(|(word, _)| is_command_word(args, word))?;
    Some(format!("there is no command '{word}': {hint}"))
}

/// Whether the word stands in the place of the command, and is not the value of an option.
fn is_command_word(args: &[OsString], word: &str) -> bool {
    let parsed = Cli::command().allow_external_subcommands(true).try_get_matches_from(args);
    parsed.is_ok_and(|matches| matches.subcommand_name() == Some(word))
}
