//! Random mutations of the stored inputs, without coverage guidance. For tests, which have no time for real
//! fuzzing.

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

/// Maximum number of changes per input.
const CHANGES_MAX: usize = 6;
/// Bound on the bytes copied or removed by one change.
const PART_BYTES_MAX: usize = 64;
/// Boundary values for sums and lengths; the last makes the longest Protocol Buffers varint.
const NUMBERS: [&[u8]; 5] = [&[0; 8], &[0xff; 8], &[0x7f, 0xff, 0xff, 0xff], &[0x80, 0, 0, 0], &[0xff; 9]];

/// An endless sequence of mutated inputs, deterministic for a given `seed` and `kept`.
///
/// # Panics
/// If `kept` is empty.
pub fn mutations(kept: &[Vec<u8>], seed: u64) -> impl Iterator<Item = Vec<u8>> {
    assert!(!kept.is_empty(), "there is nothing to change");
    let mut rng = StdRng::seed_from_u64(seed);
    std::iter::repeat_with(move || {
        let mut input = kept[rng.random_range(0..kept.len())].clone();
        for _ in 0..rng.random_range(1..=CHANGES_MAX) {
            change(&mut input, &kept[rng.random_range(0..kept.len())], &mut rng);
        }
        input
    })
}

fn change(input: &mut Vec<u8>, other: &[u8], rng: &mut StdRng) {
    let at = rng.random_range(0..=input.len());
    let part = |of: &[u8], rng: &mut StdRng| {
        let from = rng.random_range(0..=of.len());
        of[from..of.len().min(from + rng.random_range(0..PART_BYTES_MAX))].to_vec()
    };
    match rng.random_range(0..7) {
        0 => input.iter_mut().skip(at).take(1).for_each(|byte| *byte ^= 1 << rng.random_range(0..8)),
        1 => input.iter_mut().skip(at).take(1).for_each(|byte| *byte = rng.random()),
        2 => {
            let number = NUMBERS[rng.random_range(0..NUMBERS.len())];
            input[at..].iter_mut().zip(number).for_each(|(byte, new)| *byte = *new);
        }
        3 => drop(input.splice(at..at, part(other, rng))),
        4 => {
            let again = part(input, rng);
            drop(input.splice(at..at, again));
        }
        5 => drop(input.drain(at..input.len().min(at + rng.random_range(0..PART_BYTES_MAX)))),
        _ => input.truncate(at),
    }
}
