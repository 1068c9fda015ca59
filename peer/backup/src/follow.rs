//! The command `backup write`: one run, or with `--follow` one after another. It tells the peer how each has ended.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use serde::Serialize;
use sorcha_cli::{Console, Failure, Format, escape, text};
use sorcha_client::{Ask, Client};
use sorcha_proto::v1::BackupReport;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::calls::describe;
use crate::clock::Clock;
use crate::location::Address;
use crate::options::{DeletionArgs, LocationArgs};
use crate::peer_port::PeerPort;
use crate::restore::{InitialRestore, InitialRestoreArgs};
use crate::verdict::describe_finding;
use crate::write::{Copied, LEASE_CHECK_INTERVAL, Outcome, Writer, WriterOptions};

/// The first and the longest pause after a failed run.
const RETRY_MIN: Duration = Duration::from_secs(1);
const RETRY_MAX: Duration = Duration::from_secs(15);
/// How often a single run looks at the location while it waits for another network's lease to end.
const WAIT_INTERVAL: Duration = Duration::from_secs(2);
/// A report is repeated so often, because a peer that restarts forgets it.
const REPORT_INTERVAL: Duration = Duration::from_secs(5);
/// Shortest time between two reports.
const REPORT_PAUSE: Duration = Duration::from_millis(250);
/// Heading of the options with which an operator runs the writer.
const OPERATOR_OPTIONS: &str = "Options used by the operator";

/// `backup write`.
#[derive(Debug, Args)]
pub struct WriteArgs {
    #[command(flatten)]
    location: LocationArgs,
    /// Keep backing up until SIGTERM or SIGINT, and retry after errors
    #[arg(long)]
    follow: bool,
    /// Interval between backup runs with --follow
    #[arg(long, value_name = "TIME", value_parser = text::duration, default_value = "1m", requires = "follow")]
    every: Duration,
    #[command(flatten)]
    deletion: DeletionArgs,
    /// Connect to the peer's TLS port instead of its local API. To restore expired or revoked transactions, repeat this option for the
    /// other peers, so that they accept those transactions. Only the first peer is backed up
    #[arg(long, value_name = "NAME=HOST:PORT", requires = "certificates", help_heading = OPERATOR_OPTIONS)]
    peer_port: Vec<PeerPort>,
    /// Directory with tls.crt, tls.key and ca.crt for --peer-port
    #[arg(long, value_name = "DIR", requires = "peer_port", help_heading = OPERATOR_OPTIONS)]
    certificates: Option<PathBuf>,
    /// Any text that tells this network from a copy with the same names and certificate authority. The operator uses the manifest's UID
    #[arg(long, value_name = "ID", env = "SORCHA_BACKUP_NETWORK_INSTANCE", help_heading = OPERATOR_OPTIONS)]
    network_instance: Option<String>,
    #[command(flatten, next_help_heading = OPERATOR_OPTIONS)]
    restore: InitialRestoreArgs,
}

/// The output of one run.
#[derive(Serialize)]
struct RunOutput {
    #[serde(flatten)]
    copied: Copied,
    #[serde(flatten)]
    report: BackupReport,
}

/// One `backup write`.
struct Session<'a, A> {
    ask: &'a A,
    args: &'a WriteArgs,
    restore: InitialRestore<'a>,
    report: watch::Sender<BackupReport>,
}

/// `backup write`.
pub(crate) async fn write(
    ask: &impl Ask,
    args: &WriteArgs,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    args.restore.check()?;
    let every = (args.follow && !args.restore.is_restore_only()).then_some(args.every);
    let report = BackupReport {
        location: args.location.address.to_string(),
        every_ms: every.unwrap_or_default().as_millis() as u64,
        encrypted: args.location.key_file.is_some(),
        ..BackupReport::default()
    };
    let restore =
        InitialRestore::new(&args.restore, &args.location, &args.peer_port, args.certificates.as_deref());
    let session = Session { ask, args, restore, report: watch::Sender::new(report) };
    let options =
        WriterOptions { deletion: args.deletion, network_instance: args.network_instance.clone(), every };
    let mut writer = Writer::new(options, Clock::default());
    if !args.follow {
        return session.write_once(&mut writer, console).await;
    }
    tokio::select! {
        () = sorcha_cli::runtime::stop_signal()? => Ok(()),
        () = session.keep_reporting() => Ok(()),
        failed = session.follow(&mut writer, console) => failed,
    }
}

impl<A: Ask> Session<'_, A> {
    async fn connect(&self) -> Result<Client, Failure> {
        match (self.args.peer_port.first(), &self.args.certificates) {
            (Some(peer), Some(certificates)) => peer.connect(certificates).await,
            _ => self.ask.connect().await,
        }
    }

    /// A peer that does not get this report gets the next one.
    async fn send_report(&self) {
        let Ok(client) = self.connect().await else { return };
        let mut report = prepare_report(&self.report, &Clock::default());
        let sending = async {
            // A peer before 0.3.0 shows no problems, but only the fault.
            if report.fault.is_empty()
                && let Some(problem) = report.problems.first().map(describe_finding)
                && describe(&client, 0).await.is_ok_and(|source| source.behind_for_ms.is_none())
            {
                report.fault = problem;
            }
            client.backup().report(report).await
        };
        let _lost = timeout(client.timeout(), sending).await;
    }

    async fn keep_reporting(&self) {
        let mut changes = self.report.subscribe();
        loop {
            changes.mark_unchanged();
            self.send_report().await;
            sleep(REPORT_PAUSE).await;
            let _unchanged = timeout(REPORT_INTERVAL, changes.changed()).await;
        }
    }

    /// Returns whether the fault is another than that of the last run.
    fn set_fault(&self, fault: String) -> bool {
        self.report.send_if_modified(|report| {
            report.awaits_roots = Some(self.restore.take_wait_for_roots());
            std::mem::replace(&mut report.fault, fault) != report.fault
        })
    }

    /// Reports a fault, and prints it unless the last run had the same.
    fn show_fault(&self, fault: &str, console: &mut Console<'_>) -> Result<(), Failure> {
        if self.set_fault(fault.to_owned()) {
            writeln!(console.err, "{}: {}", console.program, escape::text(fault))?;
        }
        Ok(())
    }

    /// Backs up once. Fails if the backup is not whole afterwards.
    async fn write_once(&self, writer: &mut Writer, console: &mut Console<'_>) -> Result<(), Failure> {
        let result = loop {
            match Box::pin(self.run(writer)).await {
                Ok(Outcome::Written(copied)) => break Ok(copied),
                Ok(Outcome::Waiting(reason)) => self.show_fault(&reason, console)?,
                Err(failure) => break Err(failure),
            }
            sleep(WAIT_INTERVAL).await;
        };
        self.set_fault(result.as_ref().err().map(ToString::to_string).unwrap_or_default());
        self.send_report().await;
        let copied = result?;
        self.announce_new_backup(writer, console)?;
        self.print_run(copied, console)?;
        self.print_findings(&mut Vec::new(), console)?;
        if self.report.borrow().problems.is_empty() {
            return Ok(());
        }
        let address = &self.args.location.address;
        Err(Failure::Failed(format!("the peer was backed up, but {address} has problems")))
    }

    /// Ends only if the output is closed. Prints a fault once, and otherwise only what has changed.
    async fn follow(&self, writer: &mut Writer, console: &mut Console<'_>) -> Result<(), Failure> {
        let (mut pause, mut shown_state, mut shown_findings) = (RETRY_MIN, None, Vec::new());
        loop {
            let next_run = Instant::now() + self.args.every;
            let fault = match Box::pin(self.run(writer)).await {
                Ok(Outcome::Written(copied)) => {
                    self.announce_new_backup(writer, console)?;
                    let has_recovered = self.set_fault(String::new());
                    let state = {
                        let report = self.report.borrow();
                        Some((report.pending_erasures, list_findings(&report)))
                    };
                    let is_news = state != shown_state || has_recovered || copied.changed;
                    if is_news && !self.args.restore.is_restore_only() {
                        self.print_run(copied, console)?;
                        self.print_findings(&mut shown_findings, console)?;
                    }
                    (pause, shown_state) = (RETRY_MIN, state);
                    self.keep_lease_until(next_run, writer).await;
                    continue;
                }
                Ok(Outcome::Waiting(reason)) => reason,
                Err(failure) => failure.to_string(),
            };
            self.show_fault(&fault, console)?;
            sleep(pause.min(self.args.every)).await;
            pause = (2 * pause).min(RETRY_MAX);
        }
    }

    /// Waits for the next run. Returns early if the lease cannot be renewed, so that a run finds and reports the cause.
    async fn keep_lease_until(&self, next_run: Instant, writer: &mut Writer) {
        while Instant::now() + LEASE_CHECK_INTERVAL < next_run {
            sleep(LEASE_CHECK_INTERVAL).await;
            let (Ok(location), Ok(client)) = (self.args.location.open(), self.connect().await) else {
                return;
            };
            if !Box::pin(writer.renew_lease(&location, &client)).await.unwrap_or(false) {
                return;
            }
        }
        sleep_until(next_run).await;
    }

    async fn run(&self, writer: &mut Writer) -> Result<Outcome, Failure> {
        let client = self.connect().await?;
        if self.args.restore.is_restore_only() {
            Box::pin(self.restore.run(&client, &self.report)).await?;
            return Ok(Outcome::Written(Copied::default()));
        }
        // Opening reads the credentials and keys again.
        let location = self.args.location.open()?;
        writer.prepare(&location, &client).await?;
        Box::pin(self.restore.run(&client, &self.report)).await?;
        let mut report = self.report.borrow().clone();
        let outcome = writer.run(&location, &client, &mut report).await;
        self.report.send_replace(report);
        outcome
    }

    /// Reveals a mistyped location. It prints only on a terminal, because cron mails what a job prints.
    fn announce_new_backup(&self, writer: &mut Writer, console: &mut Console<'_>) -> Result<(), Failure> {
        if writer.take_new_backup() && console.progress {
            let mut address = self.args.location.address.clone();
            if let Address::Directory(path) = &mut address
                && let Ok(absolute) = std::path::absolute(path.as_path())
            {
                *path = absolute;
            }
            let address = escape::text(&address.to_string());
            writeln!(console.err, "{}: started a new backup in {address}", console.program)?;
        }
        Ok(())
    }

    fn print_run(&self, copied: Copied, console: &mut Console<'_>) -> Result<(), Failure> {
        let report = self.report.borrow().clone();
        match self.ask.output() {
            Format::Table => {}
            format if self.args.follow => return console.stream_value(format, &RunOutput { copied, report }),
            format => return console.value(format, &RunOutput { copied, report }),
        }
        let time = match report.completed_unix_ms {
            0 => "an unknown time".to_owned(),
            unix_ms => text::second(unix_ms),
        };
        let news = match copied {
            Copied { changed: false, .. } => "nothing has changed".to_owned(),
            Copied { new_transactions, new_bytes, .. } => {
                format!("{new_transactions} are new, {}", text::bytes(new_bytes))
            }
        };
        writeln!(
            console.out,
            "{} has {} transactions of this peer as of {time}; {news}",
            escape::text(&report.location),
            report.transactions
        )?;
        if report.pending_erasures > 0 {
            writeln!(
                console.out,
                "{} erasures wait for their delay; until then it keeps the bodies that it has.",
                report.pending_erasures
            )?;
        }
        Ok(console.out.flush()?)
    }

    /// Prints the warnings and problems that are not among those `shown` last time. Other formats have them in the report.
    fn print_findings(&self, shown: &mut Vec<String>, console: &mut Console<'_>) -> Result<(), Failure> {
        let lines = list_findings(&self.report.borrow());
        if self.ask.output() == Format::Table {
            for line in lines.iter().filter(|line| !shown.contains(line)) {
                writeln!(console.err, "{}: {}", console.program, escape::text(line))?;
            }
        }
        *shown = lines;
        Ok(())
    }
}

/// The report to send. It never repeats a time from a clock that was ahead, so the peer keeps the time that it has corrected.
fn prepare_report(report: &watch::Sender<BackupReport>, clock: &Clock) -> BackupReport {
    report.send_if_modified(|report| {
        clock.forget_if_future(&mut report.completed_unix_ms);
        false
    });
    report.borrow().clone()
}

/// A line for each warning and problem of a report.
fn list_findings(report: &BackupReport) -> Vec<String> {
    let lacking = report.lacking_registers.iter().map(|register| {
        format!("warning: register {register} is no longer backed up: this peer was removed from it")
    });
    let warnings = report.warnings.iter().map(|finding| format!("warning: {}", describe_finding(finding)));
    let problems = report.problems.iter().map(|finding| format!("problem: {}", describe_finding(finding)));
    lacking.chain(warnings).chain(problems).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_of_a_run_is_not_repeated_after_the_clock_was_set_back() {
        let report = watch::Sender::new(BackupReport { completed_unix_ms: 5_000, ..BackupReport::default() });
        let send_at = |now_unix_ms: u64| prepare_report(&report, &Clock::new(move || now_unix_ms));
        assert_eq!([5_000, 1_000, 6_000].map(send_at).map(|sent| sent.completed_unix_ms), [5_000, 0, 0]);
    }
}
