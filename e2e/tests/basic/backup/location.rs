//! Where a test keeps a backup, the `backup` commands for that place, and direct access to its objects.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context as _, ensure};
use serde_json::Value;
use sorcha_e2e::client::items;
use sorcha_e2e::peer::Solo;
use sorcha_e2e::programs::{self, ProgramOutput};
use sorcha_e2e::s3::S3Server;
use sorcha_e2e::store_files;
use sorcha_e2e::worker::Worker;
use tempfile::TempDir;

use crate::backup::harness::{SOON, has_marker};

pub(crate) const BUCKET: &str = "backups";
/// The backup's prefix in the bucket, and its folder in the directory.
const PREFIX: &str = "ledger";

/// Paths of objects are relative to the backup.
pub(crate) enum Location {
    Directory(TempDir),
    Bucket(S3Server),
}

impl Location {
    pub(crate) fn directory() -> anyhow::Result<Self> {
        Ok(Self::Directory(tempfile::Builder::new().prefix("sorcha-backup-").tempdir()?))
    }

    pub(crate) fn bucket() -> anyhow::Result<Self> {
        let server = S3Server::start()?;
        server.create_bucket(BUCKET)?;
        Ok(Self::Bucket(server))
    }

    /// As the commands take it.
    pub(crate) fn address(&self) -> String {
        match self {
            Self::Directory(directory) => directory.path().join(PREFIX).display().to_string(),
            Self::Bucket(_) => format!("s3://{BUCKET}/{PREFIX}"),
        }
    }

    /// `sorcha-peer`, with the variables of this server and none of the machine's own account at Amazon.
    pub(crate) fn program(&self) -> Command {
        let mut command = programs::command("sorcha-peer");
        let inherited = std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("AWS_"));
        command.envs(inherited.map(|(name, _)| (name, "")));
        command.env("XDG_STATE_HOME", env!("CARGO_TARGET_TMPDIR"));
        if let Self::Bucket(server) = self {
            command.envs(server.variables());
        }
        command
    }

    /// `sorcha-peer --api PEER backup VERB LOCATION ARGS`. Without a key, `write` writes plain text.
    pub(crate) fn command(&self, peer: &Solo, verb: &str, args: &[&str]) -> Command {
        let mut command = self.program();
        command.args(["--api", &peer.api(), "backup", verb, &self.address()]).args(args);
        if verb == "write" && !args.iter().any(|arg| arg.starts_with("--key-file")) {
            command.arg("--key-file=none");
        }
        command
    }

    /// Runs a command that needs no peer.
    pub(crate) fn inspect(&self, verb: &str, args: &[&str]) -> anyhow::Result<ProgramOutput> {
        Worker::start(self.program().args(["backup", verb, &self.address()]).args(args))?.finish(SOON)
    }

    /// Runs a command at a peer, whatever its result.
    pub(crate) fn run(&self, peer: &Solo, verb: &str, args: &[&str]) -> anyhow::Result<ProgramOutput> {
        Worker::start(&self.command(peer, verb, args))?.finish(SOON)
    }

    /// One run of the writer, which must succeed. Returns its report.
    pub(crate) fn back_up(&self, peer: &Solo, args: &[&str]) -> anyhow::Result<Value> {
        self.run(peer, "write", &[args, &["-o", "json"]].concat())?.ok()?.json()
    }

    /// Starts a writer that runs ten times a second.
    pub(crate) fn follow(&self, peer: &Solo, args: &[&str]) -> anyhow::Result<Worker> {
        Worker::start(&self.command(peer, "write", &[args, &["--follow", "--every=100ms"]].concat()))
    }

    /// A restore that must be complete. Returns its report.
    pub(crate) fn restore(&self, peer: &Solo, args: &[&str]) -> anyhow::Result<Value> {
        self.run(peer, "restore", &[args, &["-o", "json"]].concat())?.ok()?.json()
    }

    /// Returns the report of `verify`, whose exit code must agree with it.
    pub(crate) fn verify(&self) -> anyhow::Result<Value> {
        let output = self.inspect("verify", &["-o", "json"])?;
        let report = output.json().with_context(|| output.err.clone())?;
        ensure!(
            (output.code == Some(0)) == items(&report["problems"]).is_empty(),
            "{:?}: {report}",
            output.code
        );
        Ok(report)
    }

    /// Fails if `verify` finds a problem. Returns the number of transactions in all series.
    pub(crate) fn ensure_whole(&self) -> anyhow::Result<usize> {
        let report = self.verify()?;
        ensure!(items(&report["problems"]).is_empty(), "{report}");
        Ok(items(&report["series"]).iter().filter_map(|series| series["transactions"].as_u64()).sum::<u64>()
            as usize)
    }

    /// The content of all files or objects. No writer may run meanwhile.
    pub(crate) fn read_all(&self) -> anyhow::Result<BTreeMap<String, Vec<u8>>> {
        match self {
            Self::Directory(_) => {
                let root = self.file("");
                let files = store_files::read_files(&root)?.into_iter();
                files
                    .map(|(path, content)| Ok((path.strip_prefix(&root)?.display().to_string(), content)))
                    .collect()
            }
            Self::Bucket(server) => {
                let read = |key: &String| Ok((key[PREFIX.len() + 1..].to_owned(), server.get(BUCKET, key)?));
                server.list(BUCKET)?.iter().map(read).collect()
            }
        }
    }

    /// The objects with the marker of erased bodies.
    pub(crate) fn find_marker(&self) -> anyhow::Result<Vec<String>> {
        Ok(self
            .read_all()?
            .into_iter()
            .filter(|(_, content)| has_marker(content))
            .map(|(path, _)| path)
            .collect())
    }

    pub(crate) fn put(&self, path: &str, content: &[u8]) -> anyhow::Result<()> {
        match self {
            Self::Directory(_) => Ok(std::fs::write(self.file(path), content)?),
            Self::Bucket(server) => server.put(BUCKET, &format!("{PREFIX}/{path}"), content),
        }
    }

    pub(crate) fn delete(&self, path: &str) -> anyhow::Result<()> {
        match self {
            Self::Directory(_) => Ok(std::fs::remove_file(self.file(path))?),
            Self::Bucket(server) => server.delete(BUCKET, &format!("{PREFIX}/{path}")),
        }
    }

    fn file(&self, path: &str) -> PathBuf {
        PathBuf::from(self.address()).join(path)
    }
}
