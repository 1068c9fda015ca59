//! Turns a custom resource definition into a template of the Helm chart, for `cargo xtask generate`.

use anyhow::{Context as _, Result, bail, ensure};

/// The annotation with the number of fields that a definition has.
const SPEC_FIELDS: &str = "sorcha.org/spec-fields";

/// The start of the template, before the definition's own text.
const HEAD: &str = r#"{{- /* Written by `cargo xtask generate`: the definition as in crds/generated, for Helm. */}}
{{- if .Values.crds.install }}
{{- $installed := lookup "apiextensions.k8s.io/v1" "CustomResourceDefinition" "" "NAME" }}
{{- $fields := dig "metadata" "annotations" "SPEC_FIELDS" "0" $installed | atoi | max COUNT }}
"#;

/// Replaces the definition's own `metadata`. The annotations keep Helm, Argo CD and Flux from deleting it,
/// and so every network. An installed definition with more fields stays, because Kubernetes would drop those
/// fields from the networks.
const METADATA: &str = r#"metadata: {{- include "sorcha-operator.metadata" (dict "root" . "name" "NAME" "component" "definition" "annotations" (dict "helm.sh/resource-policy" "keep" "argocd.argoproj.io/sync-options" "Prune=false" "kustomize.toolkit.fluxcd.io/prune" "disabled" "SPEC_FIELDS" (toString $fields))) | nindent 2 }}
{{- if gt $fields COUNT }}
spec: {{ toJson $installed.spec }}
{{- else }}
"#;

const END: &str = "{{- end }}\n{{- end }}\n";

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
    let count = metadata.lines().find_map(|line| line.trim().strip_prefix(SPEC_FIELDS));
    let count = count.with_context(|| format!("the definition has no annotation {SPEC_FIELDS}"))?;
    let count = count.trim_matches(|character: char| !character.is_ascii_digit());
    let start = format!("{HEAD}{head}\n{METADATA}");
    let start = start.replace("NAME", name).replace("SPEC_FIELDS", SPEC_FIELDS).replace("COUNT", count);
    Ok(format!("{start}spec:\n{spec}{END}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const DEFINITION: &str = "apiVersion: v1\nkind: X\nmetadata:\n  annotations:\n    sorcha.org/spec-fields: \"7\"\n  \
                              labels:\n    name: no\n  name: a.b\nspec:\n  group: b\n";

    #[test]
    fn the_definition_becomes_a_template() {
        let template = definition(DEFINITION).expect("it is one");
        let lines: Vec<&str> = template.lines().collect();
        assert_eq!(lines[1], "{{- if .Values.crds.install }}");
        assert_eq!(lines[5], "kind: X");
        assert!(
            lines[6].contains(r#""name" "a.b""#) && lines[6].contains(r#""helm.sh/resource-policy" "keep""#)
        );
        assert_eq!(lines[7], "{{- if gt $fields 7 }}");
        assert_eq!(lines[10..], ["spec:", "  group: b", "{{- end }}", "{{- end }}"]);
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
