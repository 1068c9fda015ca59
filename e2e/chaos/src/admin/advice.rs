//! Reads the product's advice as a person would, and says what to do. Commands are taken from the text word
//! for word.

use crate::cast::{Peer, Register};

/// One thing that an advice asks for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Remedy {
    /// Type this line on the machine of a peer.
    Command {
        at: Peer,
        line: String,
    },
    Restart(Peer),
    /// Give the peer a new invitation.
    JoinAgain(Peer),
    /// Give a register a second member.
    AddMember {
        at: Peer,
        register: Register,
    },
    /// Run the backup writer again, and do what `backup verify` advises.
    MendBackup,
    /// Restore the whole backup into the peer.
    RepeatRestore(Peer),
}

/// What the next step of a peer's problem asks for, in order. To start a machine, make room on its disk or
/// set its clock is not listed, because the end of a mishap does that.
pub(super) fn read_next_step(
    peer: Peer,
    code: &str,
    subject: &str,
    step: &str,
    command: &str,
) -> Vec<Remedy> {
    let command = parse_command(find_peer(step).unwrap_or(peer), command);
    match code {
        "TooFewIssuers" | "AuthorityEnds" | "PeerDrained" | "CursorStuck" | "RemovalUnfinished" => {
            command.into_iter().collect()
        }
        "DiskDamaged" if step.contains("before you restart") => Vec::new(),
        "DiskDamaged" | "TransactionsMissed" => command.into_iter().chain([Remedy::Restart(peer)]).collect(),
        "PeerRemoved" if step.contains("join with a new invitation") => vec![Remedy::JoinAgain(peer)],
        "PeerRemoved" | "PeerBanned" => find_commands(peer, step),
        "RegisterSingleHolder" => Register::named(subject)
            .map(|register| Remedy::AddMember { at: peer, register })
            .into_iter()
            .collect(),
        "BackupFails" | "BackupNotWhole" => vec![Remedy::MendBackup],
        _ => Vec::new(),
    }
}

/// What a warning of `register show` on a peer asks for.
pub(super) fn read_warning(peer: Peer, warning: &str) -> Vec<Remedy> {
    if warning.starts_with("a removal is pending") {
        // The owner finishes such a removal by itself.
        Vec::new()
    } else if warning.starts_with("a removal waits for a restore") {
        vec![Remedy::RepeatRestore(peer)]
    } else {
        find_commands(peer, warning)
    }
}

/// The commands that `readmit` lists, each in a line of the form `on PEER: COMMAND`.
pub(super) fn read_listed_commands(output: &str) -> Vec<Remedy> {
    let read_line = |line: &str| {
        let (name, command) = line.trim().strip_prefix("on ")?.split_once(": ")?;
        parse_command(Peer::named(name)?, command.split('#').next()?)
    };
    output.lines().filter_map(read_line).collect()
}

/// The commands in backticks that a peer's text says to run. Commands with `--force` are left out: they are
/// for peers that never return.
fn find_commands(peer: Peer, text: &str) -> Vec<Remedy> {
    let parts: Vec<&str> = text.split('`').collect();
    let read_quote = |window: &[&str]| {
        let before = window[0];
        let command = window[1];
        let after = window[2];
        let place = match after.split([' ', '.']).nth(1) {
            Some("at" | "on") => find_peer(after),
            Some("there") => find_peer(before),
            _ => None,
        };
        parse_command(place.unwrap_or(peer), command)
            .filter(|_| before.ends_with("run ") && !command.contains("--force"))
    };
    parts.windows(3).step_by(2).filter_map(read_quote).collect()
}

/// Accepts only our own program, so that no advice can change the real machine, for example its clock.
fn parse_command(at: Peer, command: &str) -> Option<Remedy> {
    let line = command.trim().to_owned();
    line.trim_start_matches("sudo ").starts_with("sorcha-peer ").then_some(Remedy::Command { at, line })
}

/// The first peer that a text names.
fn find_peer(text: &str) -> Option<Peer> {
    text.split([' ', '.', ',', ':', ';']).find_map(Peer::named)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn command(at: Peer, line: &str) -> Remedy {
        Remedy::Command { at, line: line.to_owned() }
    }

    #[test]
    fn a_command_runs_on_the_machine_that_the_advice_names() {
        let removed = "Otherwise, run `sudo sorcha-peer readmit shop1` on an issuer, such as depot. The peer then returns.";
        assert_eq!(
            read_next_step(Peer::Shop1, "PeerRemoved", "shop1", removed, ""),
            [command(Peer::Depot, "sudo sorcha-peer readmit shop1")]
        );

        let banned = "See why with `sorcha-peer bans` on office. If the ban is a mistake, run `sorcha-peer unban shop1` there.";
        assert_eq!(
            read_next_step(Peer::Shop1, "PeerBanned", "shop1", banned, ""),
            [command(Peer::Office, "sorcha-peer unban shop1")]
        );

        let ended = "run `sorcha-peer register add acme/deals shop1` at spiffe://acme/acme/depot";
        assert_eq!(
            read_warning(Peer::Shop1, ended),
            [command(Peer::Depot, "sorcha-peer register add acme/deals shop1")]
        );

        let listed =
            "Run:\n  on office: sorcha-peer register add acme/deals shop1    # unless an owner took it out\n";
        assert_eq!(
            read_listed_commands(listed),
            [command(Peer::Office, "sorcha-peer register add acme/deals shop1")]
        );
    }

    #[test]
    fn neither_force_nor_another_program_is_used() {
        let away = "run `sorcha-peer register recover r --force` at a member; `sorcha-peer register leave r` discards the copy";
        assert!(read_warning(Peer::Shop1, away).is_empty());
        assert!(read_warning(Peer::Shop1, "run `sudo another-program` here").is_empty());
    }
}
