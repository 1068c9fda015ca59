//! Prints what `verify` finds: each faulty line as soon as it is read, and at the end the missing numbers,
//! the verdict, and what the file cannot prove. With `--output json`, each finding is one line.

use serde::Serialize;
use sorcha_cli::text::{count, second};
use sorcha_cli::{Cell, Console, Failure, Format, escape};
use sorcha_client::meter::Meter;

use crate::args::VerifyArgs;
use crate::line::LineFault;
use crate::tally::{MissingNumbers, SeriesSummary, Tally};

#[derive(Serialize)]
#[serde(tag = "kind", rename_all = "camelCase", rename_all_fields = "camelCase")]
enum Finding<'a> {
    Invalid { first_line: u64, last_line: u64, reason: String },
    WithoutBody { first_line: u64, last_line: u64 },
    Missing(MissingNumbers<'a>),
    Summary(&'a Summary<'a>),
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Summary<'a> {
    /// Whether the command exits with 0.
    accepted: bool,
    #[serde(flatten)]
    counts: Counts,
    series: Vec<&'a SeriesSummary>,
    keys: Vec<KeySummary<'a>>,
    cannot_prove: Vec<&'static str>,
    /// What the verdict calls the signers.
    #[serde(skip)]
    signers: &'a str,
}

#[derive(Clone, Copy, Default, Serialize)]
#[serde(rename_all = "camelCase")]
struct Counts {
    /// The valid lines.
    transactions: u64,
    invalid_lines: u64,
    missing_numbers: u64,
    without_body: u64,
    unnumbered: u64,
    out_of_order: u64,
}

#[derive(Serialize)]
struct KeySummary<'a> {
    origin: &'a str,
    key: &'a str,
    transactions: u64,
}

/// Consecutive lines with the same finding, which are printed as one. A wrong root would otherwise fill the
/// screen.
struct LineRange {
    first_line: u64,
    last_line: u64,
    /// `None`: the lines are valid, but have no body.
    fault: Option<LineFault>,
}

pub(crate) struct Report<'a, 'console> {
    args: &'a VerifyArgs,
    format: Format,
    console: &'a mut Console<'console>,
    meter: Meter,
    unprinted: Option<LineRange>,
    counts: Counts,
}

impl<'a, 'console> Report<'a, 'console> {
    pub(crate) fn new(args: &'a VerifyArgs, format: Format, console: &'a mut Console<'console>) -> Self {
        let meter = Meter::start(console.progress, "lines checked", None);
        Self { args, format, console, meter, unprinted: None, counts: Counts::default() }
    }

    /// Takes the fault of a line, or whether the valid line has a body.
    pub(crate) fn note_line(&mut self, line: u64, has_body: Result<bool, LineFault>) -> Result<(), Failure> {
        self.meter.set(line);
        self.counts.transactions += u64::from(has_body.is_ok());
        self.counts.invalid_lines += u64::from(has_body.is_err());
        self.counts.without_body += u64::from(has_body == Ok(false));
        if has_body == Ok(true) {
            return self.print_unprinted();
        }
        let fault = has_body.err();
        match &mut self.unprinted {
            Some(range) if range.fault == fault && range.last_line + 1 == line => range.last_line = line,
            _ => {
                self.print_unprinted()?;
                self.unprinted = Some(LineRange { first_line: line, last_line: line, fault });
            }
        }
        Ok(())
    }

    /// Prints the rest, and fails unless the file is accepted. With `has_one_domain`, all roots are of one
    /// organisation, so that a peer's name identifies the peer.
    pub(crate) fn finish(mut self, tally: &Tally, has_one_domain: bool) -> Result<(), Failure> {
        self.print_unprinted()?;
        // This removes the progress line.
        self.meter = Meter::start(false, "", None);
        for missing in tally.find_missing() {
            self.counts.missing_numbers =
                self.counts.missing_numbers.saturating_add(missing.last - missing.first + 1);
            self.print(&Finding::Missing(missing))?;
        }
        let refusal = self.find_refusal();
        let mut signers = tally.keys.keys().map(|(signer, _)| signer);
        let only_signer = signers.next().filter(|first| signers.all(|other| other == *first));
        let keys = tally.keys.iter();
        let summary = Summary {
            accepted: refusal.is_none(),
            counts: Counts { unnumbered: tally.unnumbered, out_of_order: tally.out_of_order, ..self.counts },
            series: tally.list_series(),
            keys: keys
                .map(|((signer, key), count)| KeySummary {
                    origin: signer.as_str(),
                    key,
                    transactions: *count,
                })
                .collect(),
            cannot_prove: self.list_limits(),
            signers: match only_signer {
                Some(signer) if has_one_domain => signer.peer(),
                Some(signer) => signer.as_str(),
                None => "their origins",
            },
        };
        self.print(&Finding::Summary(&summary))?;
        refusal.map_or(Ok(()), |refusal| Err(Failure::Failed(format!("{} {refusal}", self.args.file_name()))))
    }

    fn find_refusal(&self) -> Option<String> {
        let Counts { transactions, invalid_lines, missing_numbers, .. } = self.counts;
        if invalid_lines > 0 {
            Some(format!("has {}: do not rely on this file", count(invalid_lines, "invalid line")))
        } else if transactions == 0 {
            Some("has no transactions, and proves nothing".to_owned())
        } else if missing_numbers > 0 && !self.args.allow_incomplete {
            let numbers = count(missing_numbers, "number");
            Some(format!("lacks {numbers}: ask for a complete export, or add --allow-incomplete"))
        } else {
            None
        }
    }

    /// What this file cannot prove, however valid its lines are.
    fn list_limits(&self) -> Vec<&'static str> {
        let limits = [
            (true, "that nothing was cut off at either end, or between two starts of a peer"),
            (true, "that no other peer or register was left out"),
            (self.counts.without_body > 0, "why a body is absent"),
            (true, "that a signer's key was not stolen, and that its clock was right"),
            (
                self.args.pins.is_empty(),
                "that the holder of the CA has not certified another key under a signer's name: --pin rules that out",
            ),
        ];
        limits.into_iter().filter_map(|(applies, limit)| applies.then_some(limit)).collect()
    }

    fn print_unprinted(&mut self) -> Result<(), Failure> {
        let Some(LineRange { first_line, last_line, fault }) = self.unprinted.take() else { return Ok(()) };
        self.print(&match fault {
            Some(fault) => Finding::Invalid { first_line, last_line, reason: fault.to_string() },
            None => Finding::WithoutBody { first_line, last_line },
        })
    }

    /// Goes on if the reader has closed the output, as `head` does, because the exit code is the verdict.
    fn print(&mut self, finding: &Finding<'_>) -> Result<(), Failure> {
        let printed = self.meter.suspend(|| match self.format {
            Format::Table => print_for_people(finding, self.console),
            Format::Json | Format::Yaml => self.console.stream_value(self.format, finding),
        });
        match printed {
            Err(Failure::OutputClosed) => Ok(()),
            printed => printed,
        }
    }
}

fn print_for_people(finding: &Finding<'_>, console: &mut Console<'_>) -> Result<(), Failure> {
    let text = match finding {
        Finding::Invalid { first_line, last_line, reason } => {
            format!("{}: {reason}", name_range("line", *first_line, *last_line))
        }
        Finding::WithoutBody { first_line, last_line } => {
            format!("{}: no body", name_range("line", *first_line, *last_line))
        }
        Finding::Missing(MissingNumbers { origin, register, first, last, between_lines, .. }) => {
            let numbers = name_range("number", *first, *last);
            let [before, after] = between_lines;
            format!(
                "missing between lines {before} and {after}: {numbers} of {origin} in register '{register}'"
            )
        }
        Finding::Summary(summary) => return print_summary(summary, console),
    };
    Ok(writeln!(console.out, "{}", escape::text(&text))?)
}

/// `line 7`, `lines 7 to 9`.
fn name_range(noun: &str, first: u64, last: u64) -> String {
    if first == last { format!("{noun} {first}") } else { format!("{noun}s {first} to {last}") }
}

fn print_summary(summary: &Summary<'_>, console: &mut Console<'_>) -> Result<(), Failure> {
    if summary.counts.transactions == 0 {
        return Ok(());
    }
    writeln!(console.out, "{}\n", word_verdict(summary.counts, summary.signers))?;
    if !summary.series.is_empty() {
        let rows = summary.series.iter().map(|series| {
            let numbers = format!("{} to {}", series.first, series.last);
            let [earliest, latest] = [series.earliest_unix_ms, series.latest_unix_ms].map(second);
            [&series.origin, &series.register, &numbers, &earliest, &latest].map(Cell::new).into()
        });
        console.table(&["ORIGIN", "REGISTER", "NUMBERS", "EARLIEST", "LATEST"], rows)?;
        writeln!(console.out)?;
    }
    let rows = summary.keys.iter();
    let rows = rows.map(|key| [key.origin, key.key, &key.transactions.to_string()].map(Cell::new).into());
    console.table(&["ORIGIN", "KEY", "TRANSACTIONS"], rows)?;
    writeln!(console.out, "\nThe file cannot prove:")?;
    summary.cannot_prove.iter().try_for_each(|limit| Ok(writeln!(console.out, "- {limit}")?))
}

fn word_verdict(counts: Counts, signers: &str) -> String {
    let Counts { transactions, invalid_lines, missing_numbers, without_body, unnumbered, out_of_order } =
        counts;
    let by_number = |number: u64, one: &'static str, many: &'static str| if number == 1 { one } else { many };
    let state = |number: u64, noun: &str, rest: &str| {
        (number > 0).then(|| format!("{} {} {rest}.", count(number, noun), by_number(number, "is", "are")))
    };
    let signed = format!("as {signers} signed {}", by_number(transactions, "it", "them"));
    let is_unbroken = missing_numbers == 0 && transactions > unnumbered + 1;
    let sentences = [
        state(invalid_lines, "line", "invalid"),
        state(transactions, "transaction", &signed),
        state(missing_numbers, "number", "missing"),
        is_unbroken.then(|| "No number is missing between the first and the last.".to_owned()),
        (without_body > 0).then(|| {
            format!(
                "{} {} no body.",
                count(without_body, "transaction"),
                by_number(without_body, "has", "have")
            )
        }),
        state(unnumbered, "transaction", "not numbered within a register, so a gap there would not show"),
        state(out_of_order, "line", "out of order"),
    ];
    sentences.into_iter().flatten().collect::<Vec<_>>().join(" ")
}
