//! Dockets that have arrived early and wait for those with lower numbers.

use std::collections::BTreeMap;

use crate::installation::docket::Docket;

/// Maximum total size; beyond it the highest-numbered dockets are dropped, and requested from their sender
/// again later.
const BYTES_MAX: usize = 64 << 20;

/// Dockets by number, each with its size in bytes.
#[derive(Debug, Default)]
pub(super) struct ParkedDockets {
    dockets: BTreeMap<u64, (usize, Docket)>,
    bytes: usize,
}

impl ParkedDockets {
    pub(super) fn is_empty(&self) -> bool {
        self.dockets.is_empty()
    }

    /// Keeps a docket, unless its number is below `next`, the one to be written next.
    pub(super) fn add(&mut self, docket: Docket, bytes: usize, next: u64) {
        if docket.number < next {
            return;
        }
        self.bytes += bytes;
        let replaced = self.dockets.insert(docket.number, (bytes, docket));
        self.bytes -= replaced.map_or(0, |(bytes, _)| bytes);
        while self.bytes > BYTES_MAX && self.dockets.len() > 1 {
            let last = self.dockets.pop_last();
            self.bytes -= last.map_or(0, |(_, (bytes, _))| bytes);
        }
    }

    pub(super) fn take(&mut self, number: u64) -> Option<Docket> {
        let (bytes, docket) = self.dockets.remove(&number)?;
        self.bytes -= bytes;
        Some(docket)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn docket(number: u64) -> Docket {
        Docket { number, ..Docket::default() }
    }

    #[test]
    fn the_next_dockets_are_kept_within_a_bound() {
        let mut parked = ParkedDockets::default();
        for number in [4, 9, 5, 6, 7, 7] {
            parked.add(docket(number), BYTES_MAX / 3, 5);
        }
        let kept: Vec<u64> = (0..10).filter(|number| parked.take(*number).is_some()).collect();
        assert_eq!((kept, parked.bytes), (vec![5, 6, 7], 0));
        parked.add(docket(8), 2 * BYTES_MAX, 8);
        assert!(parked.take(8).is_some(), "one docket always fits");
    }
}
