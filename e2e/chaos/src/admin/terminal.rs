//! The administrator's access to the machines. Every command goes into the journal with its answer.

use std::collections::BTreeSet;
use std::thread;

use anyhow::Result;
use serde_json::Value;
use sorcha_e2e::client::{items, text};
use sorcha_e2e::programs::ProgramOutput;

use crate::cast::Peer;
use crate::journal::{Event, Impairment, Journal};
use crate::world::World;

/// The characters of a command's output that the journal keeps.
const OUTPUT_MAX: usize = 2_000;

/// Runs commands in a world. A command that the product refuses is no error.
#[derive(Clone, Copy)]
pub(super) struct Terminal<'a> {
    pub(super) world: &'a World,
    pub(super) journal: &'a Journal,
    /// Whether a line for one of Acme's issuers is also typed at the other one.
    pub(super) is_doubled: bool,
}

impl Terminal<'_> {
    /// Types a command line on the machine of a peer.
    pub(super) fn run(self, at: Peer, line: &str) -> Result<ProgramOutput> {
        if self.is_doubled && Peer::ISSUERS.contains(&at) {
            self.run_at_both_issuers(line)
        } else {
            self.run_once(at, line)
        }
    }

    /// Returns the output of the command that has certainly had an effect, or else of one that may have had.
    fn run_at_both_issuers(self, line: &str) -> Result<ProgramOutput> {
        let [office, depot] = thread::scope(|scope| {
            let commands = Peer::ISSUERS.map(|at| scope.spawn(move || self.run_once(at, line)));
            commands.map(|command| command.join().expect("no command panics"))
        });
        Ok(std::cmp::min_by_key(office?, depot?, |output| (output.code != Some(0), is_refusal(output))))
    }

    fn run_once(self, at: Peer, line: &str) -> Result<ProgramOutput> {
        let output = self.world.machine(at).type_line(line)?;
        self.record_command(at.name(), line, &output);
        Ok(output)
    }

    /// Runs `sorcha-peer` on the workstation, which no mishap strikes.
    pub(super) fn run_on_workstation(self, arguments: &[&str]) -> Result<ProgramOutput> {
        let output = self.world.run(arguments)?;
        self.record_command("workstation", &format!("sorcha-peer {}", arguments.join(" ")), &output);
        Ok(output)
    }

    pub(super) fn record_command(self, machine: &str, line: &str, output: &ProgramOutput) {
        let machine = machine.to_owned();
        let command = line.to_owned();
        self.journal.record(Event::Command {
            machine,
            command,
            exit_code: output.code,
            output: excerpt(output),
        });
    }

    pub(super) fn is_running(self, peer: Peer) -> bool {
        self.world.machine(peer).is_running()
    }

    /// The answer of a peer's API, or null if there is none.
    pub(super) fn get(self, peer: Peer, path: &str) -> Value {
        if self.is_running(peer) {
            self.world.machine(peer).get(path).unwrap_or_default()
        } else {
            Value::Null
        }
    }

    pub(super) fn can_upgrade(self, peer: Peer) -> bool {
        self.is_running(peer) && self.world.machine(peer).is_released()
    }

    pub(super) fn record_impaired(self, peer: Peer, impairment: Impairment) {
        self.journal.record(Event::Impaired { peer: peer.to_string(), impairment });
    }

    pub(super) fn record_recovered(self, peer: Peer, impairment: Impairment) {
        self.journal.record(Event::Recovered { peer: peer.to_string(), impairment });
    }
}

/// The output of a command that has failed.
pub(super) fn describe_failure(output: &ProgramOutput) -> Option<String> {
    (output.code != Some(0)).then(|| excerpt(output))
}

/// Whether a command has certainly changed nothing. After a timeout or a lost connection, that is unknown.
pub(super) fn is_refusal(output: &ProgramOutput) -> bool {
    matches!(output.code, Some(2 | 4))
}

/// The peers in a JSON list of names or URIs.
pub(super) fn read_peers(list: &Value) -> BTreeSet<Peer> {
    items(list).iter().map(text).filter_map(Peer::named).collect()
}

/// The beginning of all that a command has printed.
pub(super) fn excerpt(output: &ProgramOutput) -> String {
    output.err.chars().chain(output.text().chars()).take(OUTPUT_MAX).collect()
}
