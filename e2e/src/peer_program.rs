//! Chooses which `sorcha-peer` a test runs, in which network namespace, and by which clock.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::clock::Clock;
use crate::lab::Host;
use crate::programs;

/// `sorcha-peer` as one machine runs it. Start its [command](Self::command) as a
/// [`Process`](crate::process::Process).
#[derive(Debug, Clone)]
pub struct PeerProgram {
    /// The program under test, or that of a release.
    pub path: PathBuf,
    /// The lab host that it runs on. Without one, it uses the network of the test.
    pub host: Option<Host>,
    /// Its wall clock. Without one, it has the true time.
    pub clock: Option<Clock>,
}

impl PeerProgram {
    /// The program under test.
    pub fn current() -> Self {
        Self::at(&programs::directory().join("sorcha-peer"))
    }

    /// Another program, such as that of a release.
    pub fn at(path: &Path) -> Self {
        Self { path: path.to_owned(), host: None, clock: None }
    }

    /// Moves the program to a lab host.
    #[must_use]
    pub fn on(self, host: &Host) -> Self {
        Self { host: Some(host.clone()), ..self }
    }

    /// Gives the program a wall clock.
    #[must_use]
    pub fn with_clock(self, clock: &Clock) -> Self {
        Self { clock: Some(clock.clone()), ..self }
    }

    /// A command to which the caller adds the arguments.
    pub fn command(&self) -> Command {
        let mut command = programs::command_of(&self.path);
        command.envs(self.clock.iter().flat_map(Clock::variables));
        match &self.host {
            Some(host) => host.run(&command),
            None => command,
        }
    }
}
