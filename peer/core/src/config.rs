//! The configuration and identity that the peer's state machine starts with, and the choice of its
//! incarnation. The values are checked already: `common/config` reads the file.

use std::collections::BTreeSet;
use std::time::Duration;

pub use sorcha_settings::{DeclaredBy, DiscoverySection, LimitsSection, RegistersSection, RetentionSection};

use crate::data::keeping::Keeping;
use crate::data::payload::Codings;
use crate::data::register::OpenRegisters;
use crate::data::sharing::OpenSharing;
use crate::network::path::TraversalConfig;
use crate::types::{Address, NodeId, PeerId, WallTime};

/// How the core behaves. The fields of a section are declared and explained in `common/settings`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProtocolConfig {
    /// Network id; links and envelopes of another one are refused.
    pub network: String,
    /// Addresses that other peers are told to dial, best first (at most `RECORD_ADDRESSES_MAX`); empty: no
    /// peer can dial this one.
    pub advertise: Vec<Address>,
    /// Peers to contact first; the peer skips its own address.
    pub bootstrap: Vec<Address>,
    /// A label for the peer's location, shown to other peers.
    pub site: String,
    /// A label for the part of its site that can fail by itself.
    pub zone: String,
    /// The machine that the peer runs on, which other peers may share.
    pub node: Option<NodeId>,
    /// Program and version, shown to other peers.
    pub software: String,
    /// The intervals of heartbeats and of the exchange of records, and whether to link on the LAN. A link is
    /// closed after three heartbeat intervals of silence.
    pub discovery: DiscoverySection,
    /// The interval between rounds of reconciliation, each with a random linked peer.
    pub sync_interval: Duration,
    /// Limits on links and on local submissions. Bodies from other peers are accepted up to `BODY_BYTES_MAX`
    /// whatever `body_bytes_max` is, or the peers would never converge.
    pub limits: LimitsSection,
    /// Overrides the row count of the grid, which otherwise follows from the number of members; a power of
    /// two. For tests and simulations of peers whose views differ.
    pub rows: Option<u32>,
    /// The memory for the plain bytes of bodies that are being fetched or wait for the disk; further ones
    /// wait. With their compressed forms they take up to twice as much memory.
    pub fetch_bytes_max: u64,
    /// This peer's retention.
    pub retention: RetentionSection,
    /// The store outlives the machine; otherwise other peers do not count this one as a holder.
    pub durable: bool,
    /// Compressions for bodies, announced to other peers and used with those that announce the same.
    pub codings: Codings,
    /// To save bandwidth, a sent transaction carries only a digest of its origin's certificate. The receiver
    /// finds the certificate in the origin's record. This peer sends digests once it has had both the link
    /// and that record for this long. `None`: never, and this peer announces that it does not read such
    /// references.
    pub references_after: Option<Duration>,
    /// If this peer would have to send at least this many chunks of one body (chunks times receivers), the
    /// receivers exchange the chunks among themselves instead. `None`: never, and this peer announces that it
    /// does not read offers of chunks.
    pub swarm_chunks_min: Option<usize>,
    /// Which registers accept submissions, and who declares private ones.
    pub registers: RegistersSection,
    /// The open registers that this peer stores, delivers and accepts submissions to. The core reads these
    /// ids, and not the labels in `registers.hold`.
    pub holds: OpenRegisters,
    /// The trust domains that the peer trusts or has trusted, besides its own. A register named
    /// `<trust domain>/<name>` is private.
    pub trust_domains: Vec<String>,
    /// The trust domains that share the open registers with this peer.
    pub sharing: OpenSharing,
    /// Labels under which this peer had published before it began to save a list of its labels. They stay
    /// open until a private register of that name is declared.
    pub kept_labels: BTreeSet<String>,
    /// How this peer links to others if neither can be dialled. `None`: it announces no support for that.
    pub traversal: Option<TraversalConfig>,
}

/// The settings' defaults, and fixed values for fields that have no setting.
impl Default for ProtocolConfig {
    fn default() -> Self {
        Self {
            network: String::new(),
            advertise: Vec::new(),
            bootstrap: Vec::new(),
            site: String::new(),
            zone: String::new(),
            node: None,
            software: String::new(),
            discovery: DiscoverySection::default(),
            // docs/internals/reconciliation.md.
            sync_interval: Duration::from_secs(10),
            limits: LimitsSection::default(),
            rows: None,
            fetch_bytes_max: 72 * 1024 * 1024,
            retention: RetentionSection::default(),
            durable: true,
            codings: Codings::ALL,
            // docs/internals/encoding.md. Guess: gossip spreads a record in a second, and the exchange
            // repairs gaps in a few more.
            references_after: Some(Duration::from_secs(10)),
            // 12 MiB take a second at 100 Mbit/s, about what an exchange takes on a WAN.
            swarm_chunks_min: Some(768),
            registers: RegistersSection::default(),
            holds: OpenRegisters::All,
            trust_domains: Vec::new(),
            sharing: OpenSharing::default(),
            kept_labels: BTreeSet::new(),
            // It needs a driver that reports the addresses of links.
            traversal: None,
        }
    }
}

impl ProtocolConfig {
    /// How long a peer with this configuration keeps transactions.
    pub fn keeping(&self) -> Keeping {
        Keeping {
            age: self.retention.age.map(|age| Duration::from_secs(age.as_secs())),
            bytes: self.retention.bytes,
            private_age: self.retention.private_age.map(|age| Duration::from_secs(age.as_secs())),
            is_volatile: !self.durable,
            is_draining: false,
        }
    }
}

/// This peer's identity, from its certificate.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Identity {
    /// SPIFFE URI.
    pub uri: String,
}

impl Identity {
    /// SHA-256 of the URI.
    pub fn peer(&self) -> PeerId {
        PeerId::of_uri(&self.uri)
    }
}

/// How far an incarnation may exceed the wall time of its start, in ms; `entropy` picks the offset. Small
/// enough that a start 66 s later has a higher incarnation.
pub const INCARNATION_SPREAD_MS: u64 = 1 << 16;

/// Chooses the incarnation for a start, in ms since the Unix epoch. `last` is the one in the store (0: none).
/// Sequence numbers restart with each incarnation, so reusing one would give two transactions the same
/// number.
///
/// The result is higher than `last`. If the clock has advanced, it is also higher than those that the store
/// lost by a wipe or a restore. If the clock was set back, or shows the same time at every boot, `entropy`
/// prevents a collision with them. `entropy` is any number unique to this start.
///
/// `is_steady`: the machine has been up long enough that its clock cannot repeat the time of an earlier
/// start. The plain time is then safer, because two random incarnations within a minute can collide.
pub fn next_incarnation(last: u64, wall: WallTime, is_steady: bool, entropy: u64) -> u64 {
    let wall = wall.as_unix_ms();
    let clock_set_min = WallTime::CLOCK_SET_MIN.as_unix_ms();
    if is_steady && last < wall && wall >= clock_set_min {
        return wall;
    }
    if last == 0 && wall < clock_set_min {
        // Lower than the incarnation of any start with a correctly set clock.
        return wall + 1 + entropy % (clock_set_min - wall);
    }
    last.max(wall) + 1 + entropy % INCARNATION_SPREAD_MS
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_incarnation_is_new_though_the_store_was_wiped_or_restored() {
        let at = |ms| WallTime::from_unix_ms(1_800_000_000_000 + ms);
        for (one, other) in [(0, 0), (u64::MAX, 0), (7, u64::MAX)] {
            let first = next_incarnation(0, at(100_000), false, one);
            assert!(
                next_incarnation(first, at(100_000), false, other) > first,
                "a start within the same millisecond"
            );
            assert!(next_incarnation(first, at(5), false, other) > first, "the clock was set back");
            assert!(
                next_incarnation(0, at(100_000 + INCARNATION_SPREAD_MS), false, other) > first,
                "the store was wiped"
            );
        }
    }

    #[test]
    fn by_a_steady_clock_starts_without_a_store_have_numbers_of_their_own_however_soon_they_follow() {
        let start =
            |ms: u64| next_incarnation(0, WallTime::from_unix_ms(1_800_000_000_000 + ms), true, 7 * ms);
        assert!((0..1000).all(|ms| start(ms) < start(ms + 1)));
    }

    #[test]
    fn a_clock_that_begins_at_the_same_time_again_gives_no_number_twice() {
        // A store that was wiped or restored from the same copy, and a machine without a battery for its
        // clock.
        let cases = [
            (0, 0, true),
            (0, 1_700_000_000_000, true),
            (1_767_225_600_000, 1_767_225_500_000, true),
            (0, 1_767_225_500_000, false),
        ];
        for (last, wall, is_steady) in cases {
            let starts: BTreeSet<u64> = (0..20_u64)
                .map(|start| {
                    let digest = crate::sha256::sha256(&[&start.to_le_bytes()]);
                    let entropy = digest[..8].iter().fold(0, |sum, byte| sum << 8 | u64::from(*byte));
                    next_incarnation(last, WallTime::from_unix_ms(wall), is_steady, entropy)
                })
                .collect();
            assert_eq!(starts.len(), 20, "{last}, {wall}");
            assert!(starts.iter().all(|start| *start > last.max(wall) && *start < 1 << 53));
        }
    }
}
