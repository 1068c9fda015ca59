//! `once`, `consume` and `prune` with a real PostgreSQL and the usual driver of each language.

use std::cell::Cell;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::ensure;
use serde_json::json;
use sorcha_e2e::files::repository;
use sorcha_e2e::peer::Solo;
use sorcha_e2e::worker::Worker;
use sorcha_e2e::{ports, programs, require, wait};

use crate::consumers::STEP_MAX;
use crate::consumers::client::{Client, await_line, await_while};
use crate::consumers::databases::consume_and_prune;
use crate::consumers::installing::read_code_block;
use crate::consumers::leases::read_cursor;
use crate::consumers::mistakes::bill_with_failures;
use crate::consumers::mock::{Mock, answer, batch, transaction};
use crate::consumers::once::{administer, consume_duplicates, submit_events};

/// The user `nobody`, because PostgreSQL does not run as root.
const NOBODY: u32 = 65_534;
/// Does what another worker would, and commits when a second connection waits for that.
const RIVAL: [&str; 5] = [
    "BEGIN",
    "CREATE TABLE sorcha_processed (id CHAR(64) PRIMARY KEY)",
    r"\echo created",
    "DO $$ BEGIN WHILE NOT EXISTS (SELECT FROM pg_locks WHERE NOT granted) LOOP PERFORM pg_sleep(0.02); END LOOP; END $$",
    "COMMIT",
];
/// Connection strings, each with what the peer may show of it.
const CONNECTION_STRINGS: [(&str, &str); 9] = [
    ("postgres://shop:s3cr3t@db1:5432/shop", "postgres://shop:***@db1:5432/shop"),
    ("postgresql+psycopg://shop:/s3@:cr3t@db2/shop", "postgresql+psycopg://shop:***@db2/shop"),
    ("postgres://db3/shop?password=s3cr3t&user=shop", "postgres://db3/shop?password=***"),
    ("host=db4 password=s3cr3t user=shop", "host=db4 password=*** user=shop"),
    ("host=db5 password = 's3 cr3t' user=shop", "host=db5 password = *** user=shop"),
    ("Host=db6;Password=s3cr3t;Username=shop", "Host=db6;Password=***"),
    ("Server=db7;Pwd=\"s3; cr3t\";Uid=shop", "Server=db7;Pwd=***;Uid=shop"),
    (r"host=db8 password='s3\' cr3t' user=shop", "host=db8 password=*** user=shop"),
    ("postgres://shop@azure:s3cr3t@db9/shop", "postgres://shop@azure:***@db9/shop"),
];

/// A server in a temporary directory.
struct Postgres {
    programs: PathBuf,
    port: u16,
    url: String,
    server: Worker,
    directory: tempfile::TempDir,
}

impl Postgres {
    /// The directory of the server's programs: on the PATH, or where Debian puts them.
    fn find() -> Result<PathBuf, &'static str> {
        let debian = std::fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
        let path = std::env::var_os("PATH").unwrap_or_default();
        let mut directories =
            debian.map(|version| version.path().join("bin")).chain(std::env::split_paths(&path));
        let has_programs =
            |directory: &PathBuf| ["initdb", "psql"].iter().all(|name| directory.join(name).is_file());
        directories.find(has_programs).ok_or("PostgreSQL is missing: run `cargo xtask test --install`")
    }

    fn start(programs: PathBuf) -> anyhow::Result<Self> {
        let directory = tempfile::tempdir()?;
        let port = ports::free_ports()?[0];
        if rustix::process::geteuid().is_root() {
            std::os::unix::fs::chown(&directory, Some(NOBODY), Some(NOBODY))?;
        }
        let command = |name: &str| unprivileged(&programs.join(name), directory.path());
        programs::run(command("initdb").args([
            "--no-sync",
            "--auth=trust",
            "--no-locale",
            "--username=test",
        ]))?
        .ok()?;
        let server = start_server(&programs, directory.path(), port)?;
        let url = format!("postgres://test@127.0.0.1:{port}/postgres?sslmode=disable");
        let postgres = Self { programs, port, url, server, directory };
        postgres.await_answer()?;
        Ok(postgres)
    }

    /// Ends all connections with an error, as the restart of a service does.
    fn restart(&mut self) -> anyhow::Result<()> {
        let mut pg_ctl = unprivileged(&self.programs.join("pg_ctl"), self.directory.path());
        programs::run(pg_ctl.args(["stop", "--mode=fast"]))?.ok()?;
        self.server = start_server(&self.programs, self.directory.path(), self.port)?;
        self.await_answer()
    }

    fn await_answer(&self) -> anyhow::Result<()> {
        wait::until("PostgreSQL answers", STEP_MAX, || self.query("SELECT 1").ok())?;
        Ok(())
    }

    fn psql(&self, statements: &[&str]) -> Command {
        let mut psql = Command::new(self.programs.join("psql"));
        psql.args(["--no-psqlrc", "--no-align", "--tuples-only", "--dbname", &self.url]);
        psql.args(statements.iter().flat_map(|statement| ["--command", statement]));
        psql
    }

    fn query(&self, statement: &str) -> anyhow::Result<String> {
        Ok(programs::run(&mut self.psql(&[statement]))?.ok()?.text())
    }
}

impl Drop for Postgres {
    /// A server that is killed leaves its shared memory behind.
    fn drop(&mut self) {
        drop(
            unprivileged(&self.programs.join("pg_ctl"), self.directory.path())
                .args(["stop", "--mode=immediate"])
                .output(),
        );
    }
}

fn start_server(programs: &Path, directory: &Path, port: u16) -> anyhow::Result<Worker> {
    let listen = ["-h", "127.0.0.1", "-p", &port.to_string(), "-k", ""];
    Worker::start(unprivileged(&programs.join("postgres"), directory).args(listen).arg("-F"))
}

fn unprivileged(program: &Path, directory: &Path) -> Command {
    let mut command = Command::new("env");
    if rustix::process::geteuid().is_root() {
        command.args([
            "setpriv",
            "--clear-groups",
            &format!("--reuid={NOBODY}"),
            &format!("--regid={NOBODY}"),
        ]);
    }
    command.arg(program).current_dir(directory).env("PGDATA", directory.join("data"));
    command
}

pub(crate) fn once_survives_a_race_for_its_tables_and_failures_and_drops_duplicates(
    client: &Client,
) -> anyhow::Result<()> {
    let programs = require!(Postgres::find());
    let postgres = Postgres::start(programs)?;
    postgres.query("CREATE TABLE handled (event TEXT)")?;
    let mut rival = [Worker::start(&postgres.psql(&RIVAL))?];
    await_while(&mut rival, "the rival has its table", |rival| rival[0].output().contains("created"))?;
    for (cursor, count) in [("billing", 1), ("stock", 2)] {
        consume_duplicates(client, cursor, &postgres.url)?;
        let handled = postgres.query("SELECT event, count(*) FROM handled GROUP BY event ORDER BY event")?;
        assert_eq!(handled, format!("first|{count}\nkeyless|{count}\nother|{count}\nreused|{count}\n"));
    }
    postgres.query("DELETE FROM handled")?;
    let rows = bill_with_failures(client, &postgres.url)?;
    assert_eq!(
        postgres.query("SELECT count(*), count(DISTINCT event) FROM handled")?,
        format!("{rows}|{rows}\n")
    );
    Ok(())
}

/// While the database fails before the handler begins, no attempt is counted, so that nothing is parked.
fn consume_through_outage(
    client: &Client,
    postgres: &Postgres,
    peer: &Solo,
    url: &str,
) -> anyhow::Result<()> {
    postgres.query("ALTER TABLE sorcha_processed_by ADD CONSTRAINT outage CHECK (false) NOT VALID")?;
    let options = json!({"database": url, "backoff": 0.2}).to_string();
    let mut workers = [client.start(["handle", &peer.api(), "patient", &options])?];
    await_while(&mut workers, "the worker warns", |workers| workers[0].errors().contains("outage"))?;
    postgres.query("ALTER TABLE sorcha_processed_by DROP CONSTRAINT outage")?;
    await_line(&mut workers[0], "done event-3")?;
    assert_eq!(workers[0].output(), "done event-0 1\ndone event-1 1\ndone event-2 1\ndone event-3 1\n");
    Ok(())
}

/// Two cursors get the same transactions at the same time, in opposite orders, as they may from different
/// peers.
fn consume_in_opposite_orders(client: &Client, postgres: &Postgres, url: &str) -> anyhow::Result<()> {
    // Slow inserts make the two database transactions overlap.
    postgres.query(
        "CREATE FUNCTION pause() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(0.1); RETURN NEW; END';
         CREATE TRIGGER pause BEFORE INSERT ON sorcha_processed FOR EACH ROW EXECUTE FUNCTION pause()",
    )?;
    let has_asked = [Cell::new(false), Cell::new(false)];
    let mock = Mock::start(move |request| {
        let is_reversed = request.contains("/reversed/");
        has_asked[usize::from(is_reversed)].set(true);
        if request.contains("/extend") {
            return answer("200 OK", r#"{"extended":true}"#);
        }
        if request.contains("&done=7-1") {
            return answer("503 Service Unavailable", "");
        }
        if !has_asked.iter().all(Cell::get) {
            std::thread::sleep(Duration::from_millis(50));
            return answer("200 OK", &batch("", &[]));
        }
        let event = |number: u32| {
            let mut event = transaction(3, Some("b25l"));
            event["id"] = format!("{:064x}", if is_reversed { 9 - number } else { number }).into();
            event
        };
        answer("200 OK", &batch("7-1", &(0..10).map(event).collect::<Vec<_>>()))
    })?;
    let start = |cursor: &str| client.start(["consume", &mock.address, cursor, url]);
    await_while(&mut [start("forward")?, start("reversed")?], "both have committed", |workers| {
        workers.iter().all(|worker| !worker.output().is_empty())
    })?;
    assert_eq!(postgres.query("SELECT count(*) FROM handled WHERE event = 'one'")?, "20\n");
    ensure!(!postgres.server.errors().contains("deadlock"), "{}", postgres.server.errors());
    Ok(())
}

pub(crate) fn migrated_tables_serve_a_role_that_may_create_none_without_deadlocks(
    client: &Client,
) -> anyhow::Result<()> {
    let programs = require!(Postgres::find());
    let postgres = Postgres::start(programs)?;
    let peer = Solo::launch("office")?;
    postgres.query(
        "REVOKE CREATE ON SCHEMA public FROM PUBLIC; CREATE ROLE billing LOGIN;
         CREATE TABLE handled (event TEXT); GRANT INSERT ON handled TO billing",
    )?;
    postgres.query(&read_code_block("clients/README.md", "### Create the tables in a migration")?)?;
    let url = postgres.url.replace("test@", "billing@");
    consume_and_prune(client, &peer, &url, |statement| postgres.query(statement))?;

    // After an error that the handler has swallowed, PostgreSQL answers COMMIT with a rollback.
    postgres.query("DELETE FROM handled")?;
    let options = json!({
        "database": url, "concurrency": 3, "bad": "event-1", "badAttempts": 1, "swallow": true, "backoff": 0.02,
    });
    await_while(&mut [client.handle(&peer.api(), &options)?], "all is acknowledged", |workers| {
        !workers[0].output().is_empty() && read_cursor(&peer)["behind"] == 0
    })?;
    assert_eq!(postgres.query("SELECT count(*), count(DISTINCT event) FROM handled")?, "4|4\n");
    consume_through_outage(client, &postgres, &peer, &url)?;
    consume_in_opposite_orders(client, &postgres, &url)
}

pub(crate) fn frameworks_commit_each_transaction_once(client: &Client) -> anyhow::Result<()> {
    let programs = require!(Postgres::find());
    let postgres = Postgres::start(programs)?;
    let tests = repository("clients/python/tests");
    let script = r#""$PROGRAM" -B -S -m unittest frameworks"#;
    client.with("DATABASE_URL", &postgres.url).run_script(script, &tests)?.ok()?;
    Ok(())
}

/// The worker has a pool of connections, as in the README of each library.
pub(crate) fn a_missing_database_is_reported_and_a_restart_is_outlasted(
    client: &Client,
) -> anyhow::Result<()> {
    let programs = require!(Postgres::find());
    let mut postgres = Postgres::start(programs)?;
    let peer = Solo::launch("office")?;
    submit_events(&peer, 0..2)?;
    let url = postgres.url.replace("/postgres?", "/shop?");
    let options = json!({"database": url, "concurrency": 2, "backoff": 0.2});
    let mut workers = [client.handle(&peer.api(), &options)?];
    let is_reported = || read_cursor(&peer)["stuck"].to_string().contains("the database fails");
    await_while(&mut workers, "the cursor names the database", |_| is_reported())?;
    await_while(&mut workers, "the peer lists the problem", |_| {
        administer(&peer, "GET", "/v1/problems", "")
            .is_ok_and(|listed| listed.json().to_string().contains("CursorStuck"))
    })?;
    let status = peer.cli(&["status"])?.text();
    ensure!(status.contains("main cannot advance"), "{status}");

    postgres.query("CREATE TABLE handled (event TEXT)")?;
    postgres.query("CREATE DATABASE shop TEMPLATE postgres")?;
    await_while(&mut workers, "all is acknowledged, and the report has ended", |_| {
        read_cursor(&peer)["behind"] == 0 && !is_reported()
    })?;

    // The connections of the pool are idle now.
    postgres.restart()?;
    submit_events(&peer, 2..3)?;
    await_line(&mut workers[0], "done event-2")?;
    let mut lines: Vec<String> = workers[0].output().lines().map(str::to_owned).collect();
    lines.sort();
    assert_eq!(lines, ["done event-0 1", "done event-1 1", "done event-2 1"]);
    Ok(())
}

/// Few errors of a driver quote its connection string, so the test lets the server's error quote them.
pub(crate) fn the_peer_gets_the_error_of_a_database_without_passwords(client: &Client) -> anyhow::Result<()> {
    let programs = require!(Postgres::find());
    let postgres = Postgres::start(programs)?;
    let peer = Solo::launch("office")?;
    postgres.query("CREATE TABLE handled (event TEXT)")?;
    submit_events(&peer, 0..1)?;
    let mut workers = [client.handle(&peer.api(), &json!({"database": postgres.url, "backoff": 0.2}))?];
    await_while(&mut workers, "the tables are in use", |_| read_cursor(&peer)["behind"] == 0)?;
    postgres.query(
        "CREATE TABLE remote (location TEXT); INSERT INTO remote VALUES ('nothing');
         CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql
             AS $$ BEGIN RAISE 'cannot reach %', (SELECT location FROM remote); END $$;
         CREATE TRIGGER refuse BEFORE INSERT ON sorcha_processed FOR EACH ROW EXECUTE FUNCTION refuse()",
    )?;
    submit_events(&peer, 1..2)?;
    for (number, (given, masked)) in (1..).zip(CONNECTION_STRINGS) {
        postgres.query(&format!("UPDATE remote SET location = $${given}$$"))?;
        let host = format!("db{number}");
        await_while(&mut workers, &format!("the cursor names {host}"), |_| {
            let stuck = read_cursor(&peer)["stuck"].to_string();
            stuck.split_once("cannot reach").is_some_and(|(_, location)| location.contains(&host))
        })?;
        let shown = peer.cli(&["cursors", "show", "main"])?.ok()?.text();
        let words = shown.split_whitespace().collect::<Vec<_>>().join(" ");
        ensure!(words.contains(masked) && !words.contains("cr3t"), "{given}: {shown}");
    }
    Ok(())
}
