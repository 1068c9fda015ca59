//! The registers that a simulated subscriber reads, and the form of that choice for the cursor service.

use std::collections::BTreeSet;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use sorcha_peer_core::register::RegisterId;
use sorcha_peer_core::types::WallTime;
use sorcha_peer_cursors::failover::{RegisterLabel, Selection};
use sorcha_peer_cursors::{Filter, RegisterRule};

use crate::disk::Store;

/// The private register that subscribers can name.
pub const PRIVATE_NAME: &str = "a.test/abc";
/// The registers that subscribers can name. The open ones come first.
pub const REGISTERS: [&str; 3] = ["sim", "news", PRIVATE_NAME];
/// Stands for a private register that a peer does not know, as in the real peer.
const UNKNOWN_ID: RegisterId = RegisterId([0; _]);
const WILDCARD: &str = "*";

/// One bit for each of [`REGISTERS`], or [`Self::ANY`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct RegisterSet(pub u8);

impl RegisterSet {
    /// Every register, also those that cannot be named.
    pub const ANY: Self = Self(u8::MAX);
    /// All of [`REGISTERS`].
    pub const NAMED: Self = Self(0b111);
    /// The open ones of [`REGISTERS`].
    pub const OPEN: Self = Self(0b011);

    fn names(self) -> impl Iterator<Item = &'static str> {
        let numbered = REGISTERS.into_iter().enumerate();
        numbered.filter(move |(bit, _)| self.0 & (1 << bit) != 0).map(|(_, name)| name)
    }

    /// Whether the set has the register with this name.
    pub fn contains(self, register: &str) -> bool {
        self == Self::ANY || self.names().any(|name| name == register)
    }

    /// Reads [`Filter::encoded`].
    pub fn decode(encoded: &[u8]) -> Self {
        if encoded == WILDCARD.as_bytes() {
            return Self::ANY;
        }
        let is_selected = |bit: &usize| split_labels(encoded).any(|label| label == REGISTERS[*bit]);
        Self((0..REGISTERS.len()).filter(is_selected).map(|bit| 1_u8 << bit).sum())
    }

    /// The filter at the peer with this store. Without `names_registers`, the set stands for the subscriber's
    /// rights.
    pub fn to_filter(self, names_registers: bool, store: &Store) -> Filter {
        let labels = if self == Self::ANY { vec![WILDCARD] } else { self.names().collect() };
        let encoded = Bytes::from(labels.join(" "));
        let selection = decode_selection(&encoded, store);
        Filter {
            requested: if names_registers {
                selection.labels.keys().cloned().collect()
            } else {
                BTreeSet::new()
            },
            selection,
            encoded,
            registers: Box::new(self),
            body_bytes_max: 0,
        }
    }
}

impl RegisterRule for RegisterSet {
    fn matches(&self, register: &str, _: bool, _: WallTime) -> bool {
        self.contains(register)
    }

    fn matches_gap(&self, register: Option<&str>) -> bool {
        register.is_none_or(|register| self.contains(register))
    }
}

fn split_labels(encoded: &[u8]) -> impl Iterator<Item = &str> {
    str::from_utf8(encoded).expect("a filter is text").split(' ')
}

/// Reads [`Filter::encoded`] at the peer with this store.
pub fn decode_selection(encoded: &[u8], store: &Store) -> Selection {
    let to_label = |text: &str| match text {
        _ if text.contains(WILDCARD) => (RegisterLabel::Pattern(text.to_owned()), None),
        PRIVATE_NAME => (RegisterLabel::Name(text.to_owned()), store.private_id(text).or(Some(UNKNOWN_ID))),
        _ => (RegisterLabel::Name(text.to_owned()), None),
    };
    Selection { labels: split_labels(encoded).map(to_label).collect(), ..Selection::default() }
}
