//! The firms, peers and registers of every run, and the lifetimes that they are set up with.

use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// The age at which transactions expire in the registers that have a retention. The product allows no less.
pub(crate) const RETENTION: Duration = Duration::from_secs(60);
/// How long peers remember an idempotency key. The product allows no less.
pub(crate) const IDEMPOTENCY_KEYS: Duration = Duration::from_secs(60);
/// How long a batch is reserved for a consumer (guess: shorter than most mishaps).
pub(crate) const LEASE: Duration = Duration::from_secs(5);
/// How far all clocks jump in one step. It is less than the ten days that a certificate has left when it is
/// renewed.
pub(crate) const WEEK: Duration = Duration::from_secs(7 * 86_400);
/// How many weeks may pass in a run. The applications keep the machine's clock, so their port's certificate
/// of a year must last.
pub(crate) const WEEKS_MAX: u32 = 45;
/// The time within which the promise "available" expects a submission to succeed.
pub(crate) const SUBMISSION_DEADLINE: Duration = Duration::from_secs(10);

/// A firm with its own network, CA and applications. The firms are no partners, because a network of `init`
/// cannot have any.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Firm {
    /// Set up by `sorcha-peer init` and invitations.
    Acme,
    /// Run by `sorcha-operator local`.
    Bank,
}

impl Firm {
    pub(crate) const ALL: [Self; 2] = [Self::Acme, Self::Bank];

    /// The firm's name, which for the bank is also the name of its manifest.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Acme => "acme",
            Self::Bank => "bank",
        }
    }

    /// All peers that the firm can have.
    pub(crate) fn peers(self) -> impl Iterator<Item = Peer> {
        Peer::ALL.into_iter().filter(move |peer| peer.firm() == self)
    }

    /// The peers between which the firm's applications fail over.
    pub(crate) fn serving_peers(self) -> &'static [Peer] {
        match self {
            Self::Acme => &[Peer::Office, Peer::Depot],
            Self::Bank => &[Peer::Bank0, Peer::Bank1, Peer::Bank2],
        }
    }
}

/// A peer, whether or not it has joined yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Peer {
    /// Acme's first issuer.
    Office,
    /// Acme's second issuer.
    Depot,
    Shop1,
    Shop2,
    /// Joins only if a step invites it.
    Shop3,
    #[serde(rename = "bank-peers-0")]
    Bank0,
    #[serde(rename = "bank-peers-1")]
    Bank1,
    #[serde(rename = "bank-peers-2")]
    Bank2,
    /// Exists only while the bank is scaled to four peers.
    #[serde(rename = "bank-peers-3")]
    Bank3,
}

impl Peer {
    /// All peers that a run can have.
    pub(crate) const ALL: [Self; 9] = [
        Self::Office,
        Self::Depot,
        Self::Shop1,
        Self::Shop2,
        Self::Shop3,
        Self::Bank0,
        Self::Bank1,
        Self::Bank2,
        Self::Bank3,
    ];
    /// The peers that every run starts with.
    pub(crate) const INITIAL: [Self; 7] =
        [Self::Office, Self::Depot, Self::Shop1, Self::Shop2, Self::Bank0, Self::Bank1, Self::Bank2];
    /// The peers that issue Acme's certificates.
    pub(crate) const ISSUERS: [Self; 2] = [Self::Office, Self::Depot];
    /// The peers behind NATs.
    pub(crate) const SHOPS: [Self; 3] = [Self::Shop1, Self::Shop2, Self::Shop3];
    /// The shops that some histories put on one LAN, as the tills of one shop.
    pub(crate) const TILLS: [Self; 2] = [Self::Shop1, Self::Shop2];
    /// The peer that the backup writer follows.
    pub(crate) const BACKED_UP: Self = Self::Office;

    /// The name by which the product knows this peer.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Office => "office",
            Self::Depot => "depot",
            Self::Shop1 => "shop1",
            Self::Shop2 => "shop2",
            Self::Shop3 => "shop3",
            Self::Bank0 => "bank-peers-0",
            Self::Bank1 => "bank-peers-1",
            Self::Bank2 => "bank-peers-2",
            Self::Bank3 => "bank-peers-3",
        }
    }

    /// The peer with this name or SPIFFE URI.
    pub(crate) fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|peer| name.rsplit('/').next() == Some(peer.name()))
    }

    pub(crate) fn firm(self) -> Firm {
        match self {
            Self::Office | Self::Depot | Self::Shop1 | Self::Shop2 | Self::Shop3 => Firm::Acme,
            Self::Bank0 | Self::Bank1 | Self::Bank2 | Self::Bank3 => Firm::Bank,
        }
    }
}

/// A register that the applications use.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Register {
    /// Open, with a retention. Each firm has its own.
    Prices,
    /// Private to Acme, and kept for ever.
    Orders,
    /// Private to some of Acme's peers, and kept for ever.
    Deals,
    /// Private to some of the bank's peers, with a retention.
    Quotes,
}

impl Register {
    pub(crate) const ALL: [Self; 4] = [Self::Prices, Self::Orders, Self::Deals, Self::Quotes];
    pub(crate) const PRIVATE: [Self; 3] = [Self::Orders, Self::Deals, Self::Quotes];

    /// The register's name, without the trust domain that a private register has.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Prices => "prices",
            Self::Orders => "orders",
            Self::Deals => "deals",
            Self::Quotes => "quotes",
        }
    }

    /// The name by which applications and the journal know the register.
    pub(crate) fn full_name(self) -> String {
        self.firm().map_or_else(|| self.to_string(), |firm| format!("{firm}/{self}"))
    }

    /// The register with this full name.
    pub(crate) fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|register| register.full_name() == name)
    }

    pub(crate) fn is_private(self) -> bool {
        Self::PRIVATE.contains(&self)
    }

    /// The firm that owns a private register.
    pub(crate) fn firm(self) -> Option<Firm> {
        self.initial_owners().first().map(|owner| owner.firm())
    }

    /// The age at which the register's transactions expire, if they do.
    pub(crate) fn retention(self) -> Option<Duration> {
        matches!(self, Self::Prices | Self::Quotes).then_some(RETENTION)
    }

    /// The owners of a private register at the start. The first of them creates the register.
    pub(crate) fn initial_owners(self) -> &'static [Peer] {
        match self {
            Self::Prices => &[],
            Self::Orders | Self::Deals => &[Peer::Office, Peer::Depot],
            Self::Quotes => &[Peer::Bank0, Peer::Bank1],
        }
    }

    /// The peers that receive the register and may publish in it at the start.
    pub(crate) fn initial_members(self) -> &'static [Peer] {
        match self {
            Self::Prices => &Peer::INITIAL,
            Self::Orders => &[Peer::Office, Peer::Depot, Peer::Shop1, Peer::Shop2],
            Self::Deals => &[Peer::Office, Peer::Depot, Peer::Shop1],
            Self::Quotes => &[Peer::Bank0, Peer::Bank1],
        }
    }
}

impl fmt::Display for Firm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

impl fmt::Display for Peer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

impl fmt::Display for Register {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}
