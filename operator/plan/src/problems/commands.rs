//! Directs the commands of next steps to their peer and network, for the administrator of a whole network. A
//! peer gives its commands for a shell on its own machine, and the operator gives its own without a
//! namespace.

use sorcha_problems::{Code, Command, Problem, Program, adapt_quoted_commands};

use crate::names::CONTAINER;

/// The commands that `kubectl sorcha` shares with `sorcha-peer`. The others run in the peer's container.
const PLUGIN_COMMANDS: [&str; 9] =
    ["bans", "cursors", "events", "links", "outbox", "peers", "ping", "resume", "trace"];

/// Stands in a command whose peer the administrator chooses.
const ANY_PEER: &str = "PEER";

/// How an administrator reaches the peers of a network.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CommandStyle {
    /// With `kubectl` and its plugin.
    Cluster { namespace: String, network: String },
    /// With `sorcha-peer --peer`.
    Local {
        program: String,
        /// The network's state directory.
        directory: String,
    },
}

impl CommandStyle {
    /// Makes the commands of a problem that a peer has reported run on `peer`, which the operator manages.
    pub(super) fn direct_to(&self, peer: &str, problem: Problem) -> Problem {
        if problem.is(Code::PeerAway) {
            return problem.with_command(format!("See why in the log of {peer}:"), self.show_log(peer));
        }
        if problem.is(Code::ClockWrong) && matches!(self, Self::Cluster { .. }) {
            let step = "Turn on time synchronisation on the machine of that peer. For a pod, find its node:";
            return problem.with_command(step, self.direct(Command::kubectl(["get", "pods", "-o", "wide"])));
        }
        // The commands in the next step of a ban run on each peer that has set it.
        let quoted_peer = if problem.is(Code::PeerBanned) { ANY_PEER } else { peer };
        let next_step = adapt_quoted_commands(&problem.next_step, |command| {
            if command.program() == Program::Peer { self.run_on_peer(quoted_peer, command) } else { command }
        });
        let command = problem.command.map(|command| self.direct(command.on(peer)));
        Problem { next_step, command, ..problem }
    }

    /// The command as the administrator types it. A namespace or a network that the command names itself
    /// stays.
    pub fn direct(&self, command: Command) -> Command {
        let peer = command.target_peer().map(str::to_owned);
        let is_in_plugin = PLUGIN_COMMANDS.into_iter().any(|name| command.has_subcommand(&[name]));
        match (self, command.program()) {
            (Self::Cluster { .. }, Program::Peer) if is_in_plugin => {
                self.direct(command.run_by(Command::plugin(["--peer", peer.as_deref().unwrap_or(ANY_PEER)])))
            }
            (_, Program::Peer) => self.run_on_peer(peer.as_deref().unwrap_or(ANY_PEER), command),
            (Self::Cluster { namespace, network }, program @ (Program::Kubectl | Program::Plugin)) => {
                let mut options = Vec::new();
                if !command.has_option("-n") && !command.has_option("--namespace") {
                    options.push(("-n", namespace));
                }
                if program == Program::Plugin {
                    // `partner show` takes the network as an argument.
                    if !command.has_option("--network")
                        && !command.has_subcommand(&["partner", "show", network.as_str()])
                    {
                        options.push(("--network", network));
                    }
                    options.extend(peer.as_ref().map(|peer| ("--peer", peer)));
                }
                command.with_options(&options)
            }
            _ => command,
        }
    }

    /// Runs a command of `sorcha-peer` with the program of that peer.
    fn run_on_peer(&self, peer: &str, command: Command) -> Command {
        command.run_by(match self {
            Self::Cluster { .. } => {
                self.direct(Command::kubectl(["exec", peer, "-c", CONTAINER, "--", "sorcha-peer"]))
            }
            Self::Local { program, directory } => {
                Command::new(Program::Other, [program.as_str(), "--peer", peer])
                    .with_variable("SORCHA_ENDPOINTS", &format!("{directory}/endpoints.json"))
            }
        })
    }

    /// The command that prints the end of a peer's log.
    pub fn show_log(&self, peer: &str) -> Command {
        match self {
            Self::Cluster { .. } => {
                self.direct(Command::kubectl(["logs", peer, "-c", CONTAINER, "--tail", "20"]))
            }
            Self::Local { directory, .. } => Command::new(Program::Other, ["tail", "-n", "20"])
                .with_name(&format!("{directory}/{peer}/peer.log")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_gets_the_namespace_and_the_network_that_it_lacks() {
        let style = CommandStyle::Cluster { namespace: "here".into(), network: "net".into() };
        for (command, line) in [
            (Command::kubectl(["get", "pods"]), "kubectl -n here get pods"),
            (Command::kubectl(["get", "pods", "-n", "other"]), "kubectl get pods -n other"),
            (Command::plugin(["rotate"]), "kubectl sorcha -n here --network net rotate"),
            (Command::plugin(["rotate", "--network", "b"]), "kubectl sorcha -n here rotate --network b"),
            (Command::plugin(["partner", "show", "net"]), "kubectl sorcha -n here partner show net"),
            (Command::plugin(["links"]).on("a"), "kubectl sorcha -n here --network net --peer a links"),
            (Command::peer(["resume"]).on("a"), "kubectl sorcha -n here --network net --peer a resume"),
            (Command::peer(["quarantine"]), "kubectl -n here exec PEER -c peer -- sorcha-peer quarantine"),
        ] {
            assert_eq!(style.direct(command).to_string(), line);
        }
    }
}
