//! Compares the rates of `backup write` and `backup restore` with that at which an empty peer catches up, and
//! measures their memory at two sizes of the history. Also compares an encrypted backup with a plain one, and
//! a backup of many runs with a backup of one run. At most three copies of the history are on the disk at a
//! time.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use sorcha_e2e::files::{allocated_bytes, files_below};

use crate::client;
use crate::cost::{Cost, ratio};
use crate::crowd::{Crowd, Place, socket, state_of};
use crate::figures::{memory, mib};
use crate::growth::{self, HOLDER, NEWCOMER, ORIGIN, Origin, print_progress};

/// The peer that is restored into. It starts empty, and has no links.
const RESTORED: usize = NEWCOMER + 1;
/// A short restore is timed so often, and the median counts.
const SHORT_RESTORE_ROUNDS: usize = 3;

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Transactions held. Memory is also measured at a tenth of them
    #[arg(long, default_value_t = 1_000_000, value_parser = clap::value_parser!(u64).range(10..))]
    transactions: u64,
    /// Runs of `backup write` in the backup of many runs
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u64).range(1..))]
    runs: u64,
    /// New transactions in each of those runs
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u64).range(1..))]
    run_transactions: u64,
}

pub(crate) async fn run(place: &Place, args: &Args) -> Result<Value> {
    let bootstrap = |peer| if peer == RESTORED { Vec::new() } else { vec![ORIGIN, HOLDER] };
    let crowd = Crowd::prepare_with(place, RESTORED + 1, bootstrap, &json!({}))?;
    let many_runs = measure_many_runs(&crowd, place, args).await?;

    let backup = Backup::new(&crowd, place, "plain");
    let encrypted = Backup::new(&crowd, place, "encrypted").with_new_key()?;
    let count = args.transactions;
    let tenth = args.transactions / 10;
    let mut origin = Origin::start(&crowd).await?;
    // Without a holder, the empty peer would get the origin's outbox instead of catching up.
    let holder = crowd.start(HOLDER)?;
    origin.await_link().await?;

    origin.fill(tenth).await?;
    growth::await_transactions(&holder, tenth).await?;
    let small = json!({ "write": backup.write(tenth).await?, "restore": backup.restore(tenth).await? });
    std::fs::remove_dir_all(&backup.directory)?;

    origin.fill(count).await?;
    growth::await_transactions(&holder, count).await?;
    let catch_up = growth::catch_up(&crowd, count).await?;
    print_progress(&format!("{count} held: catchUp {catch_up}"));
    drop(holder);
    delete_stores(&crowd, &[HOLDER, NEWCOMER])?;

    let mut write = backup.write(count).await?;
    let objects = list_files(&backup.directory)?;
    let bytes = allocated_bytes(&backup.directory)?;
    let (_, again) = backup.run(ORIGIN, "write").await?;
    let written_again = list_files(&backup.directory)?.iter().filter(|file| !objects.contains(file)).count();
    let encrypted_write = encrypted.write(count).await?;
    drop(origin);
    delete_stores(&crowd, &[ORIGIN])?;
    let mut restore = backup.restore(count).await?;
    let mut with_key = json!({ "write": encrypted_write, "restore": encrypted.restore(count).await? });

    for (name, large) in [("write", &mut write), ("restore", &mut restore)] {
        large["share"] = ratio("perSecond", large, &catch_up);
        large["memoryRatio"] = ratio("memoryPeakMiB", large, &small[name]);
        with_key[name]["share"] = ratio("perSecond", &with_key[name], large);
    }
    Ok(json!({
        "catchUp": catch_up, "write": write, "restore": restore, "tenth": small,
        "objects": objects.len(), "diskBytes": bytes.div_ceil(count),
        "unchanged": { "writtenObjects": written_again, "seconds": again.seconds },
        "withKey": with_key, "manyRuns": many_runs,
    }))
}

/// Backs up the same transactions in many runs and in one, and restores both backups. Leaves all peers empty.
async fn measure_many_runs(crowd: &Crowd, place: &Place, args: &Args) -> Result<Value> {
    let many = Backup::new(crowd, place, "many-runs");
    let one = Backup::new(crowd, place, "one-run");
    let mut origin = Origin::start(crowd).await?;
    let holder = crowd.start(HOLDER)?;
    origin.await_link().await?;
    let count = args.runs * args.run_transactions;
    for run in 1..=args.runs {
        origin.fill(run * args.run_transactions).await?;
        many.run(ORIGIN, "write").await?;
        if run.is_multiple_of(1000) {
            print_progress(&format!("{run} runs: {} objects", list_files(&many.directory)?.len()));
        }
    }
    one.write(count).await?;
    drop((origin, holder));
    delete_stores(crowd, &[ORIGIN, HOLDER])?;

    let mut rates = [Vec::new(), Vec::new()];
    for _ in 0..SHORT_RESTORE_ROUNDS {
        for (backup, rates) in [&many, &one].into_iter().zip(&mut rates) {
            let rate = backup.restore(count).await?["perSecond"].as_f64();
            rates.push(rate.context("the restore has no rate")?);
        }
    }
    let [many_rate, one_rate] = rates.map(|mut rates| {
        rates.sort_by(f64::total_cmp);
        rates[SHORT_RESTORE_ROUNDS / 2]
    });
    let objects = list_files(&many.directory)?.len();
    for backup in [many, one] {
        std::fs::remove_dir_all(backup.directory)?;
    }
    Ok(json!({
        "runs": args.runs, "transactions": count, "objects": objects,
        "restorePerSecond": many_rate, "oneRunRestorePerSecond": one_rate, "restoreTimeRatio": one_rate / many_rate,
    }))
}

fn delete_stores(crowd: &Crowd, peers: &[usize]) -> std::io::Result<()> {
    peers.iter().try_for_each(|peer| std::fs::remove_dir_all(state_of(&crowd.directory(*peer))))
}

/// A backup in a directory, and the commands for it.
struct Backup<'a> {
    crowd: &'a Crowd,
    program: &'a Path,
    name: &'static str,
    directory: PathBuf,
    key_file: Option<PathBuf>,
}

impl<'a> Backup<'a> {
    fn new(crowd: &'a Crowd, place: &'a Place, name: &'static str) -> Self {
        let directory = place.directory.join(format!("backup-{name}"));
        Self { crowd, program: &place.program, name, directory, key_file: None }
    }

    fn with_new_key(self) -> Result<Self> {
        let output = Command::new(self.program).args(["backup", "key"]).output()?;
        ensure!(output.status.success(), "`backup key` fails: {}", String::from_utf8_lossy(&output.stderr));
        let key_file = self.directory.with_extension("key");
        std::fs::write(&key_file, output.stdout)?;
        Ok(Self { key_file: Some(key_file), ..self })
    }

    /// Writes the first backup of the origin.
    async fn write(&self, count: u64) -> Result<Value> {
        let (report, cost) = self.run(ORIGIN, "write").await?;
        ensure!(report["newTransactions"] == count, "the backup has not got {count} transactions: {report}");
        print_progress(&format!("{count} held: write {} {}", self.name, cost.describe(count)));
        Ok(cost.describe(count))
    }

    /// Restores into an empty peer, and deletes that.
    async fn restore(&self, count: u64) -> Result<Value> {
        let peer = self.crowd.start(RESTORED)?;
        let mut client = growth::await_serving(&peer).await?;
        let (report, cost) = self.run(RESTORED, "restore").await?;
        let held = client::status(&mut client).await?.transactions;
        ensure!(
            report["stored"] == count && held == count,
            "the peer holds {held} of {count} transactions: {report}"
        );
        let mut figures = cost.describe(count);
        figures["peerMemoryPeakMiB"] = json!(mib(memory(peer.pid())?.1));
        print_progress(&format!("{count} held: restore {} {figures}", self.name));
        drop(peer);
        delete_stores(self.crowd, &[RESTORED])?;
        Ok(figures)
    }

    /// Runs `backup VERB` at a peer, and returns its report.
    async fn run(&self, peer: usize, verb: &str) -> Result<(Value, Cost)> {
        let output = tempfile::NamedTempFile::new()?;
        let mut command = Command::new(self.program);
        command.arg("--api").arg(format!("unix:{}", socket(&self.crowd.directory(peer)).display()));
        command.args(["backup", verb, "--output=json"]).arg(&self.directory);
        if let Some(key_file) = &self.key_file {
            command.arg("--key-file").arg(key_file);
        } else if verb == "write" {
            command.arg("--key-file=none");
        }
        let (status, cost) = Cost::measure(command.stdout(output.reopen()?)).await?;
        let text = std::fs::read_to_string(output)?;
        ensure!(status.success(), "`backup {verb}` fails ({status}): {text}");
        Ok((
            serde_json::from_str(&text).with_context(|| format!("`backup {verb}` prints no JSON: {text}"))?,
            cost,
        ))
    }
}

/// The files below a directory, each with the time of its last change.
fn list_files(directory: &Path) -> Result<Vec<(PathBuf, std::time::SystemTime)>> {
    files_below(directory)?.into_iter().map(|(path, metadata)| Ok((path, metadata.modified()?))).collect()
}
