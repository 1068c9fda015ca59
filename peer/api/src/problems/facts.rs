//! The state of a peer from which the rules find its problems. `gather` reads it from the running peer.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use sorcha_peer_core::ban::Ban;
use sorcha_peer_core::event::DistrustCause;
use sorcha_peer_core::view::TooOldPeer;
use sorcha_peer_core::view::{DuplicateView, OutboxView};
use sorcha_peer_node::handle::ConfigWarning;
use sorcha_peer_node::telemetry::readiness::Exclusion;
use sorcha_peer_store::DiskSpace;
use sorcha_problems::OwnerView;
use sorcha_proto::v1;

use crate::ingest_refusals::RefusedSender;
use crate::registers::condition::RegisterCondition;

/// A cursor with more unread transactions than this should be catching up, as in the alert
/// `SorchaSubscriberBehind`.
pub(super) const LARGE_BACKLOG: u64 = 1_000;

/// A peer at one moment.
#[derive(Debug, Clone, Default)]
pub(super) struct Facts {
    pub(super) now_unix_ms: u64,
    /// The status as an administrator sees it, except that `backups` lacks the operator's backup.
    pub(super) status: v1::Status,
    /// The location in `backups` that the peer writes itself.
    pub(super) configured_backup: Option<String>,
    /// For how long an unfinished restore has brought nothing.
    pub(super) restore_silence: Option<Duration>,
    /// The members of a network that `init` created; empty in other networks.
    pub(super) roster: Arc<v1::MembersResponse>,
    /// The names of the removed members that can still issue valid certificates.
    pub(super) removed_issuers: Arc<Vec<String>>,
    pub(super) duplicate: Option<DuplicateView>,
    pub(super) exclusion: Option<Exclusion>,
    /// The configuration file, if commands need `--config` to find it.
    pub(super) custom_config: Option<PathBuf>,
    pub(super) config_warnings: Vec<ConfigWarning>,
    pub(super) network: NetworkFacts,
    /// The validity of the peer's certificate in Unix milliseconds; `None` if other peers refuse it
    /// regardless of the time.
    pub(super) certificate: Option<Range<u64>>,
    /// The same for the root that has signed the certificate.
    pub(super) authority: Option<Range<u64>>,
    /// Why the certificate files cannot be loaded again.
    pub(super) reload_error: Option<String>,
    /// The peer hears none of the other peers that serve its applications.
    pub(super) serves_alone: bool,
    pub(super) disk: Option<DiskSpace>,
    pub(super) load: Load,
    /// The oldest entries of the outbox, the oldest first.
    pub(super) outbox: Vec<OutboxView>,
    /// The transactions of open registers in the whole outbox.
    pub(super) outbox_open: u64,
    pub(super) quarantine: Vec<QuarantinedTransaction>,
    /// The cursors that have unread, failing or parked transactions, by name.
    pub(super) cursors: BTreeMap<String, CursorFacts>,
    /// The senders whose requests to `/v1/ingest` were refused lately.
    pub(super) refused_senders: Vec<RefusedSender>,
    /// The private registers that need attention.
    pub(super) registers: Vec<RegisterFacts>,
}

impl Facts {
    /// If so, the text of an error may name a private register or one of its transactions.
    pub(super) fn has_private_registers(&self) -> bool {
        has_private_registers(&self.status)
    }

    pub(super) fn has_roster(&self) -> bool {
        !self.roster.members.is_empty()
    }

    pub(super) fn has_valid_certificate(&self) -> bool {
        self.certificate.as_ref().is_some_and(|validity| validity.contains(&self.now_unix_ms))
    }

    /// The name of a peer as people read it: the whole URI for the peer of a partner.
    pub(super) fn peer_name<'a>(&self, uri: &'a str) -> &'a str {
        sorcha_text::peer_name(uri, &self.status.uri)
    }
}

pub(super) fn has_private_registers(status: &v1::Status) -> bool {
    status.registers.is_some_and(|counts| counts.held + counts.removed > 0)
}

/// What this peer knows about the other peers.
#[derive(Debug, Clone, Default)]
pub(super) struct NetworkFacts {
    /// The peers of the own trust domain that should be there and are not.
    pub(super) away: Vec<AwayPeer>,
    /// The peers whose links this peer refuses because of their version.
    pub(super) too_old: Vec<TooOldPeer>,
    /// The trust domains of which no peer can be reached.
    pub(super) unlinked_partners: BTreeSet<String>,
    /// The URIs, or else the addresses, of the peers that refuse this one because of a ban.
    pub(super) banned_by: Vec<String>,
    /// The bans that this peer has imposed by itself, for invalid data.
    pub(super) automatic_bans: Vec<Ban>,
    /// The URIs of the linked peers whose clock differs from this peer's.
    pub(super) differing_clocks: Vec<String>,
    /// The URIs of the linked peers that advertise an address. The core limits the number of links.
    pub(super) dialable: BTreeSet<String>,
    /// The error of a failed attempt to connect.
    pub(super) dial_error: Option<String>,
    /// That attempt failed because the other peer does not trust the certificate of this one.
    pub(super) is_certificate_refused: bool,
    /// The address at which a server that is no peer has answered in that attempt.
    pub(super) intercepted_address: Option<String>,
    /// All links of this peer stay within its LAN, although it has no public address.
    pub(super) reaches_only_lan: bool,
    /// Whether every linked peer lacks some or all of the open registers.
    pub(super) reaches_only_partial_peers: bool,
    /// Groups of away peers that were last seen at one public IP address, from which no peer connects now.
    /// Each has at least two URIs.
    pub(super) silent_sites: Vec<Vec<String>>,
    /// For each of the settings `site` and `zone`, a peer that spells this peer's value differently.
    pub(super) other_spellings: Vec<OtherSpelling>,
}

/// A peer whose site or zone differs from this peer's only in letter case, spaces or punctuation.
#[derive(Debug, Clone)]
pub(super) struct OtherSpelling {
    /// `site` or `zone`.
    pub(super) setting: &'static str,
    /// The value in lower case, without spaces and punctuation.
    pub(super) plain: String,
    pub(super) own: String,
    pub(super) other: String,
    pub(super) peer_uri: String,
}

#[derive(Debug, Clone, Default)]
pub(super) struct AwayPeer {
    pub(super) uri: String,
    /// 0: unknown.
    pub(super) since_unix_ms: u64,
    /// It holds only some of the open registers, so `lacks` is not counted.
    pub(super) is_partial: bool,
    /// The transactions of open registers that were published while it was away.
    pub(super) lacks: u64,
}

/// How busy the peer was between the last two samples.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Load {
    pub(super) mean_commit_ms: u64,
    pub(super) has_refused_as_busy: bool,
    /// Open files as a share of their limit.
    pub(super) open_files_percent: u64,
}

#[derive(Debug, Clone, Default)]
pub(super) struct QuarantinedTransaction {
    /// The URI that the untrusted certificate states.
    pub(super) signer: String,
    pub(super) cause: DistrustCause,
    pub(super) since_unix_ms: u64,
    pub(super) is_private: bool,
}

#[derive(Debug, Clone, Default)]
pub(super) struct CursorFacts {
    pub(super) parked: u64,
    /// A retry of all parked transactions was asked for.
    pub(super) awaits_retry: bool,
    pub(super) is_stuck: bool,
    /// It is stuck because its consumers process nothing, and not because of certain transactions.
    pub(super) are_consumers_failing: bool,
    /// For how long a consumer has held the oldest batch that it has not finished.
    pub(super) oldest_lease: Duration,
    pub(super) backlog: Option<Backlog>,
    /// It may read a private register, which its name or its counts would reveal.
    pub(super) is_private: bool,
    pub(super) owner_view: OwnerView,
}

/// The unread transactions of a cursor.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Backlog {
    pub(super) position: u64,
    pub(super) transactions: u64,
    /// Retention has removed unread transactions.
    pub(super) has_gap: bool,
    /// For how long the cursor has not been catching up.
    pub(super) stalled_ms: u64,
    /// For how long the cursor has been at `position`.
    pub(super) unmoved_ms: u64,
}

/// A member of a register that the network's roster should list, and does not.
#[derive(Debug, Clone, Default)]
pub(super) struct UnknownMember {
    pub(super) name: String,
    pub(super) is_writer: bool,
    pub(super) is_owner: bool,
}

#[derive(Debug, Clone, Default)]
pub(super) struct RegisterFacts {
    /// The full name.
    pub(super) name: String,
    /// The URIs of the other members.
    pub(super) other_members: Vec<String>,
    pub(super) unknown_member: Option<UnknownMember>,
    /// Ordered so that a condition comes before those that it causes.
    pub(super) conditions: BTreeSet<RegisterCondition>,
    /// The manifest sets its members.
    pub(super) is_of_operator: bool,
}
