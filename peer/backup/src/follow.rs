//! The command `backup write`: one run, or with `--follow` one after another. It tells the peer how each has
//! ended. Between two runs, it verifies a part of the backup.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use serde::Serialize;
use sorcha_cli::confirm::ConfirmArgs;
use sorcha_cli::{Console, Failure, Format, escape, text};
use sorcha_client::{Client, PeerConnector};
use sorcha_proto::v1::{BackupLocationRequest, BackupReport};
use tokio::sync::{OnceCell, watch};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::clock::Clock;
use crate::location::{Address, Volume, VolumeWatch};
use crate::objects::compute;
use crate::options::{DeletionArgs, INSTANCE_VARIABLE, LocationArgs};
use crate::peer_port::PeerPort;
use crate::restore::{InitialRestore, InitialRestoreArgs};
use crate::verdict::describe_finding;
use crate::write::{AWAY, Copied, LEASE_CHECK_INTERVAL, Outcome, Writer, WriterOptions, preview_writing};

/// The first and the longest pause after a failed run.
const RETRY_MIN: Duration = Duration::from_secs(1);
const RETRY_MAX: Duration = Duration::from_secs(15);
/// How often a single run looks at the location while it waits for another network's lease to end.
const WAIT_INTERVAL: Duration = Duration::from_secs(2);
/// A report is repeated so often, as a sign of life, and because a peer that restarts may have forgotten it.
pub(crate) const REPORT_INTERVAL: Duration = Duration::from_secs(5);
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
    #[command(flatten)]
    confirm: ConfirmArgs,
    /// Connect to the peer's TLS port instead of its local API. To restore expired or revoked transactions,
    /// repeat this option for the other peers, so that they accept those transactions. Only the first peer is
    /// backed up
    #[arg(long, value_name = "NAME=HOST:PORT", requires = "certificates", help_heading = OPERATOR_OPTIONS)]
    peer_port: Vec<PeerPort>,
    /// Directory with tls.crt, tls.key and ca.crt for --peer-port
    #[arg(long, value_name = "DIR", requires = "peer_port", help_heading = OPERATOR_OPTIONS)]
    certificates: Option<PathBuf>,
    /// Any text that tells this network from a copy with the same names and certificate authority. The
    /// operator uses the manifest's UID
    #[arg(long, value_name = "ID", env = INSTANCE_VARIABLE, help_heading = OPERATOR_OPTIONS)]
    network_instance: Option<String>,
    #[command(flatten, next_help_heading = OPERATOR_OPTIONS)]
    restore: InitialRestoreArgs,
    /// The writer runs within the peer, and prints to its log.
    #[arg(skip)]
    is_configured: bool,
}

#[derive(Serialize)]
struct RunOutput {
    #[serde(flatten)]
    copied: Copied,
    #[serde(flatten)]
    report: BackupReport,
}

/// One `backup write`.
struct Session<'a, A> {
    connector: &'a A,
    args: &'a WriteArgs,
    restore: InitialRestore<'a>,
    report: watch::Sender<BackupReport>,
    /// The report that the peer remembered for the location before this session's first report.
    earlier_report: OnceCell<BackupReport>,
}

/// `backup write`.
pub(crate) async fn write(
    connector: &impl PeerConnector,
    args: &WriteArgs,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    args.restore.check(&args.location.address)?;
    args.location.address.check_not_remote()?;
    let session = Session::new(connector, args);
    if args.confirm.dry_run {
        let retention = args.deletion.retention;
        let previewing = preview_writing(args.confirm, &args.location, retention, session.connect(), console);
        return Box::pin(previewing).await;
    }
    if !args.follow {
        return session.write_once(&mut args.start_writer(), console).await;
    }
    tokio::select! {
        () = sorcha_cli::runtime::stop_signal()? => Ok(()),
        failed = session.follow_and_report(console) => failed,
    }
}

/// As `backup write --follow`, within a peer. It leaves the signals to the peer.
pub(crate) async fn follow_configured(
    connector: &impl PeerConnector,
    location: LocationArgs,
    every: Duration,
    deletion: DeletionArgs,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let args = WriteArgs {
        location,
        follow: true,
        every,
        deletion,
        confirm: ConfirmArgs::default(),
        peer_port: Vec::new(),
        certificates: None,
        network_instance: None,
        restore: InitialRestoreArgs::default(),
        is_configured: true,
    };
    Session::new(connector, &args).follow_and_report(console).await
}

impl WriteArgs {
    /// The interval between runs, if there is more than one.
    fn find_interval(&self) -> Option<Duration> {
        (self.follow && !self.restore.is_restore_only()).then_some(self.every)
    }

    fn start_writer(&self) -> Writer {
        let network_instance = self.network_instance.clone();
        let options =
            WriterOptions { deletion: self.deletion, network_instance, every: self.find_interval() };
        let writer = Writer::new(options, Clock::default());
        // Only the operator uses the peer's port. It checks the manifest, and gives no `none`.
        if self.location.key_file.is_some() || !self.peer_port.is_empty() {
            return writer;
        }
        writer.refusing_new_backup(if self.is_configured { "backup.keyFile" } else { "--key-file" })
    }
}

impl<'a, A: PeerConnector> Session<'a, A> {
    fn new(connector: &'a A, args: &'a WriteArgs) -> Self {
        let report = BackupReport {
            location: args.location.address.to_absolute().to_string(),
            every_ms: args.find_interval().unwrap_or_default().as_millis() as u64,
            encrypted: args.location.key_path().is_some(),
            ..BackupReport::default()
        };
        let restore =
            InitialRestore::new(&args.restore, &args.location, &args.peer_port, args.certificates.as_deref());
        Self { connector, args, restore, report: watch::Sender::new(report), earlier_report: OnceCell::new() }
    }

    async fn follow_and_report(&self, console: &mut Console<'_>) -> Result<(), Failure> {
        tokio::select! {
            () = self.keep_reporting() => Ok(()),
            failed = Box::pin(self.follow(console)) => failed,
        }
    }

    /// Asks the peer only once. The report is empty if the peer does not know the location.
    async fn read_earlier_report(&self, client: &Client) -> &BackupReport {
        let read = || async {
            let request = BackupLocationRequest { location: self.report.borrow().location.clone() };
            let report = client.answer_within(client.timeout(), client.backup().read_report(request)).await;
            report.map_or_default(tonic::Response::into_inner)
        };
        self.earlier_report.get_or_init(read).await
    }

    async fn connect(&self) -> Result<Client, Failure> {
        match (self.args.peer_port.first(), &self.args.certificates) {
            (Some(peer), Some(certificates)) => peer.connect(certificates).await,
            _ => self.connector.connect().await,
        }
    }

    /// A peer that does not get this report gets the next one.
    async fn send_report(&self) {
        let Ok(client) = self.connect().await else { return };
        // This report replaces the earlier one.
        self.read_earlier_report(&client).await;
        let report = prepare_report(&self.report, &Clock::default());
        let _lost = timeout(client.timeout(), client.backup().report(report)).await;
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
        self.set_fault(result.as_ref().err().map_or_default(ToString::to_string));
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
    async fn follow(&self, console: &mut Console<'_>) -> Result<(), Failure> {
        let writer = &mut self.args.start_writer();
        let mut volumes = VolumeWatch::default();
        let mut pause = RETRY_MIN;
        let mut shown_state = None;
        let mut shown_findings = Vec::new();
        loop {
            let next_run = Instant::now() + self.args.every;
            if volumes.is_swapped(self.find_volume().await) {
                // Nothing that the writer knows about the location applies to another disk.
                *writer = self.args.start_writer();
            }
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
                    pause = RETRY_MIN;
                    shown_state = state;
                    Box::pin(self.wait_for_run(next_run, writer, console)).await;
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

    async fn find_volume(&self) -> Option<Volume> {
        let Address::Directory(directory) = self.args.location.address.clone() else { return None };
        compute(move || Volume::find(&directory)).await.ok()?
    }

    /// Verifies and renews the lease until the next run. Returns early if either finds something that a run
    /// must repair or report.
    async fn wait_for_run(&self, next_run: Instant, writer: &mut Writer, console: &mut Console<'_>) {
        while !self.verify(writer, console).await {
            if Instant::now() + LEASE_CHECK_INTERVAL >= next_run {
                sleep_until(next_run).await;
                break;
            }
            sleep(LEASE_CHECK_INTERVAL).await;
            let (Ok(location), Ok(client)) = (self.args.location.open(), self.connect().await) else { break };
            if !Box::pin(writer.renew_lease(&location, &client)).await.unwrap_or(false) {
                break;
            }
        }
    }

    /// Verifies some of the packs that are due. Returns whether the result needs a run.
    async fn verify(&self, writer: &mut Writer, console: &mut Console<'_>) -> bool {
        if !writer.plan_verification() {
            return false;
        }
        // The next run reports a location that cannot be opened.
        let Ok(location) = self.args.location.open_read_only() else { return false };
        let verified = Box::pin(writer.verify(&location)).await;
        for damage in &verified.damage {
            let advice =
                "The writer copies again what the peer still holds. Check the storage with `backup verify`.";
            console.warn(&format!("{damage}. {advice}"));
        }
        verified.needs_run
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
        writer.inherit(self.read_earlier_report(&client).await);
        let mut report = self.report.borrow().clone();
        let outcome = writer.run(&location, &client, &mut report).await;
        self.report.send_replace(report);
        outcome
    }

    /// Reveals a mistyped location. A command prints this only on a terminal, because cron mails what a job
    /// prints.
    fn announce_new_backup(&self, writer: &mut Writer, console: &mut Console<'_>) -> Result<(), Failure> {
        if writer.take_new_backup() && (console.progress || self.args.is_configured) {
            let address = escape::text(&self.report.borrow().location);
            writeln!(console.err, "{}: started a new backup in {address}", console.program)?;
        }
        Ok(())
    }

    fn print_run(&self, copied: Copied, console: &mut Console<'_>) -> Result<(), Failure> {
        let report = self.report.borrow().clone();
        match self.connector.output() {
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

    /// Prints the warnings and problems that are not among those `shown` last time. Other formats have them
    /// in the report.
    fn print_findings(&self, shown: &mut Vec<String>, console: &mut Console<'_>) -> Result<(), Failure> {
        let mut report = self.report.borrow().clone();
        // A machine that is off at night is no fault, and cron mails what a job prints.
        report.warnings.retain(|warning| warning.kind != AWAY || self.args.follow || console.progress);
        let lines = list_findings(&report);
        if self.connector.output() == Format::Table {
            for line in lines.iter().filter(|line| !shown.contains(line)) {
                writeln!(console.err, "{}: {}", console.program, escape::text(line))?;
            }
        }
        *shown = lines;
        Ok(())
    }
}

/// The report to send. It never repeats a time from a clock that was ahead, so the peer keeps the time that
/// it has corrected.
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
