//! A peer of the released version in a network with private registers and a partial peer.

use anyhow::ensure;
use sorcha_e2e::client::{await_answer, create_open, get, items, metric_sum, submit, try_submit};
use sorcha_e2e::peers::{bootstrap, network, start_linked};
use sorcha_e2e::random::noise;
use sorcha_e2e::released_programs;

use crate::registers::harness::{await_delivered, create, ensure_refused};
use crate::registers::search::{Search, Trace, disk_of, memory_of, secret_body};

const PRIVATE: &str = "solo.test/terms-of-the-deal";

#[test]
fn a_released_peer_exchanges_open_registers_and_is_sent_nothing_private() -> anyhow::Result<()> {
    let released = released_programs!();
    let [owner, member, old] = network(["owner", "member", "old"])?;
    let owner = &owner;
    let member = &member;
    let old = &old.by(&released.peer);
    let [_owner_runs, member_runs, old_runs] = start_linked([owner, member, old])?;
    let register_id = create(owner, PRIVATE, &[member])?;

    create_open(&[owner, member], "news")?;
    let mut secret = Vec::new();
    let mut open = Vec::new();
    for bytes in [200, 200_000] {
        for writer in [owner, member] {
            secret.push(submit(writer, PRIVATE, &secret_body(secret.len(), bytes))?);
        }
        for writer in [owner, member, old] {
            open.push(submit(writer, "news&ack=2", &noise(open.len(), bytes))?);
        }
    }
    for peer in [owner, member] {
        await_delivered(peer, PRIVATE, &secret)?;
    }
    for peer in [owner, member, old] {
        await_delivered(peer, "news", &open)?;
    }
    let search = Search::new(PRIVATE, &register_id, &secret)?;
    assert_eq!(search.find_in(&memory_of(&old_runs)?), []);
    ensure!(search.find_in(&memory_of(&member_runs)?).contains(&Trace::Name));
    assert_eq!(metric_sum(old, "sorcha_peer_evidence_total")?, 0);

    // The same after it has caught up by reconciliation.
    old_runs.stop()?;
    open.push(submit(owner, "news", b"while it was away")?);
    let old_runs = old.start()?;
    await_delivered(old, "news", &open)?;
    for bytes in [memory_of(&old_runs)?, disk_of(old)?] {
        assert_eq!(search.find_in(&bytes), []);
    }
    let status = await_answer(old, "/v1/status", |status| status["peersLinked"] == 2)?;
    ensure!(status["transactions"] == open.len() && status["quarantined"] == 0, "{status}");
    for peer in [owner, member, old] {
        ensure!(items(&get(peer, "/v1/bans")?["bans"]).is_empty(), "{}", peer.log());
        assert_eq!(metric_sum(peer, "sorcha_peer_evidence_total")?, 0, "at {}", peer.uri());
    }
    Ok(())
}

#[test]
fn a_partial_peer_works_beside_a_released_one() -> anyhow::Result<()> {
    let released = released_programs!();
    let [full, partial, old] = network(["full", "partial", "old"])?;
    let full = &full;
    let partial = &partial;
    let old = &old.by(&released.peer);
    partial.configure(&format!("{}registers: {{hold: [news]}}\n", bootstrap([full, old])))?;
    let [_full_runs, partial_runs, _old_runs] = start_linked([full, partial, old])?;
    let mut news = Vec::new();
    let mut weather = Vec::new();
    let mut publish = || {
        for writer in [full, old] {
            for bytes in [200, 100_000] {
                weather.push(submit(writer, "weather", &noise(weather.len(), bytes))?);
                news.push(submit(writer, "news", &noise(news.len(), bytes))?);
            }
        }
        anyhow::Ok(())
    };
    publish()?;
    let own = submit(partial, "news&ack=2", b"of the partial peer")?;
    ensure_refused(&try_submit(partial, "weather", b"not held")?, 409, "registers.hold")?;
    partial_runs.stop()?;
    publish()?;
    let _partial_runs = partial.start()?;

    news.push(own);
    for peer in [full, partial, old] {
        await_delivered(peer, "news", &news)?;
        ensure!(items(&get(peer, "/v1/bans")?["bans"]).is_empty(), "{}", peer.log());
        assert_eq!(metric_sum(peer, "sorcha_peer_evidence_total")?, 0, "at {}", peer.uri());
    }
    for peer in [full, old] {
        await_delivered(peer, "weather", &weather)?;
    }
    let refused = partial.cli(&["tail", "--register", "weather", "--no-follow"])?;
    ensure!(refused.code != Some(0) && refused.err.contains("registers.hold"), "{refused:?}");
    assert_eq!(get(partial, "/v1/status")?["transactions"], news.len());
    Ok(())
}
