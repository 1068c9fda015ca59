//! Adapts the next steps of problems to the caller's command line, so that a pasted command reaches the right
//! peer.

use sorcha_problems::Problem;

use super::options::GlobalOptions;

/// For problems from the peer that the options select, whose name is `asked`.
pub(super) fn adapt_to_peer(problems: &mut [Problem], options: &GlobalOptions, asked: &str) {
    for problem in problems {
        match problem.command_peer() {
            Some(peer) if peer != asked && options.peer.is_some() => select_local_peer(problem, options),
            Some(peer) if peer != asked => problem.name_machine(),
            _ => problem.select_peer(options.typed()),
        }
    }
}

/// Adds `--peer` to the command, if its peer is in a local network.
pub(super) fn select_local_peer(problem: &mut Problem, options: &GlobalOptions) {
    let options = problem.command_peer().map(|peer| options.with_peer(peer.to_owned()));
    match options.filter(|options| options.local_peer().is_ok()) {
        Some(options) => problem.select_peer(options.typed()),
        None => problem.name_machine(),
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;
    use sorcha_problems::{Code, Command};

    use super::*;

    #[derive(Parser)]
    struct CommandLine {
        #[command(flatten)]
        options: GlobalOptions,
    }

    #[test]
    fn a_command_selects_the_asked_peer_or_names_another_machine() {
        let options =
            CommandLine::parse_from(["sorcha-peer", "--api", "unix:/my api"]).options.or_environment();
        let parked = Problem::new(Code::CursorParked, "billing", "")
            .with_command("See why:", Command::peer(["cursors", "list"]));
        let mut problems =
            ["berlin", "paris"].map(|peer| Problem { seen_by: vec![peer.to_owned()], ..parked.clone() });
        adapt_to_peer(&mut problems, &options, "berlin");
        assert_eq!(problems[0].advice(), "See why: sorcha-peer --api 'unix:/my api' cursors list");
        assert_eq!(problems[1].advice(), "See why (on paris): sorcha-peer cursors list");

        let mut problems = [parked.with_step("Run `sorcha-peer cursors retry billing`.")];
        adapt_to_peer(&mut problems, &options, "berlin");
        assert_eq!(problems[0].next_step, "Run `sorcha-peer --api 'unix:/my api' cursors retry billing`.");
    }
}
