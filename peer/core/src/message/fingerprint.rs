//! A fixed-size summary of a set of transaction ids. In reconciliation, two peers compare the fingerprints of
//! a range of transactions to learn whether they hold the same ones, without sending the ids.
//!
//! The summary is a sum, so ids can be added and removed in any order.

use crate::types::TxId;

/// Count and sum of the ids in a range: equal for equal sets, whatever the order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Fingerprint {
    /// How many ids.
    pub count: u64,
    /// Their sum as little-endian integers modulo 2^256.
    pub sum: [u8; 32],
}

impl Fingerprint {
    /// Matches no set, so it forces the receiver to list or split the range.
    pub const UNEQUAL: Self = Self { count: u64::MAX, sum: [0xff; 32] };

    /// Adds one id.
    pub fn add(&mut self, id: &TxId) {
        self.count = self.count.wrapping_add(1);
        add_256(&mut self.sum, id.as_bytes());
    }

    /// Adds all of another, disjoint set.
    pub fn merge(&mut self, other: &Self) {
        self.count = self.count.wrapping_add(other.count);
        add_256(&mut self.sum, &other.sum);
    }

    /// Takes one id away.
    pub fn remove(&mut self, id: &TxId) {
        self.subtract(&Self { count: 1, sum: *id.as_bytes() });
    }

    /// Takes all of a subset away.
    pub fn subtract(&mut self, subset: &Self) {
        self.count = self.count.wrapping_sub(subset.count);
        let (low, high) = halves(&self.sum);
        let (other_low, other_high) = halves(&subset.sum);
        let (low, borrow) = low.overflowing_sub(other_low);
        self.sum = from_halves(low, high.wrapping_sub(other_high).wrapping_sub(borrow.into()));
    }
}

fn add_256(sum: &mut [u8; 32], term: &[u8; 32]) {
    let (low, high) = halves(sum);
    let (term_low, term_high) = halves(term);
    let (low, carry) = low.overflowing_add(term_low);
    *sum = from_halves(low, high.wrapping_add(term_high).wrapping_add(carry.into()));
}

/// The low and the high half of a little-endian number.
fn halves(number: &[u8; 32]) -> (u128, u128) {
    let halves = number.as_chunks().0;
    (u128::from_le_bytes(halves[0]), u128::from_le_bytes(halves[1]))
}

fn from_halves(low: u128, high: u128) -> [u8; 32] {
    let mut number = [0; 32];
    number[..16].copy_from_slice(&low.to_le_bytes());
    number[16..].copy_from_slice(&high.to_le_bytes());
    number
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fingerprint_forgets_a_removed_id() {
        let ids = [[0xff; 32], [1; 32], [0x80; 32]].map(TxId::from_bytes);
        let mut all = Fingerprint::default();
        for id in &ids {
            all.add(id);
        }
        all.remove(&ids[0]);
        let mut rest = Fingerprint::default();
        rest.add(&ids[2]);
        rest.add(&ids[1]);
        assert_eq!(all, rest);
    }
}
