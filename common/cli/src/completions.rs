//! Completion scripts for shells.

use clap::Command;

pub use clap_complete::Shell;

/// The script for one shell.
pub fn script(shell: Shell, mut command: Command, program: &str) -> String {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut command, program, &mut script);
    let script = String::from_utf8(script).expect("a script is text");
    if shell != Shell::Bash {
        return script;
    }
    // clap_complete 4.6 encodes the hyphens of a program's name in two ways, and then finds none of its
    // subcommands (https://github.com/clap-rs/clap/issues/6421).
    let [written, sought] = ["__subcmd__", "__"].map(|hyphen| program.replace('-', hyphen) + "__subcmd__");
    script.replace(&written, &sought)
}

#[cfg(test)]
mod tests {
    use clap::Arg;

    use super::*;

    #[test]
    fn bash_completes_the_options_of_a_subcommand() {
        let verb = Command::new("join-token").arg(Arg::new("wait").long("wait"));
        let script = script(Shell::Bash, Command::new("two-words").subcommand(verb), "two-words");
        let typed = "COMP_WORDS=(two-words join-token --w); COMP_CWORD=2; _two__words two-words --w join-token; echo \"$COMPREPLY\"";
        let bash = std::process::Command::new("bash").arg("-c").arg(format!("{script}\n{typed}")).output();
        let output = bash.expect("bash runs");
        assert_eq!(String::from_utf8_lossy(&output.stdout), "--wait\n", "{output:?}");
    }
}
