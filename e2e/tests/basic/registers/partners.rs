//! Several firms in one network: naming their peers, renewing certificates, and a firm that leaves
//! (docs/operating/partners.md).

use std::fs;

use anyhow::ensure;
use sorcha_e2e::client::{SOON, await_answer, await_register, get, items, run_register_command, submit};
use sorcha_e2e::peer::Solo;
use sorcha_e2e::peers::{bootstrap, start_linked};
use sorcha_e2e::programs::{self, ProgramOutput};

use crate::registers::administration::warns;
use crate::registers::harness::{ORDERS, await_delivered, contains_peer, contains_text, create};

/// One peer of each firm, as (trust domain, name). They trust and contact one another.
pub(crate) fn firms<const N: usize>(names: [(&str, &str); N]) -> anyhow::Result<[Solo; N]> {
    let peers = names
        .iter()
        .map(|(domain, name)| Solo::prepare_in(domain, name))
        .collect::<anyhow::Result<Vec<_>>>()?;
    for peer in &peers {
        peers.iter().filter(|other| other.uri() != peer.uri()).try_for_each(|other| peer.trust(other))?;
        peer.configure(&bootstrap(&peers))?;
    }
    peers.try_into().map_err(|_| anyhow::anyhow!("each name has its peer"))
}

fn root_of(firm: &Solo) -> anyhow::Result<String> {
    Ok(fs::read_to_string(firm.path().join("ca/ca.crt"))?)
}

/// Takes a firm's root out of a peer's `ca.crt`.
fn distrust(peer: &Solo, firm: &Solo) -> anyhow::Result<()> {
    let file = peer.path().join("tls/ca.crt");
    Ok(fs::write(&file, fs::read_to_string(&file)?.replace(&root_of(firm)?, ""))?)
}

fn retire(peer: &Solo, firm: &Solo) -> anyhow::Result<()> {
    Ok(fs::write(peer.path().join("tls/retired.crt"), root_of(firm)?)?)
}

#[test]
fn a_short_name_means_the_one_partner_that_has_it_and_an_unknown_peer_is_pointed_out() -> anyhow::Result<()> {
    let [owner, paris, rome, other_rome] =
        &firms([("solo.test", "owner"), ("b.test", "paris"), ("c.test", "rome"), ("d.test", "rome")])?;
    let _running = start_linked([owner, paris, rome, other_rome])?;
    let planned = owner.cli(&["register", "create", "orders", "--members", "Paris", "--dry-run"])?.ok()?;
    ensure!(planned.err.contains("is taken for the partner's peer"), "{planned:?}");
    let created = run_register_command(owner, &["create", "orders", "--members", "Paris", "--yes"])?;
    ensure!(created.contains("was taken for") && !created.contains("unknown peer"), "{created}");
    await_register(paris, ORDERS, |known| known["isMember"] == true)?;

    for unknown in ["rome", "spiffe://c.tset/solo/rome"] {
        let added = run_register_command(owner, &["add", "orders", unknown, "--yes"])?;
        ensure!(added.contains("unknown peer") && added.contains(&rome.uri()), "{added}");
    }
    run_register_command(owner, &["remove", "orders", "paris"])?;
    let known = get(owner, &format!("/v1/registers/{ORDERS}"))?;
    ensure!([paris, rome, other_rome].iter().all(|peer| !contains_peer(&known["members"], peer)), "{known}");

    // A peer of the own firm that is away keeps its name.
    run_register_command(owner, &["create", "wages", "--members", "spiffe://solo.test/solo/paris", "--yes"])?;
    let created = run_register_command(owner, &["create", "prices", "--members", "paris", "--yes"])?;
    ensure!(!contains_peer(&get(owner, "/v1/registers/solo.test/prices")?["members"], paris), "{created}");
    Ok(())
}

#[test]
fn a_later_member_reports_missing_transactions_of_a_firm_that_left_until_its_root_is_retired()
-> anyhow::Result<()> {
    let [owner, leaver, auditor] =
        &firms([("solo.test", "owner"), ("b.test", "leaver"), ("c.test", "auditor")])?;
    let [_owner_runs, _leaver_runs, _auditor_runs] = start_linked([owner, leaver, auditor])?;
    create(owner, ORDERS, &[leaver])?;
    let history = [submit(owner, ORDERS, b"an order")?, submit(leaver, ORDERS, b"an invoice")?];

    leaver.cli(&["drain"])?.ok()?;
    run_register_command(owner, &["remove", "orders", "spiffe://b.test/solo/*"])?;
    leaver.cli(&["drain", "--leave"])?.ok()?;
    retire(owner, leaver)?;
    distrust(owner, leaver)?;
    // The auditor only drops the root. The leaver cannot come back, which shows that both have read their
    // files.
    distrust(auditor, leaver)?;
    leaver.cli(&["resume"])?.ok()?;
    for peer in [owner, auditor] {
        sorcha_e2e::wait::until("the leaver is refused", SOON, || {
            peer.log().contains("without a root here").then_some(())
        })?;
    }
    run_register_command(owner, &["add", "orders", &auditor.uri()])?;
    let known = await_register(auditor, ORDERS, |known| warns(known, "incomplete"))?;
    ensure!(warns(&known, &leaver.uri()) && known["caughtUp"] == false, "{known}");
    ensure!(run_register_command(auditor, &["list"])?.contains("incomplete"));
    ensure!(auditor.cli(&["status"])?.ok()?.text().contains("1 incomplete"));
    let quarantine = get(auditor, "/v1/quarantine")?;
    let reason = &items(&quarantine["entries"])[0]["reason"];
    ensure!(contains_text(reason, "retired.crt") && !contains_text(reason, "ca.crt"), "{reason}");

    retire(auditor, leaver)?;
    await_delivered(auditor, ORDERS, &history)?;
    await_register(auditor, ORDERS, |known| {
        items(&known["warnings"]).is_empty() && known["caughtUp"] == true
    })?;
    await_answer(leaver, "/v1/status", |status| status["peersLinked"] == 0).map(drop)
}

#[test]
fn a_register_outlives_the_disk_and_the_ca_of_its_only_owner() -> anyhow::Result<()> {
    let [owner, member, later] = &firms([("solo.test", "owner"), ("b.test", "member"), ("c.test", "later")])?;
    let running = start_linked([owner, member, later])?;
    create(owner, ORDERS, &[member])?;
    let history = [submit(owner, &format!("{ORDERS}&ack=1"), b"under the lost CA")?];
    running.into_iter().try_for_each(|running| running.stop().map(drop))?;

    // The steps of restore.md for a lost CA.
    for peer in [owner, member, later] {
        retire(peer, owner)?;
        distrust(peer, owner)?;
    }
    fs::remove_dir_all(owner.state())?;
    fs::remove_dir_all(owner.path().join("ca"))?;
    owner.create_ca("ca")?;
    [owner, member, later].iter().try_for_each(|peer| peer.trust(owner))?;
    owner.issue("ca", &[])?;

    let _running = start_linked([owner, member, later])?;
    await_register(owner, ORDERS, |known| contains_peer(&known["owners"], owner))?;
    await_delivered(owner, ORDERS, &history)?;
    run_register_command(owner, &["add", "orders", &later.uri()])?;
    await_register(later, ORDERS, |known| known["isMember"] == true)?;
    await_delivered(later, ORDERS, &history).map(drop)
}

#[test]
fn a_member_that_cannot_verify_the_owner_reports_it_in_its_status() -> anyhow::Result<()> {
    let [owner, member, new] = &firms([("solo.test", "owner"), ("b.test", "member"), ("c.test", "new")])?;
    distrust(new, owner)?;
    let _running = [owner.start()?, member.start()?, new.start()?];
    create(owner, ORDERS, &[member])?;
    run_register_command(owner, &["add", "orders", &new.uri()])?;
    await_answer(new, "/v1/status", |status| contains_text(&status["refusedRegisters"][0], ORDERS))?;
    ensure!(new.cli(&["status"])?.ok()?.text().contains(&format!("private register {ORDERS}")));
    ensure!(new.cli(&["register", "show", ORDERS])?.err.contains("refuses"));
    await_register(member, ORDERS, |known| warns(known, "not shared") && warns(known, &new.uri())).map(drop)
}

/// `cert network` for the peer `tls`, whose directory is that of the running peer's certificate.
fn certify_network(firm: &Solo) -> anyhow::Result<ProgramOutput> {
    let args = ["cert", "network", "--trust-domain", "solo.test", "--network-id", "solo", "tls", "--out"];
    programs::run(programs::command("sorcha-peer").args(args).arg(firm.path()))?.ok()
}

#[test]
fn renewing_a_certificate_keeps_the_other_roots() -> anyhow::Result<()> {
    let [own, partner] = &firms([("solo.test", "tls"), ("b.test", "partner")])?;
    let file = own.path().join("tls/ca.crt");
    let annotated = format!("# ours, then b.test\n{}", fs::read_to_string(&file)?);
    fs::write(&file, &annotated)?;
    ensure!(certify_network(own)?.text().contains("1 kept"));
    own.issue("ca", &["--days", "2"])?;
    ensure!(certify_network(own)?.text().contains("1 certificate issued"));
    assert_eq!(fs::read_to_string(&file)?, annotated);

    // While the firm replaces its CA, its old root stays too. Once that is retired, the old CA renews nothing
    // that is good.
    own.create_ca("next")?;
    own.issue("next", &[])?;
    let roots = fs::read_to_string(&file)?;
    ensure!(roots.matches("BEGIN").count() == 3 && roots.contains(&root_of(partner)?), "{roots}");
    retire(own, own)?;
    distrust(own, own)?;
    ensure!(certify_network(own)?.text().contains("1 kept"));

    // A damaged file is kept, and its whole roots stay in use.
    let damaged = format!("-----BEGIN CERTIFICATE-----\nMIIB\n{}", root_of(partner)?);
    fs::write(&file, &damaged)?;
    own.issue("next", &[])?;
    assert_eq!(fs::read_to_string(file.with_file_name("ca.crt.unusable"))?, damaged);
    let partner_roots = root_of(partner)? + &fs::read_to_string(own.path().join("next/ca.crt"))?;
    fs::write(partner.path().join("tls/ca.crt"), partner_roots)?;
    start_linked([own, partner]).map(drop)
}

#[test]
fn a_name_like_the_own_ones_is_not_taken_for_a_partners_and_an_impossible_one_is_pointed_out()
-> anyhow::Result<()> {
    let [owner, partner] = &firms([("solo.test", "ledger-peers-0"), ("b.test", "ledger-edge-3")])?;
    let _running = start_linked([owner, partner])?;
    let created = run_register_command(owner, &["create", "orders", "--members", "berlin-", "--yes"])?;
    ensure!(created.contains("no peer can have this name"), "{created}");
    for command in ["register add orders Ledger-Edge-3", "register create deals --writers ledger-edge-3"] {
        let refused = owner.cli(&command.split(' ').collect::<Vec<_>>())?;
        ensure!(refused.code == Some(4) && refused.err.contains(&partner.uri()), "{refused:?}");
    }
    ensure!(!contains_peer(&get(owner, &format!("/v1/registers/{ORDERS}"))?["members"], partner));
    run_register_command(owner, &["add", "orders", &partner.uri()])?;
    await_register(partner, ORDERS, |known| known["isMember"] == true).map(drop)
}
