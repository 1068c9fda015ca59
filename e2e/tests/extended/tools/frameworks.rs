//! Express and Flask read what `consume --post` sends with their usual parsers.

use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::process::Command;

use anyhow::Context as _;
use serde_json::{Value, json};
use sorcha_e2e::client::{await_answer, submit};
use sorcha_e2e::files::repository;
use sorcha_e2e::peer::Solo;
use sorcha_e2e::worker::Worker;
use sorcha_e2e::{apiserver, needs, ports, programs, require};

/// The folder with the packages of a framework.
fn find_packages(interpreter: &str, folder: &str) -> Result<PathBuf, String> {
    needs::program(interpreter)?;
    let packages = apiserver::built(folder).filter(|packages| packages.is_dir());
    packages.ok_or_else(|| format!("{folder} is missing: run `cargo xtask test --install=tools`"))
}

fn check_service(interpreter: &mut Command, script: &str) -> anyhow::Result<()> {
    let peer = Solo::launch("office")?;
    let mut expected = Vec::new();
    // No transaction states its type.
    for (body, parsed) in
        [(r#"{"name": "Zoë"}"#, json!({ "name": "Zoë" })), ("Tee für 2", json!("Tee für 2"))]
    {
        let id = submit(&peer, "orders&header=shop:K%C3%B6ln%20100%25", body.as_bytes())?;
        expected.push(json!({ "id": id, "shop": "Köln 100%", "body": parsed }));
    }
    let port = ports::free_port(Ipv4Addr::LOCALHOST)?.to_string();
    let service =
        Worker::start(interpreter.arg(repository("e2e/tests/extended/tools").join(script)).arg(&port))?;
    let mut consume = programs::command("sorcha-peer");
    consume.args(["--api", &peer.api(), "consume", "billing", "--header", "Authorization: Bearer billing"]);
    let worker = Worker::start(consume.args(["--post", &format!("http://127.0.0.1:{port}/orders")]))?;
    await_answer(&peer, "/v1/cursors/billing", |cursor| cursor["behind"] == 0)
        .with_context(|| service.errors() + &worker.errors())?;
    let received: Vec<Value> = service.output().lines().flat_map(serde_json::from_str).collect();
    assert_eq!(received, expected);
    Ok(())
}

#[test]
fn express_parses_each_post() -> anyhow::Result<()> {
    let packages = require!(find_packages("node", "express/node_modules"));
    check_service(Command::new("node").env("NODE_PATH", packages), "express.cjs")
}

#[test]
fn flask_parses_each_post() -> anyhow::Result<()> {
    let packages = require!(find_packages("python3", "flask"));
    check_service(Command::new("python3").env("PYTHONPATH", packages), "flask_service.py")
}
