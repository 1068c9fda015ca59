//! Applies the same random operations to the simulator's model of the store and to the real store, and
//! compares the answer to each operation and to every read that a simulated peer makes.
//!
//! The model does not count bytes, forget idempotency keys, or damage single records, so neither do these
//! operations.

mod history;
mod pair;
mod reads;

use self::history::History;

#[test]
fn the_model_of_the_store_answers_as_the_real_store_does() {
    for seed in 0..sorcha_test_size::scale(5) {
        History::new(seed).run();
    }
}
