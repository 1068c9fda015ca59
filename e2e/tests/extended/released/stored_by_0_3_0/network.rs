//! Three peers of local mode, and the backups of the first.

use anyhow::Context as _;
use http::Method;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use sorcha_e2e::client::{SOON, get, items, text};
use sorcha_e2e::network::Network;
use sorcha_e2e::peer::Solo;
use sorcha_e2e::released::{extract, released};
use sorcha_e2e::rest::Rest;
use sorcha_e2e::{needs, plain, ports, programs, require, wait};

use super::contents::{
    check_admin_log_and_mutes, check_cursors, check_registers, check_transactions, collect_field, configure,
    is_unexpired, look_up, read_expected, select,
};
use crate::released::assert_includes;

const ARCHIVE: &str = "012bf8a/network-of-three.tar.xz";
/// The peers that serve the port for applications.
const SERVING: [&str; 2] = ["stored-peers-0", "stored-peers-1"];
/// `retention.idempotencyKeys` of the stored network.
const KEY_RETENTION_HOURS: i64 = 8760;

/// A peer that runs alone, so that no other peer can refill it. A serving peer comes with a client for each
/// of the application's tokens.
fn unpack(name: &str) -> anyhow::Result<(Solo, Vec<Rest>)> {
    let peer = Solo::prepare_in("sorcha.local", name)?;
    extract(ARCHIVE, peer.path())?;
    let folder = peer.path().join("stored").join(name);
    let settings = format!(
        "registers: {{declaredBy: operator}}\nretention: {{idempotencyKeys: {KEY_RETENTION_HOURS}h}}\n"
    );
    configure(&peer, "stored", &folder.join("state"), &folder.join("tls"), &settings)?;
    let Some(index) = SERVING.iter().position(|serving| *serving == name) else {
        return Ok((peer, Vec::new()));
    };

    // Renews the port's certificate, and gives the serving peers free ports.
    let addresses = ports::free_ports()?.map(|port| format!("127.0.0.1:{port}"));
    let directory = peer.path().join("applications").display().to_string();
    let serving =
        SERVING.iter().zip(&addresses).map(|(name, address)| format!("--serving-peer={name}={address}"));
    programs::run(programs::command("sorcha-peer").args(["application", "init", &directory]).args(serving))?
        .ok()?;
    let address = &addresses[index];
    peer.add_to_listen(&format!("applications: '{address}', applicationsDirectory: {directory}"))?;
    let read = |file: &str| std::fs::read_to_string(peer.path().join("applications-secrets").join(file));
    let connect = |token: &str| {
        Rest::new(&format!("https://{address}"), read("ca.crt")?.as_bytes(), read(token)?.trim())
    };
    let clients = vec![connect("shop.token")?, connect("shop.token.next")?];
    Ok((peer, clients))
}

#[test]
fn each_store_opens_whole() -> anyhow::Result<()> {
    require!(needs::program("xz"));
    let expected = read_expected()?;
    let transactions = &expected["transactions"];
    let made_unix = expected["madeUnix"].as_i64().context("a time")?;
    for (name, wanted) in expected["peers"].as_object().context("peers by name")? {
        let (peer, clients) = unpack(name)?;
        let _running = peer.start()?;
        check_transactions(&peer, &select(transactions, &wanted["held"]))?;
        check_registers(&peer, wanted)?;
        check_admin_log_and_mutes(&peer, wanted)?;
        for (path, field) in [("/v1/bans", "bans"), ("/v1/open-registers", "openRegisters")] {
            assert_includes(&get(&peer, path)?[field], &wanted[field], field);
        }
        let outbox = get(&peer, "/v1/outbox?limit=1000")?;
        assert_eq!(
            collect_field(items(&outbox["entries"]), "id"),
            collect_field(&select(transactions, &wanted["outbox"]), "id")
        );
        for (cursor, stored) in wanted["cursors"].as_object().context("cursors by name")? {
            if let Some(progress) = stored.get("stands") {
                assert_includes(&get(&peer, &format!("/v1/cursors/{cursor}"))?, progress, cursor);
            }
        }
        check_cursors(&peer, clients.first(), transactions, &wanted["cursors"])?;
        for client in &clients {
            client.send(&Method::GET, "/v1/status", "text/plain", None)?.ok()?;
        }
        if is_unexpired(&json!((made_unix + KEY_RETENTION_HOURS * 3600) * 1000)) {
            check_keys(&peer, None, transactions, &wanted["keys"])?;
            check_keys(&peer, clients.first(), transactions, &wanted["applicationKeys"])?;
        }
        assert_eq!(peer.status()?["peersLinked"], 0);
    }
    Ok(())
}

/// Reuses each idempotency key for another body, at the port for applications if one is given.
fn check_keys(peer: &Solo, port: Option<&Rest>, transactions: &Value, keys: &Value) -> anyhow::Result<()> {
    for (key, index) in keys.as_object().context("transactions by key")? {
        let transaction = look_up(transactions, index);
        let path = format!("/v1/transactions?register={}", text(&transaction["register"]));
        let answer = match port {
            Some(port) => port.submit(&path, key, b"again")?.body,
            None => plain::request(&peer.api(), "POST", &path, Some(key), b"again", SOON)?.json(),
        };
        assert_includes(&answer, &json!({ "status": 422, "firstTransaction": transaction["id"] }), key);
    }
    Ok(())
}

#[test]
fn local_mode_continues_and_delivers_the_outbox() -> anyhow::Result<()> {
    require!(needs::program("xz"));
    let expected = read_expected()?;
    let directory = tempfile::Builder::new().prefix("sorcha-released-").tempdir()?;
    std::fs::copy(released("012bf8a/net.yaml"), directory.path().join("network.yaml"))?;
    let state = directory.path().join("state");
    std::fs::create_dir(&state)?;
    extract(ARCHIVE, &state)?;
    let network = Network::start_in(directory)?;
    let new = network.submit("peers-2", "new")?;
    for (name, is_member) in [("peers-0", true), ("peers-1", true), ("peers-2", false)] {
        let mut due = items(&expected["transactions"]).to_vec();
        due.retain(|transaction| is_member || transaction["private"] != true);
        due.push(json!({ "id": new }));
        let api = network.endpoint(name)?.api;
        let list = || Ok(plain::request(&api, "GET", "/v1/transactions?limit=1000", None, &[], SOON)?.json());
        wait::for_answer(name, SOON, list, |page| {
            collect_field(items(&page["transactions"]), "id") == collect_field(&due, "id")
        })?;
    }
    wait::for_answer("the outbox", SOON, || network.status("peers-0"), |status| status["outbox"] == 0)
        .map(drop)
}

#[test]
fn the_encrypted_and_the_plain_backup_are_restored_and_continued() -> anyhow::Result<()> {
    require!(needs::program("xz"));
    let expected = read_expected()?;
    let transactions = &expected["transactions"];
    let wanted = &expected["backup"];
    for (folder, is_encrypted) in [("backup", true), ("plain", false)] {
        let (peer, clients) = unpack("stored-peers-0")?;
        extract("012bf8a/backup.tar.xz", peer.path())?;
        let location = peer.path().join(folder).display().to_string();
        let key = format!("--key-file={}/backup.key", peer.path().display());
        let run_backup = |verb: &str, more: &[&str]| {
            let mut command = programs::command("sorcha-peer");
            command.env("XDG_STATE_HOME", peer.path()).args([
                "--api",
                &peer.api(),
                "backup",
                verb,
                &location,
                "-o",
                "json",
            ]);
            programs::run(command.args(is_encrypted.then_some(&key)).args(more))?.ok()
        };
        assert_includes(&run_backup("verify", &[])?.json()?, &wanted["verify"][folder], "verify");
        assert_includes(&run_backup("drill", &[])?.json()?, &wanted["restore"], "drill");
        if is_encrypted {
            assert_eq!(peer.cli(&["backup", "verify", &location])?.code, Some(4), "without the key");
            let saved = peer.path().join("saved");
            run_backup("extract-erased", &[&saved.to_string_lossy()])?;
            for erased in select(transactions, &wanted["notDroppedYet"]) {
                let body = std::fs::read(saved.join(text(&erased["id"])))?;
                assert_eq!(erased["sha256"], hex::encode(Sha256::digest(body)));
            }
        }

        std::fs::remove_dir_all(peer.path().join("stored/stored-peers-0/state"))?;
        let _running = peer.start()?;
        assert_includes(&run_backup("restore", &[])?.json()?, &wanted["restore"], "restore");
        check_transactions(&peer, &select(transactions, &wanted["held"]))?;
        check_registers(&peer, &expected["peers"]["stored-peers-0"])?;
        check_cursors(&peer, clients.first(), transactions, &wanted["cursors"])?;
        run_backup("write", &[])?;
        run_backup("verify", &[])?;
    }
    Ok(())
}
