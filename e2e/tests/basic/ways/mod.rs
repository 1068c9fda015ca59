//! The same messages go through every way into a peer, and must come out of every way with their body, type,
//! headers and id. `extended/consumers/headers.rs` does the same for each client library.

mod message;
mod ways_in;
mod ways_out;

use anyhow::{Context as _, ensure};
use sorcha_e2e::client::{get, id_of, items};
use sorcha_e2e::peer::Solo;

use self::message::{Message, list_samples};
use self::ways_in::WAYS_IN;
use self::ways_out::WAYS_OUT;

#[test]
fn a_message_comes_out_of_every_way_as_it_went_in() -> anyhow::Result<()> {
    let peer = Solo::launch("office")?;
    let mut sent = Vec::new();
    for (way_in, send, can_carry) in WAYS_IN {
        for message in list_samples().into_iter().filter(can_carry) {
            // An id of its own makes each CloudEvent new.
            let message = Message { id: sent.len().to_string(), ..message };
            let answered = send(&peer, &message).with_context(|| format!("in by {way_in}"))?;
            let id = id_of(items(&get(&peer, "/v1/transactions")?["transactions"]).last().context(way_in)?)?;
            ensure!(answered.is_none_or(|answered| answered == id), "{way_in} has answered with another id");
            sent.push((way_in, Message { id, ..message }));
        }
    }
    for (way_out, read) in WAYS_OUT {
        let arrived = read(&peer, sent.len()).with_context(|| format!("out by {way_out}"))?;
        assert_eq!(arrived.len(), sent.len(), "out by {way_out}");
        for ((way_in, sent), arrived) in sent.iter().zip(&arrived) {
            ensure!(sent == arrived, "in by {way_in}, out by {way_out}: {sent} has become {arrived}");
        }
    }
    Ok(())
}
