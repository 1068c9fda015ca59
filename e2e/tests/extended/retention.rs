//! Retention by age. The tests wait for it, because a peer does not expire transactions at once when its
//! clock jumps.

use std::time::Duration;

use anyhow::ensure;
use serde_json::Value;
use sorcha_e2e::client::{
    SOON, await_answer, await_answer_within, await_register, create_open, get, items, run_register_command,
    submit, text,
};
use sorcha_e2e::peers::{await_linked, bootstrap, configure, network, start_linked};

const OPEN: &str = "news";
const PRIVATE: &str = "solo.test/orders";
/// The shortest age that a peer accepts.
const RETENTION: &str = "retention: {age: 60s}\n";
/// A peer that has caught up asks its linked peers about expired transactions twice within this time.
const OBSERVATION_TIME: Duration = Duration::from_secs(12);

/// The message of the problem `TransactionsMissed` in a list of problems.
fn find_warning(list: &Value) -> Option<&str> {
    let problem = items(&list["problems"]).iter().find(|problem| problem["code"] == "TransactionsMissed")?;
    Some(text(&problem["message"]))
}

#[test]
fn a_peer_that_missed_the_last_transactions_warns_until_it_restarts_and_a_newcomer_does_not()
-> anyhow::Result<()> {
    let [origin, holder, away] = &network(["origin", "holder", "away"])?;
    configure(&[origin, holder, away], RETENTION)?;
    let [_origin_runs, _holder_runs, away_runs] = start_linked([origin, holder, away])?;
    create_open(&[origin], OPEN)?;
    run_register_command(
        origin,
        &["create", "orders", "--members", "holder,away", "--retention-age", "60s", "--yes"],
    )?;
    for peer in [holder, away] {
        await_register(peer, PRIVATE, |known| known["isMember"] == true)?;
    }
    for register in [OPEN, PRIVATE] {
        submit(origin, &format!("{register}&ack=2"), b"received")?;
    }
    away_runs.stop()?;

    // These transactions expire only if a second peer has stored them.
    for register in [OPEN, OPEN, OPEN, PRIVATE, PRIVATE] {
        submit(origin, &format!("{register}&ack=1"), b"missed")?;
    }
    for peer in [origin, holder] {
        await_answer_within(peer, "/v1/status", 3 * SOON, |status| status["transactions"] == 0)?;
        await_register(peer, PRIVATE, |known| known["transactions"] == 0)?;
    }

    let away_runs = away.start()?;
    await_answer(away, "/v1/problems", |list| find_warning(list).is_some())?;
    await_answer(away, "/v1/status", |status| status["removedWhileAway"] == 5)?;
    await_answer(away, "/v1/problems", |list| {
        find_warning(list) == Some("Retention removed 5 transactions that away had not received.")
    })?;

    away_runs.stop()?;
    let newcomer = &origin.beside("newcomer")?;
    newcomer.configure(&(bootstrap([origin, holder, away]) + RETENTION))?;
    let _running = [away.start()?, newcomer.start()?];
    let all = [origin, holder, away, newcomer];
    await_linked(all)?;
    run_register_command(origin, &["add", PRIVATE, "newcomer"])?;
    for peer in [away, newcomer] {
        await_register(peer, PRIVATE, |known| known["isMember"] == true && known["caughtUp"] == true)?;
        await_answer(peer, "/v1/status", |status| status["caughtUp"] == true)?;
    }
    std::thread::sleep(OBSERVATION_TIME);
    for peer in all {
        let status = get(peer, "/v1/status")?;
        let list = get(peer, "/v1/problems")?;
        ensure!(status["removedWhileAway"] == 0 && find_warning(&list).is_none(), "{status}\n{list}");
    }
    Ok(())
}
