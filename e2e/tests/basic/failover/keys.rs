//! A submission that is retried at another peer.

use anyhow::{Context as _, ensure};
use serde_json::Value;
use sorcha_e2e::{plain, wait};

use crate::failover::group::{Consumer, Group, STEP_MAX};

fn submit(group: &Group, peer: usize, register: &str, key: &str) -> anyhow::Result<Value> {
    group.client(peer)?.submit(&format!("/v1/transactions?register={register}"), key, b"an order")?.ok()
}

#[test]
fn a_retry_at_another_peer_returns_the_first_id_also_with_a_new_disk() -> anyhow::Result<()> {
    let group = Group::prepare()?;
    let mut running = group.start()?;
    let first = submit(&group, 0, "orders", "1001")?;
    group.await_status("all have it", |status| status["transactions"] == 1)?;
    drop(running[0].take());
    std::fs::remove_dir_all(group.peers[0].state())?;
    running[0] = Some(group.peers[0].start()?);
    group.await_status("all have it again", |status| status["transactions"] == 1)?;
    running[2].take().context("it runs")?.stop()?;
    running[2] = Some(group.peers[2].start()?);
    for peer in 0..3 {
        let again = submit(&group, peer, "orders", "1001")?;
        ensure!(again["id"] == first["id"] && again["duplicate"] == true, "{peer}: {again}");
    }
    let invoice = group.client(1)?.submit("/v1/transactions?register=invoices", "1001", b"an order")?.body;
    ensure!(invoice["status"] == 422 && invoice["firstTransaction"] == first["id"], "{invoice}");
    ensure!(submit(&group, 1, "orders", "1002")?["duplicate"] == false);
    Ok(())
}

#[test]
fn a_retry_that_overtakes_its_transaction_is_counted_and_marked() -> anyhow::Result<()> {
    let group = Group::prepare()?;
    group.configure(false)?;
    for (peer, key) in [(0, "1001"), (1, "1001"), (2, "1002")] {
        let running = group.peers[peer].start()?;
        ensure!(submit(&group, peer, "orders", key)?["duplicate"] == false);
        drop(running);
    }
    group.configure(true)?;
    let _running = group.start()?;
    group.await_status("all have all", |status| status["transactions"] == 3)?;
    for peer in &group.peers {
        let counted = wait::until("the retry is counted", STEP_MAX, || {
            plain::metric(&peer.admin(), "sorcha_peer_overtaken_submissions_total").filter(|count| *count > 0)
        })?;
        assert_eq!(counted, 1);
    }
    let mut consumer = Consumer { group: &group, peer: 0 };
    let mut events = Vec::new();
    wait::until("all three are delivered", STEP_MAX, || {
        events.extend(consumer.take("wait=1s").ok()?["events"].as_array()?.clone());
        (events.len() == 3).then_some(())
    })?;
    events.sort_by_key(|event| event["origin"].to_string());
    let [first, retry, other] = [0, 1, 2].map(|index| events[index]["idempotencyHash"].as_str());
    ensure!(first.is_some() && first == retry && first != other, "{events:?}");
    Ok(())
}

#[test]
fn status_names_a_peer_with_another_key_and_a_list_that_is_not_valid() -> anyhow::Result<()> {
    let group = Group::prepare()?;
    let shared = group.peers[0].path().join("applications");
    let own = group.peers[2].path().join("own");
    std::fs::create_dir(&own)?;
    for file in ["tls.crt", "tls.key", "applications.yaml"] {
        std::fs::copy(shared.join(file), own.join(file))?;
    }
    std::fs::write(own.join("failover.key"), "another key of at least thirty-two characters")?;
    let config = std::fs::read_to_string(group.peers[2].config_file())?;
    let config = config.replace(&*shared.to_string_lossy(), &own.to_string_lossy());
    std::fs::write(group.peers[2].config_file(), config)?;
    let _running = group.start()?;
    let await_warning = |peer: usize, text: &str, is_expected: bool| {
        wait::until(text, STEP_MAX, || {
            let warnings = group.peers[peer].status().ok()?["configWarnings"].to_string();
            (warnings.contains(text) == is_expected).then_some(())
        })
    };
    await_warning(0, "peer p-2 has another failover key", true)?;
    std::fs::copy(shared.join("failover.key"), own.join("failover.key"))?;
    await_warning(0, "failover key", false)?;
    await_warning(2, "failover key", false)?;
    std::fs::write(own.join("applications.yaml"), "applications: [{name: app, wirte: orders}]")?;
    await_warning(2, "one application is refused", true)?;
    await_warning(2, "refuses all callers", false)?;
    std::fs::write(own.join("applications.yaml"), "applications: [")?;
    await_warning(2, "refuses all callers", true)
}
