//! Makes docs/reference/metrics.md for `cargo xtask generate`, from the Prometheus metrics that each
//! program's `metrics` command lists.

use std::fmt::Write as _;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Deserializer, Value};

const HEAD: &str = "\
# Metrics

<!-- Made of what `sorcha-peer metrics`, `sorcha-operator metrics` and `sorcha-bridge metrics` print by `cargo xtask generate`; do not edit. -->

This page lists the Prometheus metrics that peers, the operator and bridges serve at `/metrics`. To set up scraping, alerts and dashboards, see [Monitoring](../operating/monitoring.md).

Times are in seconds, and sizes are in bytes. The labels of a metric are shown in braces after its name. No label contains a transaction id. Each histogram has the series
`_bucket`, `_sum` and `_count`.
";

/// Heading of each program's table, and the text below it.
const PROGRAMS: [(&str, &str); 3] = [
    ("A peer", "A peer serves its metrics on port 7452. To change the port, set `listen.admin`."),
    (
        "The operator",
        "The operator serves its metrics on port 7461. Only the leader reports metrics about networks.",
    ),
    ("A bridge", "A bridge serves its metrics on port 8080. To change the port, set `listen.http`."),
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
