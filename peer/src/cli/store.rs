//! The commands `store check`, `stats`, `repair` and `import`, for the state directory of a stopped peer.
//! `sorcha_peer_store` does the work; this module prints its reports.

use std::path::Path;

use sorcha_cli::confirm::{ConfirmArgs, Effect};
use sorcha_cli::{Console, Failure, Format, escape, progress, text};
use sorcha_peer_store::{
    CheckReport, ImportProgress, OpenError, RepairReport, StatsReport, check, has_store, import, read_stats,
    repair,
};

pub(super) fn check_store(
    directory: &Path,
    format: Format,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let report = access(directory, check)?;
    if format == Format::Table {
        table(&report, console)?;
    } else {
        console.value(format, &report)?;
    }
    let faults = report.faults.len() as u64 + report.faults_unlisted;
    if faults == 0 {
        return Ok(());
    }
    let file = report.file.display();
    let faults = if faults == 1 { "1 fault".to_owned() } else { format!("{faults} faults") };
    Err(Failure::Failed(format!(
        "{file} has {faults}: start the peer or run `sorcha-peer store repair` to repair it; lost transactions are fetched from other peers"
    )))
}

pub(super) fn show_stats(directory: &Path, format: Format, console: &mut Console<'_>) -> Result<(), Failure> {
    let report = access(directory, read_stats)?;
    if format != Format::Table {
        return console.value(format, &report);
    }
    let StatsReport { transactions, position, incarnation, certificates, records, .. } = report;
    let span = match report.oldest_unix_ms {
        0 => String::new(),
        oldest => format!("{} to {}", text::second(oldest), text::second(report.newest_unix_ms)),
    };
    let floor = match report.floor_unix_ms {
        0 => "nothing".to_owned(),
        floor => format!("transactions published before {}", text::second(floor)),
    };
    let outbox = match report.outbox {
        0 => String::new(),
        outbox => format!("{outbox}, which no other peer is known to hold"),
    };
    let private = match (report.registers, report.private_transactions) {
        (0, 0) => String::new(),
        (registers, held) => format!(
            "{registers} registers with {held} transactions, which take {}",
            text::bytes(report.private_bytes)
        ),
    };
    let set_aside = match report.set_aside_transactions {
        0 => String::new(),
        count => format!("{count}, whose origins may not write to their registers"),
    };
    let lines = [
        ("file", format!("{}, layout {}", report.file.display(), report.format)),
        ("on disk", text::bytes(report.bytes)),
        ("transactions", format!("{transactions}, which take {}", text::bytes(report.live_bytes))),
        ("private", private),
        ("set aside", set_aside),
        ("outbox", outbox),
        ("published", span),
        ("removed", floor),
        ("position", position.to_string()),
        ("incarnation", incarnation.to_string()),
        ("certificates", certificates.to_string()),
        ("peers", records.to_string()),
    ];
    console.fields(14, &lines)?;
    for cursor in &report.cursors {
        let name = escape::text(&cursor.name);
        writeln!(console.out, "{:<13} {name} at {}, {} behind", "cursor", cursor.position, cursor.behind)?;
    }
    Ok(())
}

/// Only a dry run has figures, because they take a pass over the whole store. `verb` says what happens to the
/// store.
fn is_dry_run(
    directory: &Path,
    verb: &str,
    confirm: ConfirmArgs,
    console: &mut Console<'_>,
) -> Result<bool, Failure> {
    let mut action = format!("{verb} the store in {}, keeping only its intact records", directory.display());
    if confirm.dry_run {
        let report = access(directory, check)?;
        let transactions = text::count(report.transactions, "transaction");
        let faults = text::count(report.faults.len() as u64 + report.faults_unlisted, "fault");
        action = format!("{action}; it has {transactions} and {faults}");
    }
    Ok(confirm.confirm(console, &Effect::new(action))?.is_dry_run())
}

pub(super) fn repair_store(
    directory: &Path,
    confirm: ConfirmArgs,
    format: Format,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    if is_dry_run(directory, "rewrite", confirm, console)? {
        return Ok(());
    }
    print_repair(&access(directory, repair)?, format, console)
}

pub(super) fn import_store(
    directory: &Path,
    via: Option<&Path>,
    confirm: ConfirmArgs,
    format: Format,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    if is_dry_run(directory, "convert", confirm, console)? {
        return Ok(());
    }
    let line = progress::spinner("reading the store");
    let mut show = |progress| {
        line.set_message(match progress {
            ImportProgress::Copied(copied, Some(total)) => format!("{copied} of {total} transactions copied"),
            ImportProgress::Copied(copied, None) => format!("{copied} transactions copied"),
            ImportProgress::Verifying => "verifying the new store".to_owned(),
        });
    };
    let report = access(directory, |directory| import(directory, via, &mut show));
    line.finish_and_clear();
    print_repair(&report?, format, console)
}

/// Fails after a loss, although the store can be used.
fn print_repair(report: &RepairReport, format: Format, console: &mut Console<'_>) -> Result<(), Failure> {
    if format == Format::Table {
        repair_table(report, console)?;
    } else {
        console.value(format, report)?;
    }
    if !report.has_loss() {
        return Ok(());
    }
    Err(Failure::Failed(format!(
        "{} has lost {}: start the peer, which fetches from other peers what they hold",
        report.file.display(),
        report.lost_text()
    )))
}

fn repair_table(report: &RepairReport, console: &mut Console<'_>) -> Result<(), Failure> {
    for lost in &report.lost {
        let id = lost.id.as_deref().unwrap_or("unknown id");
        writeln!(console.out, "position {}: {id}: {}", lost.position, escape::text(&lost.message))?;
    }
    if report.lost_unlisted > 0 {
        writeln!(console.out, "and {} more", report.lost_unlisted)?;
    }
    for note in &report.notes {
        writeln!(console.out, "{}", escape::text(note))?;
    }
    let earlier = report.missing.saturating_sub(report.lost.len() as u64 + report.lost_unlisted);
    if earlier > 0 {
        writeln!(console.out, "still missing from earlier damage: {earlier}")?;
    }
    let RepairReport { transactions, bytes_before, bytes, .. } = *report;
    let file = report.file.display();
    let before = text::bytes(bytes_before);
    let now = text::bytes(bytes);
    writeln!(
        console.out,
        "{file} holds {transactions} valid transactions; its size was {before} and is {now}"
    )?;
    if let Some(aside) = &report.set_aside {
        writeln!(console.out, "the damaged file is kept as {}", aside.display())?;
    }
    if let Some(aside) = &report.journal_set_aside {
        writeln!(console.out, "the damaged journal is kept as {}", aside.display())?;
    }
    Ok(())
}

/// The libraries of the store panic on some kinds of damage. The store reports that, so the message of the
/// panic is suppressed.
fn access<T>(directory: &Path, work: impl FnOnce(&Path) -> Result<T, OpenError>) -> Result<T, Failure> {
    let hook = std::panic::take_hook();
    std::panic::set_hook(Box::new(|_| {}));
    let result = work(directory);
    std::panic::set_hook(hook);
    result.map_err(|error| {
        let inner = directory.join("state");
        match error {
            OpenError::Missing(_) if has_store(&inner) => {
                Failure::Usage(format!("{error}; there is one in {}", inner.display()))
            }
            OpenError::Missing(_) => Failure::usage(error),
            _ => Failure::failed(error),
        }
    })
}

fn table(report: &CheckReport, console: &mut Console<'_>) -> Result<(), Failure> {
    for fault in &report.faults {
        writeln!(console.out, "{}", escape::text(&fault.message))?;
    }
    if report.faults_unlisted > 0 {
        writeln!(console.out, "and {} more", report.faults_unlisted)?;
    }
    if report.faults.is_empty() {
        let file = report.file.display();
        let transactions = report.transactions;
        let bodies = text::bytes(report.body_bytes);
        writeln!(
            console.out,
            "{file} has no faults: {transactions} transactions with {bodies} of bodies, {} on disk",
            text::bytes(report.bytes)
        )?;
    }
    Ok(())
}
