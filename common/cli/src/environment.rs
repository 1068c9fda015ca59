//! Environment variables as defaults of command-line options.

use clap::Command;
use sorcha_text::environment::read_variable;

/// Makes a command ignore blank variables, and spaces, line ends and quotes around a value:
/// `docker run --env-file` keeps the quotes of the file.
pub fn clean(command: Command) -> Command {
    command.mut_subcommands(clean).mut_args(|arg| {
        let Some(name) = arg.get_env().map(|name| name.to_string_lossy().into_owned()) else { return arg };
        let raw = std::env::var(&name).ok();
        match read_variable(&name) {
            value if value == raw => arg,
            Some(value) => arg.env(None::<&'static str>).default_value(value),
            None => arg.env(None::<&'static str>),
        }
    })
}

/// The name of the person who runs this command, also under `sudo`. Nothing proves it.
pub fn user_name() -> Option<String> {
    ["SUDO_USER", "USER", "LOGNAME"].into_iter().find_map(read_variable)
}
