//! Problems of the programs that post to `/v1/ingest`.

use sorcha_problems::wording::{count, sentence};
use sorcha_problems::{Code, Problem};

use crate::problems::facts::Facts;

/// Fewer refusals may be those of a person who tries the route out. Guess.
const REFUSALS_MIN: u64 = 5;

pub(super) fn find(facts: &Facts) -> Vec<Problem> {
    let peer = &facts.status.name;
    let repeated = facts.refused_senders.iter().filter(|sender| sender.requests >= REFUSALS_MIN);
    let problems = repeated.map(|sender| {
        let message = format!(
            "{peer} has refused {} of {} to /v1/ingest, the last one because {}",
            count(sender.requests, "request"),
            sender.application.as_deref().unwrap_or("a sender"),
            sender.last_reason
        );
        Problem::new(Code::SenderRefused, sender.application.as_ref().unwrap_or(peer), sentence(&message))
            .with_step("Correct the sender, and have it send those messages again.")
            .private_if(facts.has_private_registers())
    });
    problems.collect()
}
