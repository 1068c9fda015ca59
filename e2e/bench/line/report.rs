//! Formats the figures as two tables: the targets, and every backlog.

use serde_json::Value;

use crate::cases::{Case, Load, Product};
use crate::options::Part;
use crate::targets::{self, DUPLICATE_SHARE_LIMIT, LONG_BACKLOG_SECONDS, SHARE_MIN, TARGETS, Verdict};

/// The columns of a backlog: heading, JSON pointer and decimals.
const COLUMNS: [(&str, &str, usize); 14] = [
    ("orders", "/orders", 0),
    ("body", "/bodyBytes", 0),
    ("missing", "/missing", 0),
    ("B/order", "/bytesPerOrder", 0),
    ("first s", "/firstS", 1),
    ("last s", "/lastS", 1),
    ("TCP kbit", "/tcp/kbit", 0),
    ("share", "/share", 2),
    ("steady", "/steadyShare", 2),
    ("frames", "/frameShare", 2),
    ("duplicates", "/duplicates", 0),
    ("republished", "/republished", 0),
    ("late", "/late", 0),
    ("ack=1 s", "/freshMaxS", 2),
];

pub(crate) fn format_tables(cases: &[Case], results: &Value) -> String {
    let mut sections = Vec::new();
    if cases.iter().any(|case| case.part == Part::Table) {
        sections.push(format_targets(results));
    }
    let backlogs: Vec<&Case> = cases.iter().filter(|case| matches!(case.load, Load::Backlog(_))).collect();
    if !backlogs.is_empty() {
        sections.push(format_backlogs(&backlogs, results));
        sections.push(format!(
            "Every backlog must arrive in order, with none late and under {:.0} % duplicates. In the sweep and the \
             variants,\none of {LONG_BACKLOG_SECONDS} s or more must have a share of {SHARE_MIN} of plain TCP.",
            DUPLICATE_SHARE_LIMIT * 100.0
        ));
    }
    sections.join("\n\n")
}

fn format_targets(results: &Value) -> String {
    let mut rows =
        vec![["", "Sorcha", "NATS", "ratio", "must", "aim", "verdict"].map(str::to_owned).to_vec()];
    for target in &TARGETS {
        let format_limit = |limit: f64| format!("{limit}{}", if target.is_ratio { " times" } else { "" });
        let verdict = match target.judge(results) {
            Verdict::NotRun => "not run",
            Verdict::MustMissed => "MISSED",
            Verdict::AimMissed => "aim missed",
            Verdict::MustMet => "must met",
            Verdict::AimMet => "aim met",
        };
        rows.push(vec![
            target.what.to_owned(),
            format_number(target.find_figure(Product::Sorcha, results), 2),
            format_number(target.find_figure(Product::Nats, results), 2),
            format_number(target.find_ratio(results), 2),
            target.must.map_or_else(|| "report".to_owned(), format_limit),
            format_limit(target.aim),
            verdict.to_owned(),
        ]);
    }
    align_columns(&rows)
}

fn format_backlogs(cases: &[&Case], results: &Value) -> String {
    let headings = ["backlog"].into_iter().chain(COLUMNS.map(|(heading, ..)| heading)).chain(["verdict"]);
    let mut rows = vec![headings.map(str::to_owned).collect()];
    for case in cases {
        let figures = &results[&case.name];
        let faults = targets::list_faults(case, figures);
        let verdict = if !faults.is_empty() {
            format!("MISSED: {}", faults.join(", "))
        } else if case.product == Product::Nats {
            "-".to_owned()
        } else if case.part != Part::Table && targets::is_short(figures) {
            "met, but too short to judge the share".to_owned()
        } else {
            "met".to_owned()
        };
        let cells = COLUMNS.map(|(_, pointer, decimals)| {
            format_number(figures.pointer(pointer).and_then(Value::as_f64), decimals)
        });
        rows.push([case.name.clone()].into_iter().chain(cells).chain([verdict]).collect());
    }
    align_columns(&rows)
}

fn format_number(value: Option<f64>, decimals: usize) -> String {
    value.map_or_else(|| "-".to_owned(), |value| format!("{value:.decimals$}"))
}

/// The first and the last column are text, and the others are numbers.
fn align_columns(rows: &[Vec<String>]) -> String {
    let align_row = |row: &Vec<String>| {
        let cells = row.iter().enumerate().map(|(column, cell)| {
            let width = rows.iter().map(|other| other[column].len()).max().unwrap_or(0);
            match column {
                0 => format!("{cell:<width$}"),
                _ if column + 1 == row.len() => cell.clone(),
                _ => format!("{cell:>width$}"),
            }
        });
        cells.collect::<Vec<_>>().join("  ")
    };
    rows.iter().map(align_row).collect::<Vec<_>>().join("\n")
}
