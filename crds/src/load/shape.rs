//! Checks whether the YAML document of a manifest has the fields and types of the CRD's schema. Runs before
//! deserialisation, so that every problem is reported with its line, and an unknown field with a suggestion.

use std::slice;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde_json::Value as Json;
use sorcha_text::{YamlKey, YamlNode, YamlValue, nearest};

use super::{field, header_problems};
use crate::bounds::{not_one_of, out_of_range};
use crate::crd::{Resource, object_schema};
use crate::duration;
use crate::problem::Problem;

/// The schema of a whole object, including `apiVersion`, `kind` and `metadata`.
pub(super) fn schema(resource: Resource) -> Json {
    let mut schema = object_schema(resource);
    schema["properties"]["metadata"] = schemars::schema_for!(ObjectMeta).to_value();
    for field in ["apiVersion", "kind"] {
        schema["properties"][field] = serde_json::json!({"type": "string"});
    }
    schema
}

/// All problems of a document, in its order.
pub(super) fn problems(document: &YamlNode, schema: &Json) -> Vec<Problem> {
    if !matches!(document.value, YamlValue::Map(_)) {
        let message = format!("{}.", document.value.mismatch("a manifest, which begins with `apiVersion:`"));
        return vec![Problem::at(document.line, "manifest", message)];
    }
    let mut problems = header_problems(document);
    if !problems.is_empty() {
        return problems;
    }
    problems.extend(field_problems(document, schema));
    let is_given = |node: Option<&YamlNode>| node.is_some_and(|node| node.value != YamlValue::Null);
    let metadata = field(document, "metadata");
    let is_group = metadata.is_none_or(|metadata| matches!(metadata.value, YamlValue::Map(_)));
    if is_group && !is_given(metadata.and_then(|metadata| field(metadata, "name"))) {
        let message = "is missing; the network and its peers are named after it.";
        problems.push(Problem::new("metadata.name", message));
    }
    if !is_given(field(document, "spec")) {
        problems.push(Problem::new("spec", "is missing; write `spec: {}` for a network with every default."));
    }
    problems
}

/// The unknown fields of a document, and the values of a wrong type.
pub(super) fn field_problems(document: &YamlNode, schema: &Json) -> Vec<Problem> {
    let mut problems = Vec::new();
    Walk { schema, problems: &mut problems }.node("", document, schema);
    problems
}

struct Walk<'a> {
    schema: &'a Json,
    problems: &'a mut Vec<Problem>,
}

impl Walk<'_> {
    fn node(&mut self, path: &str, node: &YamlNode, schema: &Json) {
        if node.value == YamlValue::Null {
            return;
        }
        if let Some(choices) = schema["enum"].as_array() {
            match &node.value {
                YamlValue::Text(text) if choices.iter().any(|choice| choice == text) => {}
                YamlValue::Text(text) => self.report(node, path, not_one_of(text, choices)),
                _ => self.wrong_type(path, node, "text"),
            }
            return;
        }
        match (type_of(schema), &node.value) {
            ("object", YamlValue::Map(fields)) => {
                for (key, value) in fields {
                    self.field(path, key, value, schema);
                }
            }
            ("array", YamlValue::List(items)) => {
                for (index, item) in items.iter().enumerate() {
                    let path = format!("{path}[{index}]");
                    if item.value == YamlValue::Null {
                        self.wrong_type(&path, item, "an entry: remove the empty one");
                    }
                    self.node(&path, item, &schema["items"]);
                }
            }
            ("integer", _) => self.integer(path, node, schema),
            ("boolean", YamlValue::Bool(_))
            | ("string", YamlValue::Text(_))
            | ("size" | "duration", YamlValue::Text(_) | YamlValue::Integer(_)) => {}
            (wanted, value) => {
                let is_group = matches!(value, YamlValue::List(_) | YamlValue::Map(_));
                let wanted = match wanted {
                    "object" => "a group of fields, each on a line of its own and indented",
                    "array" => "a list: one `- entry` on each line",
                    "boolean" => "true or false",
                    "string" if is_group => "text",
                    "string" => "text: put it in quotes",
                    "size" => "a size such as 64Mi, 500m or 2",
                    "duration" => "a duration such as 30s, 15m or 90d",
                    _ => return,
                };
                self.wrong_type(path, node, wanted);
            }
        }
    }

    fn field(&mut self, path: &str, key: &YamlKey, value: &YamlNode, schema: &Json) {
        let here = if path.is_empty() { key.name.clone() } else { format!("{path}.{}", key.name) };
        let empty = serde_json::Map::new();
        let properties = schema["properties"].as_object().unwrap_or(&empty);
        if let Some(property) = properties.get(&key.name) {
            self.node(&here, value, property);
        } else if schema["additionalProperties"].is_object() {
            self.node(&here, value, &schema["additionalProperties"]);
        } else if !properties.is_empty() {
            let message = unknown(&key.name, path, properties, self.schema);
            self.problems.push(Problem::at(key.line, here, message));
        }
    }

    fn integer(&mut self, path: &str, node: &YamlNode, schema: &Json) {
        let fits = match node.value {
            YamlValue::Integer(number) if schema["format"] == "int64" => i64::try_from(number).is_ok(),
            YamlValue::Integer(number) => i32::try_from(number).is_ok(),
            // 3.0 and 1e3 are whole numbers too, as in a cluster.
            YamlValue::Float(number) if number.fract() == 0.0 => number.abs() <= f64::from(i32::MAX),
            _ => return self.wrong_type(path, node, "a whole number"),
        };
        if !fits {
            let min = schema["minimum"].as_f64();
            let max = schema["maximum"].as_f64();
            self.report(node, path, out_of_range(&node.value, min, max));
        }
    }

    fn wrong_type(&mut self, path: &str, node: &YamlNode, wanted: &str) {
        self.report(node, path, format!("{}.", node.value.mismatch(wanted)));
    }

    fn report(&mut self, node: &YamlNode, path: &str, message: String) {
        let path = if path.is_empty() { "manifest" } else { path };
        self.problems.push(Problem::at(node.line, path, message));
    }
}

/// The schema's word for the type of a field, `size` or `duration`; empty if any value is accepted.
pub(super) fn type_of(schema: &Json) -> &str {
    if schema["pattern"] == duration::PATTERN {
        return "duration";
    }
    if schema["x-kubernetes-int-or-string"] == true {
        return "size";
    }
    // schemars writes optional types as lists.
    let types = schema["type"].as_array().map_or(slice::from_ref(&schema["type"]), Vec::as_slice);
    types.iter().filter_map(Json::as_str).find(|name| *name != "null").unwrap_or_default()
}

/// The message for an unknown field, with a suggestion.
fn unknown(name: &str, path: &str, siblings: &serde_json::Map<String, Json>, whole: &Json) -> String {
    if let Some(near) = nearest(name, siblings.keys().map(|sibling| (sibling.as_str(), sibling))) {
        return format!("there is no such field; did you mean `{near}`?");
    }
    let mut elsewhere = Vec::new();
    find(name, "spec", &whole["properties"]["spec"], &mut elsewhere);
    if let [group] = elsewhere.as_slice() {
        return format!("there is no such field here; it belongs to `{group}`.");
    }
    let group = if path.is_empty() { "A manifest" } else { path };
    let known: Vec<&str> = siblings.keys().map(String::as_str).collect();
    format!("there is no such field. {group} has: {}.", known.join(", "))
}

/// The groups of fields that have a field of this name.
fn find(name: &str, path: &str, schema: &Json, found: &mut Vec<String>) {
    for (field, property) in schema["properties"].as_object().into_iter().flatten() {
        if field == name {
            found.push(path.to_owned());
        }
        find(name, &format!("{path}.{field}"), property, found);
    }
}
