//! Makes docs/reference/metrics.md for `cargo xtask generate`, from the Prometheus metrics that each program's `metrics` command lists.

use std::fmt::Write as _;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Deserializer, Value};

const HEAD: &str = "\
# Metrics

<!-- Made of what `sorcha-peer metrics`, `sorcha-operator metrics` and `sorcha-bridge metrics` print by `cargo xtask generate`; do not edit. -->

What peers, operator and bridges show to Prometheus at `/metrics`. How to scrape them, alerts and dashboards: [monitoring.md](../operating/monitoring.md).

Times are in seconds, sizes in bytes. Labels take a few fixed values, or names of cursors; no figure carries the name of another peer or of a transaction. A histogram has the series
`_bucket`, `_sum` and `_count`.
";

/// Heading of each program's table, and the text below it.
const PROGRAMS: [(&str, &str); 3] = [
    ("A peer", "On port 7452 (`listen.admin`)."),
    ("The operator", "On port 7461. A replica that waits knows no networks."),
    ("A bridge", "On port 8080 (`listen.http`)."),
];

/// The page, from the lists (JSON) that the programs print, one after the other.
pub(crate) fn reference(lists: &str) -> Result<String> {
    let lists: Vec<Value> = Deserializer::from_str(lists).into_iter().collect::<Result<_, _>>()?;
    ensure!(
        lists.len() == PROGRAMS.len(),
        "there are {} lists of metrics, not one of each program",
        lists.len()
    );
    let mut text = HEAD.to_owned();
    for ((title, port), list) in PROGRAMS.iter().zip(&lists) {
        write!(text, "\n## {title}\n\n{port}\n\n| metric | type | meaning |\n|---|---|---|\n")?;
        for metric in list.as_array().context("a program lists no metrics")? {
            let word =
                |field: &str| metric[field].as_str().with_context(|| format!("no {field} in {metric}"));
            let labels: Vec<&str> =
                metric["labels"].as_array().into_iter().flatten().filter_map(Value::as_str).collect();
            let labels = if labels.is_empty() { String::new() } else { format!("{{{}}}", labels.join(",")) };
            let help = word("help")?.replace('|', "\\|");
            writeln!(text, "| `{}{labels}` | {} | {help} |", word("name")?, word("kind")?)?;
        }
    }
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_program_has_a_table() {
        let lists = r#"[{"name":"a_total","kind":"counter","labels":["by","of"],"help":"A | b."}]
            [{"name":"b","kind":"gauge","labels":[],"help":"B."}] []"#;
        let text = reference(lists).expect("both are there");
        assert!(text.contains("| `a_total{by,of}` | counter | A \\| b. |\n\n## The operator\n"), "{text}");
        assert!(text.contains("| `b` | gauge | B. |\n\n## A bridge\n"), "{text}");
        assert!(reference("[]").is_err());
    }
}
