//! A mistyped name, a missing root or an empty disk may refuse a submission to a private register, and never
//! publishes it.

use anyhow::ensure;
use sorcha_e2e::client::{await_answer, get, submit, try_submit};
use sorcha_e2e::peer::Solo;
use sorcha_e2e::peers::{bootstrap, network, start_linked};

use crate::registers::harness::{ORDERS, contains_text, create, ensure_refused};

const FOUNDED: &str = "founder.test/orders";
const UNRELATED: &str = "weather.example/today";

/// A founder, and two peers of a partner that are members of its register. All are stopped, and the last has
/// lost its disk.
fn after_a_lost_disk() -> anyhow::Result<[Solo; 3]> {
    let founder = Solo::prepare_in("founder.test", "founder")?;
    let member = Solo::prepare_in("partner.test", "member")?;
    let restored = member.beside("restored")?;
    founder.trust(&member)?;
    member.trust(&founder)?;
    restored.trust(&founder)?;
    for peer in [&founder, &member, &restored] {
        peer.configure(&bootstrap([&founder, &member, &restored]))?;
    }
    {
        let [_founder_runs, member_runs, _restored_runs] = start_linked([&founder, &member, &restored])?;
        create(&founder, FOUNDED, &[&member, &restored])?;
        // A declaration applies before it is stored, so a kill could lose it.
        member_runs.stop()?;
    }
    std::fs::remove_dir_all(restored.state())?;
    std::fs::copy(member.path().join("ca/ca.crt"), restored.path().join("tls/ca.crt"))?;
    Ok([founder, member, restored])
}

/// Submits without a pause from the start of a peer until it has a link, and once more. Fails unless all is
/// refused.
fn ensure_refused_from_the_start(peer: &Solo) -> anyhow::Result<()> {
    let is_refused = |label| try_submit(peer, label, b"secret").is_ok_and(|answer| answer.code == 409);
    await_answer(peer, "/v1/status", |status| status["peersLinked"] != 0 || !is_refused(FOUNDED))?;
    for label in [FOUNDED, "%22founder.test/orders%22", "Founder.Test/orders"] {
        ensure!(is_refused(label), "{label}: {}", peer.log());
    }
    ensure!(get(peer, "/v1/status")?["transactions"] == 0, "{}", peer.log());
    Ok(())
}

#[test]
fn a_restored_member_without_the_founders_root_refuses_the_name() -> anyhow::Result<()> {
    let [founder, member, restored] = &after_a_lost_disk()?;

    // It reaches no peer, or only one that it does not trust.
    let running = restored.start()?;
    ensure_refused(&try_submit(restored, FOUNDED, b"secret")?, 409, "may be private")?;
    let founder_runs = founder.start()?;
    ensure_refused(&try_submit(restored, FOUNDED, b"secret")?, 409, "may be private")?;
    running.stop()?;

    // It reaches only a peer of its own organisation, which is as new as itself.
    let colleague = &member.beside("colleague")?;
    for peer in [restored, colleague] {
        peer.configure(&bootstrap([founder, restored, colleague]))?;
    }
    {
        let _running = (colleague.start()?, restored.start()?);
        ensure_refused_from_the_start(restored)?;
    }
    founder_runs.stop()?;

    // The founder has left, and another member offers a declaration that this peer cannot verify.
    restored.configure(&bootstrap([member]))?;
    let _running = (member.start()?, restored.start()?);
    ensure_refused_from_the_start(restored)
}

#[test]
fn the_domain_of_a_retired_root_stays_private() -> anyhow::Result<()> {
    let founder = Solo::prepare_in("founder.test", "founder")?;
    let peer = &Solo::prepare("alone")?;
    std::fs::copy(founder.path().join("ca/ca.crt"), peer.path().join("tls/retired.crt"))?;
    let _running = peer.start()?;
    ensure_refused(&try_submit(peer, FOUNDED, b"secret")?, 409, "does not have the member list")
}

#[test]
fn a_label_of_another_domain_is_open_and_stays_so_while_the_peer_is_offline() -> anyhow::Result<()> {
    let [one, other] = &network(["one", "other"])?;
    let [one_runs, other_runs] = start_linked([one, other])?;
    let answer = try_submit(one, UNRELATED, b"rain")?;
    let accepted = answer.json();
    ensure!(answer.code == 201 && accepted["private"] == false, "{answer:?}");
    ensure!(contains_text(&accepted["warning"], "registers.open"), "{accepted}");
    other_runs.stop()?;
    one_runs.stop()?;

    let _running = one.start()?;
    for label in [UNRELATED, "sensors/7", "news"] {
        submit(one, label, b"offline")?;
    }
    ensure_refused(&try_submit(one, "weather.example/new", b"offline")?, 409, "registers.open")
}

#[test]
fn a_name_that_is_nearly_private_is_refused_unless_listed_and_a_bare_one_is_warned_of() -> anyhow::Result<()>
{
    let peer = &Solo::prepare("owner")?;
    peer.configure("registers: {open: [polo.test/orders]}\n")?;
    let _running = peer.start()?;
    submit(peer, "solo.tset/orders", b"no such private register yet")?;
    create(peer, ORDERS, &[peer])?;
    for label in
        ["solo.tset/orders", "solo/orders", "solo.test.orders", "solo.test%5Corders", "/solo.test/orders"]
    {
        ensure_refused(&try_submit(peer, label, b"secret")?, 409, ORDERS)?;
    }
    let outcome = |label| try_submit(peer, label, b"text").map(|answer| answer.json());
    let [private, listed, bare] = [outcome(ORDERS)?, outcome("polo.test/orders")?, outcome("Orders")?];
    ensure!(private["private"] == true && private["warning"] == "", "{private}");
    ensure!(listed["private"] == false && listed["warning"] == "", "{listed}");
    ensure!(bare["private"] == false && contains_text(&bare["warning"], ORDERS), "{bare}");
    Ok(())
}

#[test]
fn tail_warns_when_a_name_is_no_private_register() -> anyhow::Result<()> {
    let peer = &Solo::prepare("owner")?;
    let _running = peer.start()?;
    create(peer, ORDERS, &[peer])?;
    let warnings = |label| anyhow::Ok(peer.cli(&["tail", "--no-follow", "--register", label])?.ok()?.err);
    for label in ["solo.test/oders", "solo.tset/orders", "'solo.test/orders'", "orders"] {
        ensure!(warnings(label)?.contains(&format!("did you mean {ORDERS}?")), "{label}");
    }
    for label in ["solo.test/invoices", "partner.example/invoices"] {
        ensure!(warnings(label)?.contains("knows no private register"), "{label}");
    }
    for label in [ORDERS, "news", "sensors/7"] {
        assert_eq!(warnings(label)?, "");
    }
    Ok(())
}
