//! The in-memory state of each configured Sorcha register (ledger). The bridge's tasks update it; Sorcha's calls, the command line, the
//! status page and metrics are answered from it.
//!
//! A register is a chain of dockets (numbered blocks). One installation, its home, seals them; the other installations keep replicas.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicBool;

use parking_lot::Mutex;
use serde::Serialize;
use sorcha_config::RegisterHome;
use tokio::sync::{Notify, watch};

use crate::submissions::{SubmissionStatus, Submissions};

/// The role of this installation for a register.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) enum Role {
    /// Its validator seals the register.
    Home,
    /// It holds a copy.
    #[default]
    Replica,
}

/// How a register is doing.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) enum State {
    /// Nothing is known yet: no docket has come, or no service has answered.
    #[default]
    Waiting,
    /// Dockets are missing here, or not published yet.
    Behind,
    /// All dockets are where they should be.
    Current,
    /// `error` says why nothing moves.
    Failed,
}

/// A register as REST and the command line show it.
#[derive(Debug, Clone, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct RegisterStatus {
    pub(crate) id: String,
    /// Empty until it is known.
    pub(crate) name: String,
    pub(crate) role: Role,
    /// SPIFFE URI of the home's peer.
    pub(crate) home: String,
    pub(crate) state: State,
    /// Dockets that this installation holds.
    pub(crate) dockets: u64,
    /// Dockets that are missing here, as far as this bridge knows; at the home, those that are not published yet.
    pub(crate) behind: u64,
    /// Transactions in the dockets that passed since the bridge started.
    pub(crate) transactions: u64,
    /// Dockets with a transaction whose hash no Register Service stores.
    pub(crate) partly_verified: u64,
    /// Why nothing moves; empty: there is no problem.
    pub(crate) error: String,
    /// The latest refusal of a docket from a peer that is not the home; empty: there was none.
    pub(crate) refused: String,
    /// Failures without a success between them.
    pub(crate) failures: u32,
    /// When a docket was last written or published; 0: not since the start.
    pub(crate) updated_unix_ms: u64,
    /// Transactions that were submitted here and are not sealed.
    pub(crate) submissions: Vec<SubmissionStatus>,
}

/// The state of one register, shared by its tasks and the servers.
#[derive(Debug)]
pub(crate) struct SharedRegister {
    pub(crate) id: String,
    /// SPIFFE URI of the home's peer.
    pub(crate) home: String,
    pub(crate) role: Role,
    /// Woken when Sorcha says that a docket was sealed.
    pub(crate) sealed: Notify,
    /// Whether a replica is being copied. False after a user has unsubscribed in Sorcha, until the user subscribes again or the bridge
    /// restarts.
    pub(crate) is_subscribed: watch::Sender<bool>,
    /// Whether the Register Service has sent a genesis transaction for this replica.
    pub(crate) has_genesis: AtomicBool,
    progress: Mutex<Progress>,
    pub(crate) submissions: Mutex<Submissions>,
}

/// What changes while dockets pass.
#[derive(Debug, Default)]
struct Progress {
    /// The name and the counters. [`SharedRegister::status`] fills in the other fields.
    status: RegisterStatus,
    /// The highest known number of dockets at the home; `None` while it is unknown.
    head: Option<u64>,
    /// The current error of each task that has failed, by the task's name.
    errors: BTreeMap<&'static str, String>,
}

impl SharedRegister {
    /// `own_uri`: the SPIFFE URI of the bridge's own peer. A home that is given by name is a peer of the same network.
    pub(crate) fn new(RegisterHome { id, peer }: &RegisterHome, own_uri: &str) -> Self {
        let network = own_uri.rsplit_once('/').map_or("", |(network, _)| network);
        let is_uri = peer.starts_with("spiffe://");
        let home = if is_uri { peer.clone() } else { format!("{network}/{}", peer.to_ascii_lowercase()) };
        Self {
            id: id.clone(),
            role: if home == own_uri { Role::Home } else { Role::Replica },
            home,
            sealed: Notify::new(),
            is_subscribed: watch::Sender::new(true),
            has_genesis: AtomicBool::new(false),
            progress: Mutex::default(),
            submissions: Mutex::default(),
        }
    }

    pub(crate) fn set_name(&self, name: &str) {
        name.clone_into(&mut self.progress.lock().status.name);
    }

    /// Sets the number of the next docket to write (replica) or to publish (home).
    pub(crate) fn set_next(&self, next: u64) {
        self.progress.lock().status.dockets = next;
    }

    /// Notes that the home has at least this many dockets.
    pub(crate) fn raise_head(&self, head: u64) {
        let mut progress = self.progress.lock();
        progress.head = progress.head.max(Some(head));
    }

    /// A docket has been written or published.
    pub(crate) fn add_docket(&self, number: u64, transactions: usize, is_partly_verified: bool) {
        let mut progress = self.progress.lock();
        progress.status.dockets = number + 1;
        progress.head = progress.head.max(Some(number + 1));
        progress.status.transactions += transactions as u64;
        progress.status.partly_verified += u64::from(is_partly_verified);
        progress.status.updated_unix_ms = sorcha_cli::text::now_unix_ms();
    }

    /// Remembers the error of a part of the bridge until [`Self::clear_error`].
    pub(crate) fn set_error(&self, part: &'static str, error: String) {
        let mut progress = self.progress.lock();
        progress.status.failures = progress.status.failures.saturating_add(1);
        progress.errors.insert(part, error);
    }

    /// A peer that is not the home has published a docket.
    pub(crate) fn set_refused(&self, origin: &str, number: u64) {
        self.progress.lock().status.refused =
            format!("docket {number} of {origin}, which is not the register's home");
    }

    /// Clears the error of a part of the bridge that works again.
    pub(crate) fn clear_error(&self, part: &str) {
        let mut progress = self.progress.lock();
        progress.errors.remove(part);
        if progress.errors.is_empty() {
            progress.status.failures = 0;
        }
    }

    pub(crate) fn status(&self) -> RegisterStatus {
        let submissions = self.submissions.lock().list(sorcha_cli::text::now_unix_ms());
        let progress = self.progress.lock();
        let behind = progress.head.unwrap_or_default().saturating_sub(progress.status.dockets);
        let error = progress.errors.values().next();
        let state = match (error, progress.head) {
            (Some(_), _) => State::Failed,
            (None, None) => State::Waiting,
            (None, Some(_)) if behind > 0 => State::Behind,
            (None, Some(_)) => State::Current,
        };
        let (id, home, error) = (self.id.clone(), self.home.clone(), error.cloned().unwrap_or_default());
        RegisterStatus {
            id,
            role: self.role,
            home,
            state,
            behind,
            error,
            submissions,
            ..progress.status.clone()
        }
    }
}
