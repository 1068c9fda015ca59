//! Makes the Markdown reference of the Helm chart's values from the comments in `values.yaml`, for
//! `cargo xtask generate`.
//!
//! In that file a comment stands right above each value, and each level is indented by two more spaces.

use anyhow::{Result, ensure};

const HEAD: &str = "\
# Helm chart values

<!-- Generated from charts/sorcha-operator/values.yaml by `cargo xtask generate`; do not edit. -->

These values configure the `sorcha-operator` Helm chart. Set them with `helm install --set NAME=VALUE` or `--values FILE`. Helm rejects unknown values. To configure a network, use the [fields of its manifest](manifest-fields.md) instead.

| Value | Description |
|---|---|
";

/// The page: a table of all values that have a comment. Every value of the first level must have one.
pub(crate) fn reference(values: &str) -> Result<String> {
    let mut table = String::from(HEAD);
    let mut above: Vec<&str> = Vec::new();
    let mut comment: Vec<&str> = Vec::new();
    for (at, line) in values.lines().enumerate() {
        let text = line.trim_start();
        if let Some(words) = text.strip_prefix('#') {
            comment.push(words.trim());
            continue;
        }
        let depth = (line.len() - text.len()) / 2;
        let key = text.split_once(':').map(|(key, _)| key).filter(|_| !text.starts_with('-'));
        let meaning = std::mem::take(&mut comment).join(" ");
        let Some(key) = key else { continue };
        above.truncate(depth);
        above.push(key);
        ensure!(
            depth > 0 || !meaning.is_empty(),
            "line {}: `{key}` has no comment: say what it does, its unit and its default",
            at + 1
        );
        if !meaning.is_empty() {
            let row = ["| `", &above.join("."), "` | ", &meaning.replace('|', "\\|"), " |\n"];
            table.extend(row);
        }
    }
    Ok(table)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_comment_becomes_a_row_of_the_value_below_it() {
        let values = "# Of the file.\n\n# An image.\nimage:\n  # Its tag.\n  # Default: none.\n  tag: \"\"\n\n\
                      # Room. Default: some.\nresources:\n  limits:\n    memory: 1Mi\n";
        let table = reference(values).expect("all is said");
        let rows: Vec<&str> = table.lines().skip_while(|line| !line.starts_with("|---")).skip(1).collect();
        assert_eq!(
            rows,
            [
                "| `image` | An image. |",
                "| `image.tag` | Its tag. Default: none. |",
                "| `resources` | Room. Default: some. |",
            ]
        );
    }

    #[test]
    fn a_value_without_a_comment_is_refused() {
        let error = reference("# A.\na: 1\nb: 2\n").expect_err("b says nothing").to_string();
        assert!(error.contains("line 3: `b` has no comment"), "{error}");
    }
}
