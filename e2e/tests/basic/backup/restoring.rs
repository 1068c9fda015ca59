//! What a restore brings back, and the export of a single transaction.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use jiff::Timestamp;
use serde_json::json;
use sorcha_e2e::client::{await_answer, await_count, create_open, get, items, run_register_command, submit};
use sorcha_e2e::peer::Solo;
use sorcha_e2e::peers::{network, start_linked};
use sorcha_e2e::random::noise;
use sorcha_e2e::worker::Worker;
use sorcha_e2e::{figure, load, wait};

use crate::backup::harness::{
    History, ORDERS, SOON, await_membership, create_orders, ensure_delivers, ensure_one_message, ids_of,
    lose_disks, read_body, tail,
};
use crate::backup::location::Location;

#[test]
fn after_the_loss_of_all_disks_interrupted_and_repeated_restores_bring_back_everything_once()
-> anyhow::Result<()> {
    const PACKS: usize = 8;
    let location = Location::directory()?;
    let [owner, member, removed] = &network(["owner", "member", "removed"])?;
    let peers = [owner, member, removed];
    let running = start_linked(peers)?;
    create_orders(owner, &[member, removed])?;
    submit(removed, &format!("{ORDERS}&ack=2"), b"before its removal")?;
    for pack in 0..PACKS {
        load::submit_many(&peers[pack % 3].api(), "news", 100, 200)?;
        load::submit_many(&peers[pack % 2].api(), ORDERS, 50, 200)?;
        await_count(owner, 1 + 150 * (pack + 1))?;
        location.back_up(owner, &[])?;
    }
    run_register_command(owner, &["remove", ORDERS, "removed", "--force"])?;
    let processed = ids_of(&tail(owner, &["--cursor", "app", "--yes", "--count", "500"])?);
    location.back_up(owner, &[])?;
    let history = History::of(owner)?;
    let register = get(owner, &format!("/v1/registers/{ORDERS}"))?;

    let [owner_runs, _member_runs, _removed_runs] = lose_disks(peers, running)?;
    let restorer = Worker::start(&location.command(owner, "restore", &[]))?;
    await_answer(owner, "/v1/status", |status| status["transactions"] != 0)
        .with_context(|| restorer.errors())?;
    drop((restorer, owner_runs));
    let _owner_runs = owner.start()?;
    let report = location.restore(owner, &[])?;
    ensure!(report["present"] != 0 && report["registers"] == 1 && report["cursors"] == 1, "{report}");
    figure(&format!("had stored {} of {}", report["present"], history.count()))?;
    for peer in [owner, member] {
        let report = location.restore(owner, &[])?;
        ensure!(report["stored"] == 0 && report["present"] == history.count(), "{report}");
        history.await_at(peer)?;
        let known = await_membership(peer, true)?;
        for field in ["id", "members", "writers", "owners"] {
            assert_eq!(known[field], register[field], "{field} at {}", peer.uri());
        }
    }
    assert_eq!(register["members"], json!([member.uri(), owner.uri()]));

    assert_eq!(get(owner, "/v1/cursors/app")?["behind"], history.count() - processed.len());
    let continued = ids_of(&tail(owner, &["--cursor", "app", "--yes", "--no-follow"])?);
    assert_eq!(processed.len() + continued.len(), history.count());
    assert_eq!(processed.iter().chain(&continued).collect::<BTreeSet<_>>().len(), history.count());

    let later = submit(member, &format!("{ORDERS}&ack=1"), b"the register is in use again")?;
    assert_eq!(ids_of(&tail(owner, &["--cursor", "app", "--yes", "--count", "1"])?), [later]);
    let mut open = history;
    open.0.retain(|(register, _), _| register != ORDERS);
    open.await_at(removed)?;
    ensure!(submit(removed, ORDERS, b"after its removal").is_err());
    Ok(())
}

#[test]
fn a_restore_neither_revives_a_deleted_cursor_nor_advances_its_successor() -> anyhow::Result<()> {
    let location = Location::directory()?;
    let peer = &Solo::prepare("office")?;
    let running = peer.start()?;
    load::submit_many(&peer.api(), "news", 5, 200)?;
    let read = |cursor: &str, count: &str| tail(peer, &["--cursor", cursor, "--yes", "--count", count]);
    for cursor in ["deleted", "recreated"] {
        read(cursor, "5")?;
    }
    location.back_up(peer, &[])?;
    for cursor in ["deleted", "recreated"] {
        peer.cli(&["cursors", "delete", cursor, "--yes"])?.ok()?;
    }
    read("recreated", "1")?;
    drop(running);
    let _running = peer.start()?;

    location.restore(peer, &[])?;
    assert_eq!(get(peer, "/v1/cursors/recreated")?["behind"], 4);
    assert_eq!(items(&get(peer, "/v1/cursors")?["cursors"]).len(), 1);
    assert_eq!(read("deleted", "5")?.len(), 5);
    Ok(())
}

#[test]
fn an_older_backup_undoes_no_removal_in_a_running_network() -> anyhow::Result<()> {
    let location = Location::directory()?;
    let [owner, removed] = &network(["owner", "removed"])?;
    let _running = start_linked([owner, removed])?;
    create_orders(owner, &[removed])?;
    submit(owner, &format!("{ORDERS}&ack=1"), b"shared")?;
    location.back_up(owner, &[])?;
    run_register_command(owner, &["remove", ORDERS, "removed", "--force"])?;
    await_membership(removed, false)?;

    assert_eq!(location.restore(owner, &[])?["present"], 1);
    location.run(removed, "restore", &[])?;
    assert_eq!(await_membership(owner, true)?["members"], json!([owner.uri()]));
    assert_eq!(get(removed, &format!("/v1/registers/{ORDERS}"))?["isMember"], false);
    Ok(())
}

#[test]
fn register_and_until_select_transactions_and_a_later_removal_applies_all_the_same() -> anyhow::Result<()> {
    let location = Location::directory()?;
    let peer = &Solo::prepare("owner")?;
    let running = peer.start()?;
    run_register_command(peer, &["create", ORDERS, "--members", "owner,removed", "--yes"])?;
    create_open(&[peer], "news")?;
    create_open(&[peer], "weather")?;
    let [news, weather, order] =
        [submit(peer, "news", b"1")?, submit(peer, "weather", b"2")?, submit(peer, ORDERS, b"3")?];
    let published =
        get(peer, &format!("/v1/transactions/{order}"))?["publishedUnixMs"].as_i64().context("a time")?;
    let until = format!("--until={}", Timestamp::from_millisecond(published)?);
    std::thread::sleep(Duration::from_millis(10));
    let [late_news, late_order] = [submit(peer, "news", b"4")?, submit(peer, ORDERS, b"5")?];
    run_register_command(peer, &["remove", ORDERS, "removed", "--force"])?;
    location.back_up(peer, &[])?;

    let _running = lose_disks([peer], [running])?;
    ensure_one_message(&location.run(peer, "restore", &["--register=mistyped"])?, &["--register"])?;
    let zoneless = location.run(peer, "restore", &["--until=2026-12-17 10:00"])?;
    ensure!(zoneless.code == Some(2) && zoneless.err.contains("zone"), "{}", zoneless.err);
    let report = location.restore(peer, &["--register=news", &until])?;
    ensure!(report["stored"] == 1 && report["leftOut"] == 4 && report["registers"] == 0, "{report}");
    ensure_delivers(peer, &[&news])?;
    let beside = location.run(peer, "restore", &["--register=news", "--register=odrers", &until])?;
    ensure!(beside.code != Some(0) && beside.text().contains("no register 'odrers'"), "{}", beside.text());
    location.restore(peer, &[&until])?;
    ensure_delivers(peer, &[&news, &weather, &order])?;
    assert_eq!(await_membership(peer, true)?["members"], json!([peer.uri()]));
    location.restore(peer, &["--register=orders", "--yes"])?;
    ensure_delivers(peer, &[&news, &weather, &order, &late_order])?;
    location.restore(peer, &["--yes"])?;
    ensure_delivers(peer, &[&news, &weather, &order, &late_order, &late_news])
}

#[test]
fn what_until_has_undone_stays_out_of_later_restores_unless_they_ask_for_it() -> anyhow::Result<()> {
    let location = Location::directory()?;
    let peer = &Solo::prepare("owner")?;
    let running = peer.start()?;
    let mark_time = || {
        let time = Timestamp::now().as_millisecond() + 1;
        wait::until("the clock moves on", SOON, || (Timestamp::now().as_millisecond() > time).then_some(()))?;
        anyhow::Ok(Timestamp::from_millisecond(time)?.to_string())
    };
    let first = submit(peer, "news", b"1")?;
    let between = mark_time()?;
    let second = submit(peer, "news", b"2")?;
    let deployed = mark_time()?;
    let rubbish = submit(peer, "news", b"rubbish")?;
    let noticed = mark_time()?;
    tail(peer, &["--cursor", "app", "--yes", "--count", "3"])?;
    location.back_up(peer, &[])?;
    let live = location.run(peer, "restore", &["--until", &deployed])?;
    ensure!(live.code == Some(4) && live.err.contains("empty disks"), "{}", live.err);

    let running = lose_disks([peer], [running])?;
    location.run(peer, "restore", &["--dry-run"])?.ok()?;
    // The first time is too early, and is corrected after a writer has recorded it.
    for until in [&between, &deployed] {
        assert_eq!(location.restore(peer, &["--until", until])?["stored"], 1);
        location.back_up(peer, &[])?;
    }
    let later = submit(peer, "news", b"3")?;
    location.back_up(peer, &[])?;

    let _running = lose_disks([peer], running)?;
    assert_eq!(location.restore(peer, &[])?["leftOut"], 1);
    ensure_delivers(peer, &[&first, &second, &later])?;
    peer.cli(&["cursors", "move", "app", "--to", &between])?.ok()?;
    assert_eq!(get(peer, "/v1/cursors/app")?["behind"], 2);
    location.restore(peer, &["--until", &noticed, "--yes"])?;
    ensure_delivers(peer, &[&first, &second, &rubbish, &later])
}

#[test]
fn a_new_network_writes_to_the_same_place_and_the_next_restore_has_the_union() -> anyhow::Result<()> {
    let location = Location::directory()?;
    let peer = &Solo::prepare("owner")?;
    let running = peer.start()?;
    create_orders(peer, &[])?;
    let [only_first, shared] = [submit(peer, "news", b"1")?, submit(peer, ORDERS, b"2")?];
    location.back_up(peer, &[])?;

    // The writer comes before the restore, and finds an empty peer.
    let running = lose_disks([peer], [running])?;
    location.back_up(peer, &[])?;
    location.restore(peer, &["--register", ORDERS])?;
    create_open(&[peer], "news")?;
    let [new_news, new_order] = [submit(peer, "news", b"3")?, submit(peer, ORDERS, b"4")?];
    assert_eq!(location.back_up(peer, &[])?["transactions"], 3);
    let report = location.verify()?;
    ensure!(items(&report["series"]).len() == 2 && items(&report["problems"]).is_empty(), "{report}");

    let _running = lose_disks([peer], running)?;
    let report = location.restore(peer, &[])?;
    ensure!(report["stored"] == 4 && report["present"] == 1, "{report}");
    ensure_delivers(peer, &[&only_first, &shared, &new_news, &new_order])
}

#[test]
fn an_exported_transaction_keeps_its_id_and_origin_at_the_peer_that_imports_it() -> anyhow::Result<()> {
    let isolated = &Solo::prepare("isolated")?;
    let other = &isolated.beside("other")?;
    let _running = [isolated.start()?, other.start()?];
    for (count, body) in [(1, Vec::new()), (2, b"two\nlines".to_vec()), (3, noise(1, 3_000_000))] {
        let id = submit(isolated, "news", &body)?;
        let file = isolated.path().join(&id).display().to_string();
        isolated.cli(&["outbox", "export", &id, &file])?.ok()?;
        for is_duplicate in [false, true] {
            let imported = other.cli(&["outbox", "import", &file, "-o", "json"])?.ok()?.json()?;
            assert_eq!(imported, json!({"id": id, "duplicate": is_duplicate}));
        }
        assert_eq!(get(other, &format!("/v1/transactions/{id}"))?["origin"], isolated.uri());
        ensure!(read_body(other, &id)? == body, "the body of {} bytes differs", body.len());
        await_count(other, count)?;
    }

    let id = submit(isolated, "news", b"pay 10")?;
    let file = isolated.path().join("changed");
    std::fs::write(
        &file,
        isolated.cli(&["outbox", "export", &id, "-"])?.ok()?.text().replace("\npay 10", "\npay 99"),
    )?;
    ensure_one_message(&other.cli(&["outbox", "import", &file.display().to_string()])?, &["does not match"])?;
    await_count(other, 3)
}

#[test]
fn the_whole_outbox_is_carried_to_another_peer_in_one_directory() -> anyhow::Result<()> {
    // More than `outbox list` can show.
    const COUNT: usize = 1_001;
    let isolated = &Solo::prepare("isolated")?;
    let other = &isolated.beside("other")?;
    let _running = [isolated.start()?, other.start()?];
    load::submit_many(&isolated.api(), "news", COUNT, 10)?;
    let directory = isolated.path().join("unsent").display().to_string();
    for _ in 0..2 {
        let exported = isolated.cli(&["outbox", "export", "--all", &directory])?.ok()?.text();
        ensure!(exported.starts_with("exported 1,001 transactions"), "{exported}");
    }
    std::fs::write(isolated.path().join("unsent/0-damaged.tx"), "not an export")?;
    let imported = other.cli(&["outbox", "import", &directory])?;
    ensure!(imported.code == Some(4) && imported.err.contains("1 of 1002 files"), "{}", imported.err);
    await_count(other, COUNT)
}

#[test]
fn a_backup_whose_first_run_has_not_ended_is_not_whole() -> anyhow::Result<()> {
    let location = Location::directory()?;
    let peer = &Solo::launch("owner")?;
    submit(peer, "news", b"1")?;
    location.back_up(peer, &[])?;
    for checkpoint in location.read_all()?.keys().filter(|path| path.contains("/checkpoints/")) {
        location.delete(checkpoint)?;
    }
    let report = location.verify()?;
    ensure!(report["problems"][0]["kind"] == "unfinished", "{report}");
    location.back_up(peer, &[])?;
    location.ensure_whole().map(drop)
}

#[test]
fn a_backup_from_the_time_of_a_pending_removal_brings_back_what_its_member_had_confirmed()
-> anyhow::Result<()> {
    let location = Location::directory()?;
    let [owner, depot, shop, laptop] = &network(["owner", "depot", "shop", "laptop"])?;
    let [owner_runs, depot_runs, shop_runs, laptop_runs] = start_linked([owner, depot, shop, laptop])?;
    create_orders(owner, &[depot, shop, laptop])?;
    owner_runs.stop()?;
    depot_runs.stop()?;
    submit(laptop, &format!("{ORDERS}&ack=1"), b"confirmed by the shop")?;
    shop_runs.stop()?;
    laptop_runs.stop()?;
    let [owner_runs, depot_runs] = start_linked([owner, depot])?;
    run_register_command(owner, &["remove", ORDERS, "laptop"])?;
    await_answer(depot, &format!("/v1/registers/{ORDERS}"), |known| known["pendingRemovals"].is_array())?;
    // Without the owner, no declaration names the shop's transaction.
    owner_runs.stop()?;
    let shop_runs = shop.start()?;
    await_count(depot, 1)?;
    location.back_up(depot, &[])?;

    let _running = lose_disks([depot, shop], [depot_runs, shop_runs])?;
    assert_eq!(location.restore(depot, &[])?["stored"], 1);
    await_count(shop, 1).map(drop)
}
