//! Three organisations with the registers AB, BC and ABC: members get everything, and C gets nothing of AB.

use anyhow::{Context as _, ensure};
use sorcha_e2e::client::{await_answer, create_open, get, items, metric_sum, submit, try_submit};
use sorcha_e2e::peer::Solo;
use sorcha_e2e::peers::{bootstrap, start_linked};
use sorcha_e2e::plain;
use sorcha_e2e::random::noise;

use crate::registers::harness::{await_in_order, create, ensure_refused};
use crate::registers::search::{Search, Trace, answers_of, disk_of, memory_of, secret_body};

const AB: &str = "a.test/merger-of-a-and-b";
const BC: &str = "b.test/deliveries";
const ABC: &str = "a.test/catalogue";
const OPEN: &str = "news";

/// A body of the first size travels in a push, one of the second in chunks.
const SIZES: [usize; 2] = [200, 300_000];
/// Small transactions of each writer of AB. Many, so that a frame for each would show in the counters of C.
const AB_SMALL: usize = 100;

/// One peer of each organisation. Each has its own CA and trusts the others.
fn organisations() -> anyhow::Result<[Solo; 3]> {
    let peers = [
        Solo::prepare_in("a.test", "anna")?,
        Solo::prepare_in("b.test", "bert")?,
        Solo::prepare_in("c.test", "cleo")?,
    ];
    for peer in &peers {
        peer.configure(&format!("{}log: {{level: 'info,sorcha_peer=debug'}}\n", bootstrap(&peers)))?;
        peers.iter().filter(|other| other.uri() != peer.uri()).try_for_each(|other| peer.trust(other))?;
    }
    Ok(peers)
}

/// A register that C holds, and what was submitted to it.
struct Shared<'a> {
    name: &'static str,
    members: Vec<&'a Solo>,
    ids: Vec<String>,
}

impl Shared<'_> {
    /// Submits a small and a large body at each member, and waits until all members have everything.
    fn exchange(&mut self) -> anyhow::Result<()> {
        for writer in &self.members {
            for bytes in SIZES {
                self.ids.push(submit(writer, self.name, &noise(self.ids.len(), bytes))?);
            }
        }
        self.members.iter().try_for_each(|member| await_in_order(member, self.name, &self.ids))
    }
}

/// Frames and bytes that a peer has received on its links.
fn received(peer: &Solo) -> anyhow::Result<[u64; 2]> {
    let frames = metric_sum(peer, "sorcha_peer_frames_received_total")?;
    Ok([frames, metric_sum(peer, "sorcha_peer_frames_received_bytes_total")?])
}

/// Waits until `viewer` shows `member` with this many transactions and an empty outbox.
fn await_shown(viewer: &Solo, member: &Solo, transactions: usize) -> anyhow::Result<()> {
    await_answer(viewer, "/v1/members", |view| {
        let shown = items(&view["members"]).iter().find(|shown| shown["uri"] == member.uri());
        shown.is_some_and(|shown| shown["transactions"] == transactions && shown["outbox"] == 0)
    })?;
    Ok(())
}

#[test]
fn members_get_everything_and_a_third_organisation_nothing() -> anyhow::Result<()> {
    let [anna, bert, cleo] = &organisations()?;
    let [_anna_runs, bert_runs, cleo_runs] = start_linked([anna, bert, cleo])?;
    let register_id = create(anna, AB, &[bert])?;
    create(bert, BC, &[cleo])?;
    create(anna, ABC, &[bert, cleo])?;
    create_open(&[anna, bert, cleo], OPEN)?;
    let mut shared = [(BC, vec![bert, cleo]), (ABC, vec![anna, bert, cleo]), (OPEN, vec![anna, bert, cleo])]
        .map(|(name, members)| Shared { name, members, ids: Vec::new() });
    shared.iter_mut().try_for_each(Shared::exchange)?;

    let before = [received(bert)?, received(cleo)?];
    let mut secret = Vec::new();
    for writer in [anna, bert] {
        for bytes in std::iter::repeat_n(SIZES[0], AB_SMALL).chain([SIZES[1]]) {
            secret.push(submit(writer, AB, &secret_body(secret.len(), bytes))?);
        }
    }
    await_in_order(anna, AB, &secret)?;
    await_in_order(bert, AB, &secret)?;
    let [_, at_bert] = received(bert)?;
    let [frames, at_cleo] = received(cleo)?;
    let at_bert = at_bert - before[0][1];
    let frames = frames - before[1][0];
    let at_cleo = at_cleo - before[1][1];
    ensure!(at_bert > SIZES[1] as u64, "B has received only {at_bert} bytes");
    ensure!(frames < secret.len() as u64 && at_cleo < at_bert / 10, "C: {frames} frames, {at_cleo} bytes");
    // Before further traffic overwrites the buffers.
    let early_memory = memory_of(&cleo_runs)?;

    // The numbers that C sees continue as if AB did not exist.
    shared.iter_mut().try_for_each(Shared::exchange)?;
    let held: usize = shared.iter().map(|register| register.ids.len()).sum();
    let status = get(cleo, "/v1/status")?;
    ensure!(status["transactions"] == held && status["registers"]["held"] == 2, "{status}");
    ensure!(status["quarantined"] == 0, "{status}");
    for member in [anna, bert] {
        await_shown(cleo, member, shared[2].ids.len())
            .context("C sees only the count of open transactions")?;
    }

    // B shows that the search finds what is there.
    let search = Search::new(AB, &register_id, &secret)?;
    assert_eq!(search.find_in(&early_memory), [], "in the memory of C");
    for (peer, runs, traces) in [(bert, &bert_runs, &Trace::ALL[..]), (cleo, &cleo_runs, &[][..])] {
        let places =
            [("answers", answers_of(peer)?), ("memory", memory_of(runs)?), ("files", disk_of(peer)?)];
        for (place, bytes) in places {
            assert_eq!(search.find_in(&bytes), traces, "in the {place} of {}", peer.uri());
        }
    }

    // Last, because these requests bring the name and an id to C.
    let id = &secret[0];
    for path in [format!("/v1/registers/{AB}"), format!("/v1/transactions/{id}")] {
        let code = |peer: &Solo| plain::ask(&peer.api(), &path).map(|(code, _)| code);
        assert_eq!([code(bert), code(cleo)], [Some(200), Some(404)], "{path}");
    }
    ensure_refused(&try_submit(cleo, AB, b"from outside")?, 409, "does not have the member list")
}

#[test]
fn a_third_organisation_neither_carries_nor_counts_transactions_waiting_for_a_member() -> anyhow::Result<()> {
    let [anna, bert, cleo] = &organisations()?;
    let [_anna_runs, bert_runs, cleo_runs] = start_linked([anna, bert, cleo])?;
    let register_id = create(anna, AB, &[bert])?;
    bert_runs.stop()?;
    let secret = [submit(anna, AB, &secret_body(0, SIZES[0]))?, submit(anna, AB, &secret_body(1, SIZES[1]))?];
    create_open(&[anna], OPEN)?;
    await_in_order(cleo, OPEN, &[submit(anna, OPEN, b"not held up")?])?;
    await_answer(anna, "/v1/status", |status| status["outbox"] == 2 && status["registers"]["unlinked"] == 1)?;
    await_shown(cleo, anna, 1)?;

    // B catches up by reconciliation, with both A and C.
    let _bert_runs = bert.start()?;
    await_in_order(bert, AB, &secret)?;
    await_answer(bert, "/v1/status", |status| status["transactions"] == 3 && status["peersLinked"] == 2)?;
    let search = Search::new(AB, &register_id, &secret)?;
    for bytes in [answers_of(cleo)?, memory_of(&cleo_runs)?, disk_of(cleo)?] {
        assert_eq!(search.find_in(&bytes), []);
    }
    Ok(())
}
