//! The simulated application of the `soak` scenario: submits transactions. When its peer restarts, it repeats
//! submissions that have an idempotency key, with the same key: those that were not accepted, and some that
//! were.

use rand::Rng;
use sorcha_peer_core::KnownRecords;

use crate::random;
use crate::world::World;

/// Length of the repeated pattern in a compressible body.
const PATTERN_BYTES: usize = 100;

/// A submission to be made; `number` gives its body and its key.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Draft {
    pub(super) peer: usize,
    pub(super) number: u64,
    pub(super) bytes: usize,
    pub(super) keyed: bool,
    pub(super) register: &'static str,
}

/// Submissions with a key, and their latest tokens.
#[derive(Debug, Default)]
pub(super) struct Client {
    keyed: Vec<(Draft, u64)>,
    /// The private registers that peers have created.
    pub(super) founded: Vec<&'static str>,
}

impl Client {
    pub(super) fn submit(&mut self, world: &mut World, draft: Draft) {
        let key = if draft.keyed { format!("key-{}", draft.number) } else { String::new() };
        let mut body = vec![0; draft.bytes];
        // Every second body compresses well, so that both codings are used.
        let pattern =
            if draft.number.is_multiple_of(2) { draft.bytes } else { draft.bytes.min(PATTERN_BYTES) };
        random::child(draft.number, "soak body", draft.peer as u64).fill_bytes(&mut body[..pattern]);
        for at in pattern..draft.bytes {
            body[at] = body[at - pattern];
        }
        let token = world.submit_to(draft.peer, draft.register, body.into(), &key);
        self.keyed.extend(token.filter(|_| draft.keyed).map(|token| (draft, token)));
    }

    /// Restarts a stopped peer. Resubmits its keyed submissions that were not accepted, and a quarter of
    /// those that were.
    pub(super) fn start_again(&mut self, world: &mut World, peer: usize) {
        if world.state.machines[peer].runs() || world.state.machines[peer].gone {
            return;
        }
        world.start(peer, &KnownRecords::default());
        let again = self.keyed.extract_if(.., |(draft, token)| {
            let answered = matches!(world.state.ledger.submissions[*token as usize].reply, Some(Ok(_)));
            draft.peer == peer && (!answered || draft.number % 4 == 0)
        });
        for (draft, _) in again.collect::<Vec<_>>() {
            self.submit(world, draft);
        }
    }
}
