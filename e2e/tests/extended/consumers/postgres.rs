//! `once` with a real PostgreSQL and the usual driver of each language.

use std::path::{Path, PathBuf};
use std::process::Command;

use sorcha_e2e::worker::Worker;
use sorcha_e2e::{ports, programs, skip, wait};

use crate::consumers::STEP_MAX;
use crate::consumers::client::{Client, await_while};
use crate::consumers::mistakes::bill_with_failures;
use crate::consumers::once::consume_duplicates;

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

/// A server in a temporary directory.
struct Postgres {
    programs: PathBuf,
    url: String,
    _server: Worker,
    directory: tempfile::TempDir,
}

impl Postgres {
    /// The directory of the server's programs: on the PATH, or where Debian puts them.
    fn find() -> Option<PathBuf> {
        let debian = std::fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
        let path = std::env::var_os("PATH").unwrap_or_default();
        let mut directories =
            debian.map(|version| version.path().join("bin")).chain(std::env::split_paths(&path));
        directories.find(|directory| ["initdb", "psql"].iter().all(|name| directory.join(name).is_file()))
    }

    fn start(programs: PathBuf) -> anyhow::Result<Self> {
        let (directory, port) = (tempfile::tempdir()?, ports::free_ports()?[0]);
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
        let listen = ["-h", "127.0.0.1", "-p", &port.to_string(), "-k", ""];
        let server = Worker::start(command("postgres").args(listen).arg("-F"))?;
        let url = format!("postgres://test@127.0.0.1:{port}/postgres?sslmode=disable");
        let postgres = Self { programs, url, _server: server, directory };
        wait::until("PostgreSQL answers", STEP_MAX, || postgres.query("SELECT 1").ok())?;
        Ok(postgres)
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
    let Some(programs) = Postgres::find() else {
        skip!(client.test, "PostgreSQL is missing: run `cargo xtask test --install`");
    };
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
