//! Decides how the origin hands out the chunks of one large body. `Seeder` calls it and sends the chunks
//! (docs/internals/dissemination.md).
//!
//! In the first pass each chunk goes to one seed (see `seeder.rs`), which should pass it on. Receivers send
//! their offers to the origin too. Chunks that no offer shows to have spread are handed out again in a
//! further pass.

use std::collections::VecDeque;
use std::time::Duration;

use crate::data::chunk_set::ChunkSet;
use crate::dissemination::tables::swarm::{CHUNK_WAIT_MIN, OVERDUE_MIN, WINDOW_CHUNKS};
use crate::types::bounds::CHUNKS_PUSHED_MAX;
use crate::types::{PeerId, Time};

/// How often the chunks that have not spread are handed out again. After that the receivers ask the origin.
/// Guess.
const REPEATS_MAX: u8 = 4;
/// How many chunks a seed is sent before it has confirmed any, if it is in the nearer half of the seeds by
/// round trip: as many as it buffers while it verifies the header.
const FIRST_CHUNKS_NEAR: usize = CHUNKS_PUSHED_MAX as usize;
/// How many such chunks a seed in the farther half is sent. In TCP's slow start a third chunk would take one
/// more of its long round trips.
const FIRST_CHUNKS_FAR: usize = 2;
/// A pass ends after this many one-way delays without progress. Passing a chunk on takes four: offer,
/// request, chunk, and the offer to the origin.
const STALLED_DELAYS: u32 = 5;

/// A neighbour that is handed chunks.
#[derive(Debug, Default)]
struct Seed {
    peer: PeerId,
    /// The chunks that the seed was handed in any pass.
    handed: ChunkSet,
    /// Chunks that it was handed in this pass and has not offered yet.
    unconfirmed: Vec<u32>,
    /// How many handed chunks the seed has confirmed by offering them. Each widens its window by one, so
    /// faster seeds get more.
    confirmed: usize,
    /// During the first pass, another peer has offered a chunk that this seed was handed. Later passes use
    /// only such seeds, if there are any.
    passes_on: bool,
}

/// The origin's state for one body.
#[derive(Debug)]
pub(super) struct Seeding {
    seeds: Vec<Seed>,
    /// Most chunks for one seed in the first pass: twice the mean, because the seed has to pass them all on.
    share: usize,
    /// Chunks that are still to be handed out in this pass.
    waiting: VecDeque<u32>,
    /// Chunks that have not spread: no peer has offered them, except the seeds that they were handed to.
    rare: ChunkSet,
    /// When this pass over the chunks began.
    began: Time,
    /// When a chunk was last confirmed or passed on in this pass.
    progress: Option<Time>,
    /// How many passes have begun after the first.
    repeats: u8,
}

impl Seeding {
    /// Begins the first pass over a body of `count` chunks. `seeds` must not be empty, and has the nearest
    /// seed first.
    pub(super) fn new(count: u32, seeds: &[PeerId], now: Time) -> Self {
        Self {
            seeds: seeds.iter().map(|peer| Seed { peer: *peer, ..Seed::default() }).collect(),
            share: (2 * count as usize).div_ceil(seeds.len()),
            waiting: (0..count).collect(),
            rare: (0..count).collect(),
            began: now,
            progress: None,
            repeats: 0,
        }
    }

    /// The chunks to send now, dealt round-robin to the seeds whose windows have room. No seed is handed a
    /// chunk twice.
    pub(super) fn hand_out(&mut self) -> Vec<(PeerId, u32)> {
        let is_first_pass = self.repeats == 0;
        let does_any_pass_on = self.seeds.iter().any(|seed| seed.passes_on);
        let near_count = self.seeds.len().div_ceil(2);
        let mut handed = Vec::new();
        loop {
            let before = handed.len();
            for (rank, seed) in self.seeds.iter_mut().enumerate() {
                let first_chunks = if rank < near_count { FIRST_CHUNKS_NEAR } else { FIRST_CHUNKS_FAR };
                let in_flight = seed.unconfirmed.len();
                let is_chosen = if is_first_pass {
                    seed.confirmed + in_flight < self.share
                } else {
                    seed.passes_on || !does_any_pass_on
                };
                if is_chosen
                    && in_flight < (first_chunks + seed.confirmed).min(WINDOW_CHUNKS)
                    && let Some(at) = self.waiting.iter().position(|index| !seed.handed.contains(*index))
                    && let Some(index) = self.waiting.remove(at)
                {
                    seed.handed.insert(index);
                    seed.unconfirmed.push(index);
                    handed.push((seed.peer, index));
                }
            }
            if handed.len() == before {
                return handed;
            }
        }
    }

    /// Records an offer, which tells the origin where its chunks have arrived.
    pub(super) fn add_offer(&mut self, from: PeerId, chunks: &ChunkSet, now: Time) {
        let mut spread: Vec<u32> = chunks.intersection(&self.rare).collect();
        // An offer of a chunk that has not left the origin is false.
        spread.retain(|index| self.seeds.iter().any(|seed| seed.handed.contains(*index)));
        let mut confirmed = 0;
        if let Some(seed) = self.seeds.iter_mut().find(|seed| seed.peer == from) {
            confirmed = seed.unconfirmed.extract_if(.., |index| chunks.contains(*index)).count();
            seed.confirmed += confirmed;
            spread.retain(|index| !seed.handed.contains(*index));
        }
        if confirmed + spread.len() > 0 {
            self.progress = Some(now);
        }
        for index in spread {
            self.rare.remove(index);
            for seed in &mut self.seeds {
                seed.passes_on |= self.repeats == 0 && seed.handed.contains(index);
            }
        }
    }

    /// Begins another pass over the rare chunks if nothing has moved for a while. Returns `false` once there
    /// is nothing left to do. `delay`: the mean one-way delay.
    pub(super) fn repeat_if_stalled(&mut self, delay: Duration, now: Time) -> bool {
        let due = match self.progress {
            // On slow lines a pass takes longer than the link delays suggest, so the wait grows with the
            // duration of the pass.
            Some(at) => at + (delay * STALLED_DELAYS).max(at.since(self.began) / 4).max(OVERDUE_MIN),
            None => self.began + CHUNK_WAIT_MIN / 2,
        };
        if now >= due {
            self.waiting = self.rare.iter().collect();
            self.seeds.iter_mut().for_each(|seed| seed.unconfirmed.clear());
            self.began = now;
            self.progress = None;
            self.repeats += 1;
        }
        self.repeats <= REPEATS_MAX && self.rare.iter().next().is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DELAY: Duration = Duration::from_millis(50);

    fn chunks_of(handed: &[(PeerId, u32)], peer: PeerId) -> ChunkSet {
        handed.iter().filter(|(to, _)| *to == peer).map(|(_, index)| *index).collect()
    }

    #[test]
    fn chunks_that_do_not_spread_go_to_a_seed_that_has_passed_others_on() {
        let seeds @ [good, withholding, dead] = ["good", "withholding", "dead"].map(PeerId::of_uri);
        let mut seeding = Seeding::new(6, &seeds, Time::ZERO);
        let first = seeding.hand_out();
        seeding.add_offer(good, &chunks_of(&first, good), Time::ZERO);
        let both = chunks_of(&first, good).iter().chain(chunks_of(&first, withholding).iter()).collect();
        seeding.add_offer(withholding, &both, Time::ZERO);
        assert!(seeding.repeat_if_stalled(DELAY, Time::ZERO + DELAY) && seeding.hand_out().is_empty());
        let later = Time::ZERO + DELAY * STALLED_DELAYS;
        assert!(seeding.repeat_if_stalled(DELAY, later));
        assert_eq!(seeding.hand_out(), [1, 2, 4, 5].map(|index| (good, index)));
        seeding.add_offer(PeerId::of_uri("another"), &(0..6).collect(), later);
        assert!(!seeding.repeat_if_stalled(DELAY, later) && chunks_of(&first, dead).contains(2));
    }

    #[test]
    fn a_false_offer_does_not_end_the_first_pass_and_silence_ends_all() {
        let seeds = ["one", "other"].map(PeerId::of_uri);
        let mut seeding = Seeding::new(100, &seeds, Time::ZERO);
        let handed = seeding.hand_out();
        assert_eq!(
            seeds.map(|seed| chunks_of(&handed, seed).iter().count()),
            [FIRST_CHUNKS_NEAR, FIRST_CHUNKS_FAR]
        );
        seeding.add_offer(PeerId::of_uri("liar"), &(0..200).collect(), Time::ZERO);
        let passes = (0..100)
            .take_while(|number| seeding.repeat_if_stalled(DELAY, Time::ZERO + CHUNK_WAIT_MIN * *number));
        assert_eq!(passes.count(), 1 + usize::from(REPEATS_MAX));
    }
}
