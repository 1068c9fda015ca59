//! The registers that a simulated subscriber reads, and their form for the cursor service.

use bytes::Bytes;
use sorcha_peer_core::failover::{RegisterLabel, Selection};
use sorcha_peer_core::register::RegisterId;
use sorcha_peer_core::types::WallTime;
use sorcha_peer_cursors::{Filter, RegisterRule};

use super::origins::{PRIVATE_ID, PRIVATE_NAME, REGISTERS};

/// What a keeper that is not a member has in place of the private register's id.
const UNKNOWN_ID: RegisterId = RegisterId([0; _]);
const WILDCARD: &str = "*";

/// One bit for each of [`REGISTERS`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct RegisterSet(pub(super) u8);

impl RegisterSet {
    pub(super) const ALL: Self = Self((1 << REGISTERS.len()) - 1);

    fn names(self) -> impl Iterator<Item = &'static str> {
        REGISTERS
            .into_iter()
            .enumerate()
            .filter(move |(bit, _)| self.0 & (1 << bit) != 0)
            .map(|(_, name)| name)
    }

    pub(super) fn contains(self, register: &str) -> bool {
        self.names().any(|name| name == register)
    }

    /// Reads [`Filter::encoded`].
    pub(super) fn decode(encoded: &[u8]) -> Self {
        let is_selected =
            |bit: &usize| labels(encoded).any(|label| label == WILDCARD || label == REGISTERS[*bit]);
        Self((0..REGISTERS.len()).filter(is_selected).map(|bit| 1_u8 << bit).sum())
    }

    /// Without `names_registers`, this set stands for the subscriber's rights.
    pub(super) fn to_filter(self, names_registers: bool, is_member: bool) -> Filter {
        let labels =
            if self == Self::ALL && !names_registers { vec![WILDCARD] } else { self.names().collect() };
        let encoded = Bytes::from(labels.join(" "));
        Filter {
            selection: decode_selection(&encoded, is_member),
            names_registers,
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

fn labels(encoded: &[u8]) -> impl Iterator<Item = &str> {
    str::from_utf8(encoded).expect("a filter is text").split(' ')
}

/// `is_member`: the keeper knows the private register.
pub(super) fn decode_selection(encoded: &[u8], is_member: bool) -> Selection {
    let private = if is_member { PRIVATE_ID } else { UNKNOWN_ID };
    let label = |text: &str| match text {
        WILDCARD => (RegisterLabel::all(), None),
        name => (RegisterLabel::Name(name.to_owned()), (name == PRIVATE_NAME).then_some(private)),
    };
    Selection { labels: labels(encoded).map(label).collect(), ..Selection::default() }
}
