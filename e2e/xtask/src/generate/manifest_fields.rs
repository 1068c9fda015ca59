//! Generates docs/reference/manifest-fields.md and application-fields.md from the output of
//! `sorcha-operator schema`: a CRD's schema and example specs, as JSON.
//!
//! A field's description may end in `Limits: ….` and `Default: ….`, in this order. The page shows these two
//! parts as list items.

use std::fmt::Write as _;

use anyhow::{Context as _, Result};
use serde_json::Value;

const HEAD: &str = "\
# Manifest fields

<!-- Generated from crds/src by `cargo xtask generate`; do not edit. -->

This page lists every field of a `SorchaPeerNetwork` manifest. You write the fields under [`spec`](#spec), and the operator writes those \
under [`status`](#status). A minimal manifest looks like this:

```yaml
apiVersion: sorcha.org/v1alpha1
kind: SorchaPeerNetwork
metadata:
  name: quickstart
spec:
  replicas: 5
```

To check a manifest without a cluster, run `sorcha-operator render -f FILE`.

- A *pool* is a group of peers with the same settings. Every network has a default pool, and `spec.pools` adds more.
- A *duration* is written like `30s`, `1h30m` or `90d`, and a *quantity* like `64Mi` or `20Gi`. See [The manifest](manifest.md) for details.
- A *link* is a connection between two peers.
- A *SPIFFE URI* is the full name of a peer in its certificate: `spiffe://<trust domain>/<network id>/<peer name>`.
- In a field's name, `[]` stands for each entry of a list.
- *Required* applies only if you use the parent field. For example, `spec.traces.collector` is required only if you set `spec.traces`.
- The examples show the syntax, not recommended values. Most come from [everything.yaml](../../crds/examples/everything.yaml).
";

const APPLICATION_HEAD: &str = "\
# Application fields

<!-- Generated from crds/src by `cargo xtask generate`; do not edit. -->

This page lists every field of a `SorchaApplication`, by which a team \
[declares its own application](../operating/applications.md#let-teams-declare-their-applications). You write the fields under \
[`spec`](#spec), and the operator writes those under [`status`](#status).
";

/// Fields that embed a Kubernetes type, with a link to the type's documentation. The page does not list their
/// inner fields.
const KUBERNETES_TYPES: [(&str, &str); 2] = [
    ("podTemplate", "[PodTemplateSpec](https://pkg.go.dev/k8s.io/api/core/v1#PodTemplateSpec)"),
    (
        "conditions",
        "list of [Condition](https://pkg.go.dev/k8s.io/apimachinery/pkg/apis/meta/v1#Condition) objects",
    ),
];

/// Returns the page for `SorchaPeerNetwork`.
pub(super) fn reference(json: &str) -> Result<String> {
    write_page(HEAD, json)
}

/// Returns the page for `SorchaApplication`.
pub(super) fn application_reference(json: &str) -> Result<String> {
    write_page(APPLICATION_HEAD, json)
}

/// Fails if a field has no description, or if a field of `spec` lacks an example or a default.
fn write_page(head: &str, json: &str) -> Result<String> {
    let input: Value = serde_json::from_str(json)?;
    let examples: Vec<&Value> = input["examples"].as_array().into_iter().flatten().collect();
    let mut page = head.to_owned();
    for part in ["spec", "status"] {
        let schema = &input["schema"]["properties"][part];
        let index: Vec<String> = fields(schema).map(|(name, _)| link(part, name)).collect();
        writeln!(page, "\n## `{part}`\n\n{}", index.join(" · "))?;
        write_fields(&mut page, schema, part, schema, &examples)?;
    }
    Ok(page)
}

fn fields(schema: &Value) -> impl Iterator<Item = (&String, &Value)> {
    schema["properties"].as_object().into_iter().flatten()
}

fn link(part: &str, name: &str) -> String {
    format!("[`{part}.{name}`](#{part}{})", name.to_lowercase())
}

/// Writes a section for each field below `parent`. `root` is the schema of `spec` or `status`, and `examples`
/// are values of `parent`.
fn write_fields(
    page: &mut String,
    root: &Value,
    parent_path: &str,
    parent: &Value,
    examples: &[&Value],
) -> Result<()> {
    let part = parent_path.split('.').next().unwrap_or_default();
    let is_nested = parent_path != part;
    for (name, field) in fields(parent) {
        let path = format!("{parent_path}.{name}");
        let description =
            field["description"].as_str().with_context(|| format!("{path} has no description"))?;
        let (description, default) = split_off(description, " Default: ");
        let (description, stated_limits) = split_off(description, " Limits: ");
        let heading = if is_nested { "####" } else { "###" };
        writeln!(page, "\n{heading} `{path}`\n\n{}\n", link_pages(description))?;

        let mut external_type =
            KUBERNETES_TYPES.iter().find(|(known, _)| known == name).map(|(_, link)| (*link).to_owned());
        // A pool repeats several objects of the top level, such as `storage`.
        if is_nested
            && field.get("properties").is_some_and(|own| *own == root["properties"][name]["properties"])
        {
            external_type = Some(format!("object with the same fields as {}", link(part, name)));
        }
        writeln!(page, "- Type: {}", external_type.clone().unwrap_or_else(|| type_name(field)))?;
        if let Some(limits) = stated_limits.map(str::to_owned).or_else(|| limits(field)) {
            writeln!(page, "- Limits: {limits}")?;
        }
        if let Some(limits) = limits(&field["items"]).or_else(|| limits(&field["additionalProperties"])) {
            writeln!(page, "- Each value: {limits}")?;
        }
        let values: Vec<&Value> = examples.iter().filter_map(|example| example.get(name)).collect();
        if part == "spec" {
            if parent["required"].as_array().is_some_and(|names| names.iter().any(|it| it == name)) {
                page.push_str("- Required\n");
            } else {
                let default = default
                    .with_context(|| format!("the description of {path} must end in `Default: ….`"))?;
                let is_literal = matches!(field["default"], Value::String(_) | Value::Number(_))
                    || field["type"] == "boolean";
                let tick = if is_literal { "`" } else { "" };
                writeln!(page, "- Default: {tick}{default}{tick}")?;
            }
            let value = values
                .first()
                .with_context(|| format!("{path} has no example: set it in crds/examples/everything.yaml"))?;
            match yaml_field(name, value) {
                block if block.contains('\n') => writeln!(page, "\nExample:\n\n```yaml\n{block}\n```")?,
                line => writeln!(page, "- Example: `{line}`")?,
            }
        }
        if external_type.is_none() {
            write_fields(page, root, &path, field, &values)?;
            let entries: Vec<&Value> = values.into_iter().filter_map(Value::as_array).flatten().collect();
            write_fields(page, root, &format!("{path}[]"), &field["items"], &entries)?;
        }
    }
    Ok(())
}

/// Splits a description into the text before `label` and the value after it.
fn split_off<'a>(description: &'a str, label: &str) -> (&'a str, Option<&'a str>) {
    description
        .rsplit_once(label)
        .map_or((description, None), |(text, value)| (text, Some(value.trim_end_matches('.'))))
}

/// Turns paths such as `docs/reference/manifest.md` into links. Descriptions use plain paths because
/// `kubectl explain` prints them too.
fn link_pages(text: &str) -> String {
    let words = text.split(' ').map(|word| {
        let path = word.trim_matches(['(', ')', '.', ',']);
        path.strip_prefix("docs/")
            .map_or_else(|| word.to_owned(), |page| word.replace(path, &format!("[{page}](../{page})")))
    });
    words.collect::<Vec<_>>().join(" ")
}

fn type_name(field: &Value) -> String {
    match field["type"].as_str().unwrap_or_default() {
        // Only the pattern of durations lists the unit `ms`.
        _ if field["pattern"].as_str().is_some_and(|pattern| pattern.contains("ms|")) => {
            "duration".to_owned()
        }
        _ if field["x-kubernetes-int-or-string"] == true => "quantity".to_owned(),
        "array" if field["x-kubernetes-list-type"] == "set" => {
            format!("list of unique {}s", type_name(&field["items"]))
        }
        "array" => format!("list of {}s", type_name(&field["items"])),
        "object" if field["additionalProperties"].is_object() => "map of strings".to_owned(),
        other => other.to_owned(),
    }
}

/// Describes the limits that the schema itself sets.
fn limits(field: &Value) -> Option<String> {
    if let Some(choices) = field["enum"].as_array() {
        let choices: Vec<&str> = choices.iter().filter_map(Value::as_str).collect();
        return Some(format!("one of `{}`", choices.join("`, `")));
    }
    let (min, max, unit) = match field["type"].as_str()? {
        "integer" => ("minimum", "maximum", ""),
        "string" => ("minLength", "maxLength", " characters"),
        "array" => ("minItems", "maxItems", " entries"),
        _ => ("minProperties", "maxProperties", " entries"),
    };
    let from = field[min].as_f64().map_or_else(|| "at most".to_owned(), |min| format!("{min} to"));
    Some(format!("{from} {}{unit}", field[max].as_f64()?))
}

fn yaml_field(name: &str, value: &Value) -> String {
    let text = yaml_value(value);
    match value {
        Value::Object(fields) if !fields.is_empty() => format!("{name}:\n{text}").replace('\n', "\n  "),
        Value::Array(items) if !items.is_empty() => format!("{name}:\n{text}"),
        _ => format!("{name}: {text}"),
    }
}

/// Formats an example as YAML, with certificates shortened. xtask has no YAML library, so that it builds
/// quickly.
fn yaml_value(value: &Value) -> String {
    let lines: Vec<String> = match value {
        Value::Object(fields) if !fields.is_empty() => {
            let mut fields: Vec<_> = fields.iter().collect();
            fields.sort_by_key(|(key, _)| *key != "name");
            fields.into_iter().map(|(key, value)| yaml_field(key, value)).collect()
        }
        Value::Array(items) if !items.is_empty() => {
            items.iter().map(|item| format!("- {}", yaml_value(item).replace('\n', "\n  "))).collect()
        }
        Value::String(text) if text.starts_with("-----BEGIN") => {
            vec!["|\n-----BEGIN CERTIFICATE-----\n...\n-----END CERTIFICATE-----".to_owned()]
        }
        Value::String(text) if !needs_quotes(text) => vec![text.clone()],
        _ => vec![value.to_string()],
    };
    lines.join("\n")
}

/// Whether YAML could read the text as something other than a string, such as a number, a time or an alias.
fn needs_quotes(text: &str) -> bool {
    !text.starts_with(char::is_alphanumeric)
        || text.contains(' ')
        || text.chars().all(|letter| letter.is_ascii_digit() || ".:-+eTZ".contains(letter))
        || ["true", "false", "yes", "no", "on", "off", "null"].contains(&text)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// The page for a schema with the one field `spec.pools[].zone`.
    fn page(description: Option<&str>, pool: &Value) -> Result<String> {
        let zone = json!({"type": "string", "maxLength": 9, "default": "a", "description": description});
        let items = json!({"type": "object", "properties": {"zone": zone}});
        let pools = json!({"type": "array", "description": "Pools. Default: none.", "items": items});
        let schema = json!({"properties": {"spec": {"properties": {"pools": pools}}}});
        reference(&json!({"schema": schema, "examples": [{}, {"pools": [pool]}]}).to_string())
    }

    #[test]
    fn a_field_has_its_type_limits_default_and_example() {
        let page = page(Some("See docs/zones.md. Default: a."), &json!({"zone": "1"})).unwrap();
        let section = "#### `spec.pools[].zone`\n\nSee [zones.md](../zones.md).\n\n\
                       - Type: string\n- Limits: at most 9 characters\n- Default: `a`\n- Example: `zone: \"1\"`\n";
        assert!(page.contains(section), "{page}");
        assert!(page.contains("```yaml\npools:\n- zone: \"1\"\n```"), "{page}");
    }

    #[test]
    fn a_field_without_a_description_default_or_example_is_refused() {
        for (description, pool, expected) in [
            (None, json!({"zone": "b"}), "spec.pools[].zone has no description"),
            (Some("A zone."), json!({"zone": "b"}), "spec.pools[].zone must end in `Default:"),
            (Some("A zone. Default: a."), json!({}), "spec.pools[].zone has no example"),
        ] {
            let error = page(description, &pool).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }
}
