//! Numbers and times in sentences.

use sorcha_problems::wording::{count, span};

#[test]
fn numbers_and_times_read_as_words() {
    let counts = [1, 999, 1_204, 12_345_678].map(|number| count(number, "peer"));
    assert_eq!(counts, ["1 peer", "999 peers", "1,204 peers", "12,345,678 peers"]);
    let spans = [90, 120, 3 * 3600, 2 * 86_400].map(|seconds| span(seconds * 1000));
    assert_eq!(spans, ["90 seconds", "2 minutes", "3 hours", "2 days"]);
}
