//! Journals the starts and crashes of peers, from a file to which the launcher, the services and the operator
//! append.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{BufRead as _, BufReader, Write as _};
use std::path::PathBuf;
use std::sync::mpsc::{self, RecvTimeoutError, SyncSender};
use std::time::Duration;

use anyhow::Result;
use serde::{Deserialize, Serialize};
use sorcha_e2e::files::last_lines;

use super::commands::peer_program;
use super::layout::Layout;
use crate::cast::Peer;
use crate::journal::{Event, Journal};

/// A guess: shorter than the start of a peer.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How much of its log a crashed peer leaves in the journal.
const LOG_LINES_MAX: usize = 5;
/// How the operator describes an orderly exit.
const ORDERLY_EXIT: &str = "ended with exit code 0";

/// A line of the file. The operator writes further kinds of lines, which are ignored.
#[derive(Serialize, Deserialize)]
#[serde(tag = "event", rename_all = "camelCase")]
enum ProcessEvent {
    Launched { peer: Peer, program: PathBuf },
    ExitExpected { peer: Peer },
    Exited { peer: Peer, how: String },
}

/// Announces that the harness causes the peer's next exit.
pub(super) fn expect_exit(layout: &Layout, peer: Peer) -> Result<()> {
    let line = serde_json::to_string(&ProcessEvent::ExitExpected { peer })? + "\n";
    Ok(File::options().append(true).open(layout.events())?.write_all(line.as_bytes())?)
}

/// Follows the file on a thread, until it is dropped.
pub(super) struct EventWatcher {
    _running: SyncSender<()>,
}

impl EventWatcher {
    pub(super) fn start(layout: Layout, journal: Journal) -> Result<Self> {
        let mut file = BufReader::new(File::open(layout.events())?);
        let mut recorder = EventRecorder { layout, journal, expected_exits: BTreeSet::new() };
        let (running, stopped) = mpsc::sync_channel(0);
        std::thread::spawn(move || {
            let mut line = String::new();
            while stopped.recv_timeout(POLL_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                while file.read_line(&mut line).is_ok() && line.ends_with('\n') {
                    if let Ok(event) = serde_json::from_str(&line) {
                        recorder.record(event);
                    }
                    line.clear();
                }
            }
        });
        Ok(Self { _running: running })
    }
}

struct EventRecorder {
    layout: Layout,
    journal: Journal,
    expected_exits: BTreeSet<Peer>,
}

impl EventRecorder {
    fn record(&mut self, event: ProcessEvent) {
        match event {
            ProcessEvent::Launched { peer, program } => self.journal.record(Event::PeerStarted {
                peer: peer.to_string(),
                firm: peer.firm().to_string(),
                released: program != peer_program(),
            }),
            ProcessEvent::ExitExpected { peer } => _ = self.expected_exits.insert(peer),
            ProcessEvent::Exited { peer, how } => {
                if !self.expected_exits.remove(&peer) && how != ORDERLY_EXIT {
                    let output = format!("It {how}. {}", read_log_tail(&self.layout, peer));
                    self.journal.record(Event::PeerCrashed { peer: peer.to_string(), output });
                }
            }
        }
    }
}

pub(super) fn read_log_tail(layout: &Layout, peer: Peer) -> String {
    last_lines(&fs::read_to_string(layout.log(peer)).unwrap_or_default(), LOG_LINES_MAX)
}
