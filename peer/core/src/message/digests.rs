//! Helpers with which two peers find the differences between their sets of entries without sending the whole
//! sets. They are used for the declarations and the erasures of private registers.
//!
//! The key space is divided into equal parts by the first byte of the key. The number of parts is a power of
//! two, up to 256. The peers compare one checksum per part, and send only the entries of the parts that
//! differ.

use std::ops::RangeInclusive;

use crate::types::bounds::FRAME_BYTES_MAX;

/// The bytes to allow for the encoding of a frame or of an entry, in addition to its content.
pub(crate) const OVERHEAD_BYTES: usize = 64;

/// The number of parts that gives each part at most about `per_part` entries: a power of two, limited to
/// `parts_max`.
pub(crate) fn count_parts(entries: usize, per_part: usize, parts_max: usize) -> usize {
    entries.div_ceil(per_part).next_power_of_two().min(parts_max)
}

/// Computes the checksum of each part, the sum of its entries' digests. Each entry is given as the first byte
/// of its key and its digest.
pub(crate) fn sum_parts(entries: impl Iterator<Item = (u8, u64)>, parts: usize) -> Vec<u64> {
    let mut sums = vec![0_u64; parts];
    for (first_byte, digest) in entries {
        let sum = &mut sums[usize::from(first_byte) * parts / 256];
        *sum = sum.wrapping_add(digest);
    }
    sums
}

/// Returns the parts whose checksums differ, in ascending order, each as the range of first bytes of its
/// keys. The caller computes `ours` with as many parts as `theirs` has. Decoding has already checked that
/// number.
pub(crate) fn find_differing(ours: &[u64], theirs: &[u64]) -> Vec<RangeInclusive<u8>> {
    let parts = theirs.len();
    let differing = (0..parts).filter(|part| ours[*part] != theirs[*part]);
    differing.map(|part| (part * 256 / parts) as u8..=((part + 1) * 256 / parts - 1) as u8).collect()
}

/// Splits entries into batches that each fit into one frame. `bytes_of` returns the size of an entry's
/// content.
pub(crate) fn split_into_frames<T>(
    entries: impl IntoIterator<Item = T>,
    bytes_of: impl Fn(&T) -> usize,
) -> Vec<Vec<T>> {
    let mut frames: Vec<Vec<T>> = Vec::new();
    let mut room: usize = 0;
    for entry in entries {
        let bytes = bytes_of(&entry) + OVERHEAD_BYTES;
        if bytes > room {
            frames.push(Vec::new());
            room = FRAME_BYTES_MAX - OVERHEAD_BYTES;
        }
        room = room.saturating_sub(bytes);
        frames.last_mut().expect("one was added").push(entry);
    }
    frames
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_differing_entry_lies_in_the_one_part_that_is_named() {
        for (parts, first_byte, expected) in
            [(1, 7, 0..=255), (4, 127, 64..=127), (4, 192, 192..=255), (256, 9, 9..=9)]
        {
            let sums = |digest| sum_parts([(0, u64::MAX), (first_byte, digest)].into_iter(), parts);
            assert_eq!(find_differing(&sums(1), &sums(2)), [expected]);
        }
    }

    #[test]
    fn a_frame_is_filled_to_its_limit_and_no_further() {
        let half = (FRAME_BYTES_MAX - 3 * OVERHEAD_BYTES) / 2;
        let frames = split_into_frames([half, half, half, half + 1], |bytes| *bytes);
        assert_eq!(frames, [vec![half, half], vec![half], vec![half + 1]]);
    }
}
