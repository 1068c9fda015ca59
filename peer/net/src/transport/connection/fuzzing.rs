//! Fuzz target for the headers of HTTP/2 frames.

use super::http2_frames::ControlFrameCounter;

/// Checks that the count of HTTP/2 control frames does not depend on how the bytes are split; the first byte
/// is the length of the parts.
pub fn control(input: &[u8]) {
    let [size, input @ ..] = input else { return };
    for begin in [ControlFrameCounter::of_client(), ControlFrameCounter::of_server()] {
        let mut whole = begin.clone();
        let mut parts = begin;
        let count: u32 = input.chunks(usize::from(*size).max(1)).map(|part| parts.count(part)).sum();
        assert_eq!((whole.count(input), whole), (count, parts));
    }
}
