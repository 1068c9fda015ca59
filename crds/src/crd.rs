//! Generates the CustomResourceDefinitions from the Rust types, then adds descriptions and ranges from the
//! table of peer settings, and CEL rules for those ranges. The results are committed in `generated/`; a test
//! checks that they are current.

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::{
    CustomResourceDefinition, JSON, JSONSchemaProps, JSONSchemaPropsOrArray,
};
use kube::core::CustomResourceExt;
use serde_json::{Value, json};
use sorcha_settings::{NONE, Range, SETTINGS, SettingDefinition, ValueKind};

use crate::ranges::range_of;
use crate::{REFERENCE_EXAMPLES, SorchaApplication, SorchaPeerNetwork, duration, rule};

/// Marks the definition as part of the Helm release that docs/start/kubernetes.md installs: `helm install`
/// refuses an existing object without these, so a definition that was applied by hand would block it.
const RELEASE: [(&str, &str); 3] = [
    ("helm.sh/resource-policy", "keep"),
    ("meta.helm.sh/release-name", "sorcha-operator"),
    ("meta.helm.sh/release-namespace", "sorcha-system"),
];

/// Holds the number of fields of `spec`. Fields are only ever added, so the chart uses it to tell which of
/// two definitions is newer.
const ANNOTATION_SPEC_FIELDS: &str = "sorcha.org/spec-fields";

/// A kind of object that has a definition here.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Resource {
    /// [`SorchaPeerNetwork`].
    Network,
    /// [`SorchaApplication`].
    Application,
}

impl Resource {
    /// Both kinds.
    pub const ALL: [Self; 2] = [Self::Network, Self::Application];
}

/// A definition, as it is installed in clusters.
pub fn crd(resource: Resource) -> CustomResourceDefinition {
    let mut crd = match resource {
        Resource::Network => SorchaPeerNetwork::crd(),
        Resource::Application => SorchaApplication::crd(),
    };
    let text = |(key, value): (&str, &str)| (key.to_owned(), value.to_owned());
    let annotations = crd.metadata.annotations.insert(RELEASE.map(text).into());
    crd.metadata.labels = Some([text(("app.kubernetes.io/managed-by", "Helm"))].into());
    for version in &mut crd.spec.versions {
        if let Some(schema) = version.schema.as_mut().and_then(|schema| schema.open_api_v3_schema.as_mut()) {
            complete("", schema);
            if let Some(spec) = schema.properties.as_ref().and_then(|parts| parts.get("spec")) {
                annotations.insert(ANNOTATION_SPEC_FIELDS.to_owned(), count_fields(spec).to_string());
            }
        }
    }
    crd
}

fn count_fields(schema: &JSONSchemaProps) -> usize {
    if let Some(JSONSchemaPropsOrArray::Schema(items)) = &schema.items {
        return count_fields(items);
    }
    schema.properties.iter().flatten().map(|(_, field)| 1 + count_fields(field)).sum()
}

/// Completes the schema of a field, whose path begins with `spec.`, and of all fields below it.
fn complete(path: &str, schema: &mut JSONSchemaProps) {
    // kstatus, which Flux and Helm use, takes an object without a status to be ready.
    if path == "status" {
        schema.default = Some(JSON(json!({"observedGeneration": -1})));
    }
    // The API server replaces null by a default only where null is not allowed.
    if schema.default.is_some() {
        schema.nullable = None;
    }
    if let Some(description) = &mut schema.description {
        *description = description.replace('\n', " ");
    }
    let required = schema.required.clone().unwrap_or_default();
    for (name, property) in schema.properties.iter_mut().flatten() {
        let path = if path.is_empty() { name.clone() } else { format!("{path}.{name}") };
        let field = path.strip_prefix("spec.");
        let range = range_of(&path);
        if let Some(setting) =
            SETTINGS.iter().find(|setting| field.is_some() && setting.manifest_field == field)
        {
            describe(setting, range, required.contains(name), property);
        }
        // `storage.size` declares its own rule, in `pool.rs`. A pool's rules are near the API server's limit
        // on their cost, so only the operator checks the other ranges of a pool.
        let has_rule = !path.ends_with("storage.size") && !path.starts_with("spec.pools[]");
        if let Some(range) = range.filter(|_| has_rule) {
            let is_duration = property.pattern.as_deref() == Some(duration::PATTERN);
            let rule = if is_duration { rule::duration(&path, range) } else { rule::size(&path, range) };
            property.x_kubernetes_validations = Some(vec![rule]);
        }
        complete(&path, property);
    }
    if let Some(JSONSchemaPropsOrArray::Schema(items)) = &mut schema.items {
        complete(&format!("{path}[]"), items);
    }
}

/// Adds the description, the range and the accepted words of a setting to a field.
fn describe(
    setting: &SettingDefinition,
    range: Option<Range>,
    is_required: bool,
    schema: &mut JSONSchemaProps,
) {
    let words = |words: &[&str]| Some(words.iter().map(|word| JSON((*word).into())).collect());
    let accepted = match setting.kind {
        ValueKind::Integer { min, max, unit } => {
            schema.minimum = Some(min.into());
            schema.maximum = Some(max.into());
            Some(format!("{min} to {max} {unit}"))
        }
        ValueKind::Duration(_) => range.map(|range| range.to_string()),
        ValueKind::Bytes(_) => range.map(|range| format!("{range} (in bytes)")),
        ValueKind::Choice(choices) => {
            schema.enum_ = words(choices);
            None
        }
        ValueKind::Choices(choices) => {
            schema.max_items = Some(choices.len() as i64);
            if let Some(JSONSchemaPropsOrArray::Schema(items)) = &mut schema.items {
                items.enum_ = words(choices);
            }
            None
        }
        _ => schema.max_length.map(|max| format!("at most {max} characters")),
    };
    let default = match setting.default {
        _ if is_required => None,
        "" | NONE => Some(" Default: none.".to_owned()),
        value => Some(format!(" Default: {value}.")),
    };
    let limits = accepted.map_or_default(|accepted| format!(" Limits: {accepted}."));
    schema.description = Some(format!("{}{limits}{}", setting.meaning, default.unwrap_or_default()));
}

/// A definition as YAML: the bytes of its file in `generated/`.
pub fn crd_yaml(resource: Resource) -> String {
    let yaml = serde_saphyr::to_string(&crd(resource))
        .expect("a definition made of maps, lists and scalars is YAML");
    format!("# Made from crds/src by `sorcha-operator crd`; do not edit.\n{yaml}")
}

/// The OpenAPI schema of a whole object, as the API server applies it.
pub(crate) fn object_schema(resource: Resource) -> Value {
    let mut crd = serde_json::to_value(crd(resource)).expect("a definition is JSON");
    crd.pointer_mut("/spec/versions/0/schema/openAPIV3Schema")
        .map(Value::take)
        .expect("the derive writes a schema for the one version")
}

/// The schema of an object and the specs of its examples, as JSON. `cargo xtask generate` makes the field
/// reference from it.
pub fn schema_with_examples(resource: Resource) -> String {
    let texts: &[&str] = match resource {
        Resource::Network => &REFERENCE_EXAMPLES,
        Resource::Application => &[include_str!("application_example.yaml")],
    };
    let read_spec = |text: &&str| {
        let mut object: Value = serde_saphyr::from_str(text).expect("the examples are YAML");
        object["spec"].take()
    };
    let examples: Vec<Value> = texts.iter().map(read_spec).collect();
    json!({"schema": object_schema(resource), "examples": examples}).to_string()
}

/// The OpenAPI schema of a network's `spec`.
pub fn spec_schema() -> Value {
    object_schema(Resource::Network)["properties"]["spec"].take()
}

/// The OpenAPI schema of a declared application's `spec`.
pub(crate) fn application_spec_schema() -> Value {
    object_schema(Resource::Application)["properties"]["spec"].take()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_committed_definitions_are_current() {
        for resource in Resource::ALL {
            let name = crd(resource).metadata.name.expect("a definition has a name");
            let path = format!("{}/generated/{name}.yaml", env!("CARGO_MANIFEST_DIR"));
            let committed = std::fs::read_to_string(&path).unwrap_or_default();
            assert!(committed == crd_yaml(resource), "{path} is out of date; run `cargo xtask generate`");
        }
    }

    /// Every field below a schema with its path, whether it must be given, and its own schema.
    fn fields(path: &str, schema: &Value, visit: &mut impl FnMut(&str, bool, &Value)) {
        let required =
            |name: &str| schema["required"].as_array().is_some_and(|names| names.iter().any(|it| it == name));
        for (name, property) in schema["properties"].as_object().into_iter().flatten() {
            let path = format!("{path}.{name}");
            visit(&path, required(name), property);
            fields(&path, property, visit);
            fields(&format!("{path}[]"), &property["items"], visit);
        }
    }

    #[test]
    fn every_field_has_a_description_that_ends_with_a_full_stop() {
        let mut count = 0;
        for (resource, part) in Resource::ALL.into_iter().flat_map(|kind| [(kind, "spec"), (kind, "status")])
        {
            let schema = &object_schema(resource)["properties"][part];
            fields(part, schema, &mut |path, _, field| {
                let description = field["description"].as_str().unwrap_or_default();
                assert!(
                    description.ends_with('.') && description.contains(' '),
                    "{path} is described as {description:?}"
                );
                count += 1;
            });
        }
        assert!(count > 100, "{count} fields were found");
    }

    #[test]
    fn every_optional_field_documents_its_default() {
        fields("spec", &spec_schema(), &mut |path, required, field| {
            let description = field["description"].as_str().unwrap_or_default().to_lowercase();
            assert!(required || description.contains("default"), "{path}: {description}");
            let default = match &field["default"] {
                Value::Null | Value::Object(_) | Value::Array(_) => return,
                Value::String(text) => text.clone(),
                other => other.to_string(),
            };
            let expected = format!("default: {}", default.to_lowercase());
            let at = description.find(&expected).map(|at| &description[at + expected.len()..]);
            let ends = at.is_some_and(|rest| !rest.starts_with(|next: char| next.is_ascii_alphanumeric()));
            assert!(ends, "{path} has the default {default} and says: {description}");
        });
    }

    #[test]
    fn every_number_documents_its_unit() {
        /// What is counted.
        const COUNTED: [&str; 5] = ["applications", "peers", "links", "submissions", "transactions"];
        /// How durations are written.
        const TIMES: [&str; 4] = ["ms to ", "s to ", "m to ", "h to "];
        let mut count = 0;
        fields("spec", &spec_schema(), &mut |path, _, field| {
            let description = field["description"].as_str().unwrap_or_default();
            let mentions = |words: &[&str]| words.iter().any(|word| description.contains(word));
            let is_time = field["pattern"].as_str().is_some_and(|pattern| pattern.contains("ms|"));
            let fits = if is_time {
                mentions(&TIMES)
            } else if field["x-kubernetes-int-or-string"] == true {
                mentions(&["in bytes", "in cores"])
            } else if field["type"] == "integer" {
                let most = field["maximum"].as_f64().unwrap_or_default();
                mentions(&["in seconds"])
                    || COUNTED.iter().any(|word| description.contains(&format!("to {most} {word}")))
            } else {
                return;
            };
            assert!(fits, "{path} does not say its unit: {description}");
            count += 1;
        });
        assert!(count >= 20, "{count} numbers were found");
    }

    #[test]
    fn every_text_and_list_is_bounded() {
        fn walk(path: &str, schema: &Value) {
            if schema["type"] == "string" || schema["x-kubernetes-int-or-string"] == true {
                assert!(
                    schema["maxLength"].is_number() || schema["enum"].is_array(),
                    "{path} has no greatest length"
                );
            }
            if schema["type"] == "integer" {
                assert!(
                    schema["minimum"].is_number() && schema["maximum"].is_number(),
                    "{path} has no range"
                );
            }
            if schema["type"] == "array" {
                assert!(schema["maxItems"].is_number(), "{path} has no greatest number of items");
                walk(&format!("{path}[]"), &schema["items"]);
            }
            if schema["additionalProperties"].is_object() {
                assert!(schema["maxProperties"].is_number(), "{path} has no greatest number of entries");
                walk(&format!("{path}.*"), &schema["additionalProperties"]);
            }
            for (name, property) in schema["properties"].as_object().into_iter().flatten() {
                walk(&format!("{path}.{name}"), property);
            }
        }
        walk("spec", &spec_schema());
        walk("spec", &application_spec_schema());
    }
}
