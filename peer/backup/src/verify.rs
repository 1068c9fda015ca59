//! The command `backup verify`: reads every object, checks hashes and signatures by the roots in the backup,
//! and prints the verdict.

use sorcha_cli::{Cell, Console, Failure, Format, escape, text};

use crate::objects::Repository;
use crate::progress::Progress;
use crate::verdict::{Evidence, SeriesSummary, Verdict, describe_finding, judge};

/// Gathers all evidence that a location offers.
pub(crate) async fn examine(repository: &Repository) -> Result<Evidence, Failure> {
    let mut evidence = Evidence::read_existing(repository).await?;
    let mut progress = Progress::start();
    evidence.check_contents(repository, |message| progress.show(&escape::text(&message))).await?;
    evidence.search_overwritten(repository).await?;
    // Only the writer knows the erasure delay, so an erasure is due here once a writer has recorded it as
    // due.
    evidence.search_erased(repository, 0).await?;
    Ok(evidence)
}

/// `backup verify`.
pub(crate) async fn verify(
    repository: &Repository,
    format: Format,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let mut evidence = examine(repository).await?;
    evidence.read_locks(repository, text::now_unix_ms()).await;
    let verdict = judge(&evidence);
    if format == Format::Table { print(&verdict, console) } else { console.value(format, &verdict) }?;
    if verdict.is_whole() {
        return Ok(());
    }
    Err(Failure::Failed(format!("{repository} is not whole: follow the advice for each problem")))
}

fn print(verdict: &Verdict, console: &mut Console<'_>) -> Result<(), Failure> {
    let row = |series: &SeriesSummary| {
        let counts =
            [series.registers, series.erasures, series.cursors].map(|count| Cell::new(count.to_string()));
        let changed =
            if series.changed_unix_ms == 0 { "-".to_owned() } else { text::second(series.changed_unix_ms) };
        let first = [&series.peer, &changed, &series.transactions.to_string(), &text::bytes(series.bytes)]
            .map(Cell::new);
        first.into_iter().chain(counts).collect()
    };
    console.table(
        &["PEER", "LAST CHANGE", "TRANSACTIONS", "SIZE", "PRIVATE REGISTERS", "ERASURES", "CURSORS"],
        verdict.series.iter().map(row),
    )?;
    for warning in &verdict.warnings {
        console.warn(&describe_finding(warning));
    }
    for (word, findings) in [("note", &verdict.notes), ("problem", &verdict.problems)] {
        for finding in findings {
            writeln!(console.out, "{word}: {}", escape::text(&describe_finding(finding)))?;
        }
    }
    if verdict.is_whole() {
        writeln!(console.out, "The backup is whole.")?;
    }
    Ok(())
}
