//! Turns the custom resource definition of `SorchaPeerNetwork` into a template of the Helm chart, for `cargo xtask generate`.

use anyhow::{Context as _, Result, bail, ensure};

/// The start of the template, before the definition's own text.
const HEAD: &str = r"{{- /* Written by `cargo xtask generate`: the definition as in crds/generated, for Helm. */}}
{{- if .Values.crds.install }}
";

/// Replaces the definition's own `metadata`. The annotation makes Helm keep the definition, and so every network, at uninstall.
const METADATA: &str = r#"metadata: {{- include "sorcha-operator.metadata" (dict "root" . "name" "NAME" "component" "definition" "annotations" (dict "helm.sh/resource-policy" "keep")) | nindent 2 }}
"#;

/// The definition as a template that `crds.install` switches, with the chart's labels.
pub(crate) fn definition(text: &str) -> Result<String> {
    ensure!(
        !text.contains("{{"),
        "the definition holds '{{{{', which Helm would take for a template: write it in other words"
    );
    let (head, rest) = text.split_once("\nmetadata:\n").context("the definition has no metadata")?;
    let (metadata, spec) = rest.split_once("\nspec:\n").context("the definition ends in its metadata")?;
    let mut name = None;
    for field in metadata.lines().filter(|line| !line.starts_with("   ")) {
        match field.trim().split_once(": ") {
            Some(("name", value)) => name = Some(value),
            // Dropped: the chart writes its own labels and annotations.
            _ if ["labels:", "annotations:"].contains(&field.trim()) => {}
            _ => bail!("the definition's metadata holds {}, which its template would lose", field.trim()),
        }
    }
    let name = name.context("the definition has no name")?;
    Ok(format!("{HEAD}{head}\n{}spec:\n{spec}{{{{- end }}}}\n", METADATA.replace("NAME", name)))
}

#[cfg(test)]
mod tests {
    use super::*;

    const DEFINITION: &str =
        "apiVersion: v1\nkind: X\nmetadata:\n  labels:\n    name: no\n  name: a.b\nspec:\n  group: b\n";

    #[test]
    fn the_definition_becomes_a_template() {
        let template = definition(DEFINITION).expect("it is one");
        let lines: Vec<&str> = template.lines().collect();
        assert_eq!(lines[1], "{{- if .Values.crds.install }}");
        assert_eq!(lines[3], "kind: X");
        assert!(
            lines[4].contains(r#""name" "a.b""#) && lines[4].contains(r#""helm.sh/resource-policy" "keep""#)
        );
        assert_eq!(lines[5..], ["spec:", "  group: b", "{{- end }}"]);
    }

    #[test]
    fn input_that_a_template_would_lose_or_change_is_refused() {
        let check = |text: &str, expected: &str| {
            let error = definition(text).expect_err("it cannot be one").to_string();
            assert!(error.contains(expected), "{error}");
        };
        check(&DEFINITION.replace("group: b", "group: '{{ x }}'"), "take for a template");
        check(&DEFINITION.replace("  name: a.b\n", "  name: a.b\n  finalizers: []\n"), "holds finalizers");
        check(&DEFINITION.replace("  name: a.b\n", "  labels:\n    a: b\n"), "has no name");
        check("spec: {}\n", "no metadata");
    }
}
