//! Fuzzes what a peer reads from its disk after a crash, a disk fault or a manual edit.

use sorcha_peer_store::fuzzing::{self, Rows};

use crate::script::Script;

/// Bound on the number of groups in a journal, and of frames in a segment.
const GROUPS_MAX: usize = 8;

/// Builds a journal of groups followed by arbitrary bytes. Each group's number is the previous one plus 1
/// plus an input byte; the byte 0xff selects an arbitrary number.
pub(crate) fn journal(input: &[u8]) {
    let mut script = Script::new(input);
    let mut groups = Vec::new();
    let mut number = 0_u64;
    for _ in 0..script.byte() as usize % GROUPS_MAX {
        number = match script.byte() {
            0xff => script.long(),
            more => number.wrapping_add(1 + u64::from(more)),
        };
        groups.push((number, script.part()));
    }
    fuzzing::journal(&groups, script.rest());
}

/// Builds a segment of intact frames, each of any kind, followed by arbitrary bytes.
pub(crate) fn segment(input: &[u8]) {
    let mut script = Script::new(input);
    let frames: Vec<_> =
        (0..script.byte() as usize % GROUPS_MAX).map(|_| (script.byte(), script.part())).collect();
    fuzzing::segment(&frames, script.rest());
}

/// Rows of a database that is imported.
pub(crate) fn rows(input: &[u8]) {
    let mut script = Script::new(input);
    let [entry, certificate, segment, _chunk_tree, ahead] = std::array::from_fn(|_| script.part());
    fuzzing::rows(&Rows { entry, certificate, segment, ahead, record: script.rest() });
}
