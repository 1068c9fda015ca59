//! A mistyped name, a missing root or an empty disk may refuse a submission to a private register, and never
//! publishes it.

use anyhow::ensure;
use sorcha_e2e::client::{
    await_answer, await_count, await_register, get, request, run_register_command, submit, text, try_submit,
};
use sorcha_e2e::peer::Solo;
use sorcha_e2e::peers::{bootstrap, network, start_linked};

use crate::registers::applications::{SHOP, require_tokens, send, start_with_tokens};
use crate::registers::harness::{ORDERS, create, ensure_refused};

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
    ensure_refused(&try_submit(restored, FOUNDED, b"secret")?, 409, "knows no register")?;
    let founder_runs = founder.start()?;
    ensure_refused(&try_submit(restored, FOUNDED, b"secret")?, 409, "knows no register")?;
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
fn a_name_with_a_domain_is_open_only_where_it_was_created() -> anyhow::Result<()> {
    let [one, other] = &network(["one", "other"])?;
    let [one_runs, _other_runs] = start_linked([one, other])?;
    ensure_refused(&try_submit(one, UNRELATED, b"rain")?, 409, "register create-open")?;
    run_register_command(one, &["create-open", UNRELATED])?;
    submit(one, &format!("{UNRELATED}&ack=1"), b"rain")?;
    ensure_refused(&try_submit(other, UNRELATED, b"secret")?, 409, "register create-open")?;
    one_runs.stop()?;

    let _running = one.start()?;
    for label in [UNRELATED, "sensors/7", "news"] {
        submit(one, label, b"text")?;
    }
    Ok(())
}

#[test]
fn a_duplicate_that_a_linked_member_refuses_is_withdrawn() -> anyhow::Result<()> {
    let [paris, office, berlin] = &network(["paris", "office", "berlin"])?;
    let [_paris_runs, office_runs, berlin_runs] = start_linked([paris, office, berlin])?;
    create(office, ORDERS, &[berlin])?;
    let refused = paris.cli(&["register", "create", ORDERS, "--members", &berlin.uri()])?;
    ensure!(
        refused.code == Some(4) && refused.err.contains("berlin refuses the new register"),
        "{refused:?}"
    );
    ensure_refused(&try_submit(paris, ORDERS, b"stranded")?, 403, "writer")?;
    await_register(berlin, ORDERS, |known| !known["warnings"].to_string().contains("name conflict"))?;
    submit(berlin, &format!("{ORDERS}&ack=1"), b"secret")?;

    // With an empty disk and the office away, the member finds no register that it could mistake.
    office_runs.stop()?;
    berlin_runs.stop()?;
    std::fs::remove_dir_all(berlin.state())?;
    let _berlin_runs = berlin.start()?;
    await_answer(berlin, "/v1/status", |status| status["caughtUp"] == true && status["peersKnown"] != 0)?;
    ensure_refused(&try_submit(berlin, ORDERS, b"secret")?, 409, ORDERS)?;
    assert_eq!(get(paris, "/v1/status")?["transactions"], 0);
    Ok(())
}

#[test]
fn a_member_of_two_new_registers_of_one_name_refuses_submissions_until_the_first_is_in_use()
-> anyhow::Result<()> {
    let [office, paris, berlin] = &network(["office", "paris", "berlin"])?;
    let [_office_runs, _paris_runs, berlin_runs] = start_linked([office, paris, berlin])?;
    create(office, ORDERS, &[berlin])?;
    berlin_runs.stop()?;
    run_register_command(paris, &["create", ORDERS, "--members", &berlin.uri(), "--yes"])?;
    let _berlin_runs = berlin.start()?;
    await_register(berlin, ORDERS, |known| known["warnings"].to_string().contains("name conflict"))?;
    ensure_refused(&try_submit(berlin, ORDERS, b"secret")?, 409, "two private registers are named")?;

    // The creator knows which one it means, and a register that came first stays usable once it is in use.
    submit(office, &format!("{ORDERS}&ack=1"), b"of the office")?;
    submit(berlin, ORDERS, b"secret")?;
    await_count(office, 2)?;
    assert_eq!(get(paris, "/v1/status")?["transactions"], 0);
    Ok(())
}

#[test]
fn a_member_that_has_the_later_of_two_registers_refuses_submissions_until_it_changes_over()
-> anyhow::Result<()> {
    let [paris, office, berlin] = &network(["paris", "office", "berlin"])?;
    let [paris_runs, office_runs, berlin_runs] = start_linked([paris, office, berlin])?;
    berlin_runs.stop()?;
    run_register_command(office, &["create", ORDERS, "--members", &berlin.uri(), "--yes"])?;
    office_runs.stop()?;
    let _berlin_runs = berlin.start()?;
    run_register_command(paris, &["create", ORDERS, "--members", &berlin.uri(), "--yes"])?;
    submit(paris, ORDERS, b"in use")?;
    await_count(berlin, 1)?;

    let _office_runs = office.start()?;
    await_register(berlin, ORDERS, |known| known["warnings"].to_string().contains("refuses submissions"))?;
    ensure_refused(&try_submit(berlin, ORDERS, b"secret")?, 409, "two private registers are named")?;
    run_register_command(berlin, &["recover", ORDERS, "--owner", &office.uri(), "--yes"])?;
    // The choice holds when the other register is offered again.
    paris_runs.stop()?;
    let _paris_runs = paris.start()?;
    await_register(berlin, ORDERS, |known| known["warnings"].to_string().contains("name conflict"))?;
    submit(berlin, ORDERS, b"secret")?;
    await_count(office, 1)?;
    assert_eq!(get(paris, "/v1/status")?["transactions"], 1);
    Ok(())
}

#[test]
fn a_member_creates_no_open_register_by_a_submission() -> anyhow::Result<()> {
    let [owner, outsider] = &network(["owner", "outsider"])?;
    let [owner_runs, _outsider_runs] = start_linked([owner, outsider])?;
    create(owner, ORDERS, &[owner])?;
    for label in ["news", "orders", ""] {
        submit(outsider, &format!("{label}&ack=1"), b"open")?;
    }
    for label in
        ["orders", "Orders", "solo.tset/orders", "solo/orders", "solo.test.orders", "/solo.test/orders"]
    {
        ensure_refused(&try_submit(owner, label, b"secret")?, 409, ORDERS)?;
    }
    ensure_refused(&try_submit(owner, "", b"secret")?, 409, "name a register in the submission")?;
    for label in ["oders", "News", "partner.example/orders", "sorcha/wages", "sensors/7"] {
        let step = format!("`sorcha-peer register create-open '{label}'`");
        ensure_refused(&try_submit(owner, label, b"secret")?, 409, &step)?;
    }
    for (label, code) in [("orders", 4), ("oders", 4), ("news", 0), (ORDERS, 0)] {
        let preview = owner.cli(&["submit", "--register", label, "--text", "secret", "--dry-run"])?;
        ensure!(preview.code == Some(code), "{label}: {preview:?}");
    }
    submit(owner, ORDERS, b"secret")?;
    let export = owner.cli(&["export", "--register", ORDERS])?.ok()?.out;
    ensure_refused(&try_submit(owner, "news", &export)?, 409, "--import")?;
    assert_eq!(get(owner, "/v1/status")?["transactions"], 4);

    for name in ["orders", "solo.test/news", "*"] {
        let refused = owner.cli(&["register", "create-open", name])?;
        ensure!(refused.code == Some(4), "{name}: {refused:?}");
    }
    for name in ["prices", "sensors/*", "ord*"] {
        run_register_command(owner, &["create-open", name])?;
    }
    owner_runs.stop()?;
    let _running = owner.start()?;
    for label in ["news", "prices", "sensors/7", "sorcha/notes", "sorcha/4f2a/dockets"] {
        submit(owner, label, b"open")?;
    }
    ensure_refused(&try_submit(owner, "orders", b"secret")?, 409, ORDERS)
}

#[test]
fn a_slip_at_another_peer_is_listed_and_not_repeated_at_a_member() -> anyhow::Result<()> {
    let [owner, outsider] = &network(["owner", "outsider"])?;
    let _running = start_linked([owner, outsider])?;
    create(owner, ORDERS, &[owner])?;
    for slip in ["orders", "solo-test-orders"] {
        submit(outsider, &format!("{slip}&ack=1"), b"open")?;
        ensure_refused(&try_submit(owner, slip, b"secret")?, 409, ORDERS)?;
    }
    assert_eq!(get(owner, "/v1/open-registers")?["openRegisters"][0]["looksLike"][0], ORDERS);
    Ok(())
}

#[test]
fn the_short_name_of_a_private_register_is_open_only_if_the_settings_list_it() -> anyhow::Result<()> {
    let peer = &Solo::prepare("till")?;
    let running = peer.start()?;
    for name in [ORDERS, "solo.test/wages"] {
        create(peer, name, &[peer])?;
    }
    running.stop()?;
    require_tokens(peer)?;
    std::fs::write(
        peer.config_file(),
        std::fs::read_to_string(peer.config_file())? + "registers: {open: [wages]}\n",
    )?;
    let applications =
        "applications:\n- {name: shop, tokenFile: shop.token, write: [orders, prices, a.example/b, '*']}\n";
    std::fs::write(peer.path().join("applications.yaml"), applications)?;
    let _running = start_with_tokens(peer)?;
    for (label, code) in
        [("wages", 201), ("prices", 201), ("orders", 409), ("news", 409), ("a.example/b", 409), ("*", 409)]
    {
        let answer = send(peer, SHOP, &format!("POST /v1/transactions?register={label}"), "text")?;
        ensure!(answer.code == code, "{label}: {answer:?}");
    }
    Ok(())
}

#[test]
fn tail_warns_when_a_name_is_no_private_register() -> anyhow::Result<()> {
    let peer = &Solo::launch("owner")?;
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

#[test]
fn an_idle_worker_is_warned_of_a_short_or_mistyped_name() -> anyhow::Result<()> {
    let peer = &Solo::launch("owner")?;
    create(peer, ORDERS, &[peer])?;
    for (at, (label, is_warned)) in
        [("orders", true), ("solo.test/oders", true), (ORDERS, false), ("news", false)]
            .into_iter()
            .enumerate()
    {
        let path = format!("/v1/cursors/worker-{at}/take?register={label}&wait=0s");
        let answer = request(peer, "POST", &path)?;
        ensure!(answer.code == 200, "{answer:?}");
        assert_eq!(text(&answer.json()["warning"]).contains(ORDERS), is_warned, "{label}");
    }
    Ok(())
}

#[test]
fn a_second_question_mark_in_the_url_creates_no_register() -> anyhow::Result<()> {
    let peer = &Solo::launch("till")?;
    ensure_refused(&try_submit(peer, "news?ack=2", b"news")?, 409, "knows no register 'news?ack=2'")?;
    submit(peer, "why?", b"news").map(drop)
}
