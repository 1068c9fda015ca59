//! The events that local mode reports to its user. The module `report` writes them as text, JSON or YAML.

use std::path::PathBuf;

use serde::Serialize;
use sorcha_crds::{PartnerStatus, RegisterStatus};
use sorcha_proto::v1;

use super::endpoints::Endpoint;

/// One thing that happened. `sorcha-operator local --help` explains each event and its fields.
#[derive(Debug, Clone, PartialEq, Serialize)]
#[serde(tag = "event", rename_all = "kebab-case", rename_all_fields = "camelCase")]
pub(super) enum Event {
    Planned {
        network: String,
        peers: usize,
        directory: PathBuf,
        binary: PathBuf,
    },
    /// A field of the manifest has no effect here.
    Notice {
        field: String,
        message: String,
    },
    /// A peer of an earlier run still ran and was stopped.
    LeftoverStopped {
        peer: String,
        pid: u32,
    },
    Started {
        peer: String,
        pid: u32,
    },
    /// Reported whenever a number changes.
    Progress {
        /// Peers that answer.
        running: usize,
        /// Peers that have all links they need.
        linked: usize,
        of: usize,
    },
    /// All peers are linked for the first time.
    Ready {
        network: String,
        #[serde(serialize_with = "round_to_milliseconds")]
        seconds: f64,
        /// The file that makes `sorcha-peer --peer NAME` work.
        endpoints: PathBuf,
        binary: PathBuf,
        manifest: PathBuf,
        #[serde(skip_serializing_if = "Option::is_none")]
        dashboard: Option<String>,
        peers: Vec<Endpoint>,
    },
    /// A peer exited unexpectedly.
    Exited {
        peer: String,
        /// A sentence fragment, such as "was killed by signal 9".
        how: String,
        restart_in_ms: u64,
    },
    /// A peer that had exited is linked again.
    Returned {
        peer: String,
        pid: u32,
        ms: u64,
    },
    /// Another program has taken a port of a stopped peer, so the peer gets new ports.
    Moved {
        peer: String,
        /// First of its new ports.
        port: u16,
    },
    CrashLoop {
        peer: String,
        /// Failures in a row.
        failures: u32,
        log: PathBuf,
        lines: Vec<String>,
    },
    /// The changed manifest is not valid; the network stays as it is.
    ManifestRejected {
        message: String,
    },
    /// The manifest is valid again after it was rejected, and describes what already runs.
    ManifestAccepted {
        peers: usize,
    },
    Changing {
        from: usize,
        to: usize,
        added: Vec<String>,
        removed: Vec<String>,
        restarted: Vec<String>,
    },
    /// A peer that was scaled down still runs, because it may hold transactions that no remaining peer has.
    HandingOver {
        peer: String,
        /// Transactions that no remaining peer is known to hold.
        remaining: u64,
        /// Why the handover is stuck; empty while it makes progress.
        reason: String,
    },
    Removed {
        peer: String,
        directory: PathBuf,
        /// It did not exit in time and was killed.
        killed: bool,
        /// Always 0: a peer does not leave while it holds the only copy of a transaction.
        alone: u64,
    },
    /// All peers are linked after a change.
    Settled {
        peers: usize,
        #[serde(serialize_with = "round_to_milliseconds")]
        seconds: f64,
    },
    /// The join deadline has passed, and these peers are not linked.
    NotLinked {
        #[serde(serialize_with = "round_to_milliseconds")]
        seconds: f64,
        peers: Vec<UnlinkedPeer>,
    },
    Renewed {
        peer: String,
    },
    /// A declaration of a private register was signed, and has reached a peer.
    Declared {
        message: String,
    },
    /// The state of the private registers has changed; reason and message as in the condition
    /// `RegistersDeclared`.
    Registers {
        reason: String,
        message: String,
        registers: Vec<RegisterStatus>,
    },
    /// A partner was linked or lost; reason and message as in the condition `PartnersLinked`.
    Partners {
        reason: String,
        message: String,
        partners: Vec<PartnerStatus>,
    },
    /// A problem of the network has begun or ended. The list is complete.
    Problems {
        network: String,
        health: &'static str,
        problems: Vec<v1::Problem>,
    },
    /// The replacement of the certificate authority has taken a step.
    Authority {
        step: AuthorityStep,
    },
    /// Something other than a peer failed; the network continues.
    Warning {
        message: String,
    },
    Stopping {
        reason: String,
    },
    Stopped {
        #[serde(serialize_with = "round_to_milliseconds")]
        seconds: f64,
        killed: usize,
    },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum AuthorityStep {
    Announced,
    Switched,
    Retired,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(super) struct UnlinkedPeer {
    pub(super) peer: String,
    /// A sentence fragment, such as "is linked to 1 of 4".
    pub(super) how: String,
    pub(super) log: PathBuf,
    pub(super) lines: Vec<String>,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes references")]
fn round_to_milliseconds<S: serde::Serializer>(seconds: &f64, to: S) -> Result<S::Ok, S::Error> {
    to.serialize_f64((seconds * 1e3).round() / 1e3)
}
