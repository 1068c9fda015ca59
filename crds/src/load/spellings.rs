//! Rewrites values of a manifest that an API server would refuse for their spelling (`64 MB`, `P30D`, `yes`,
//! `3.0`) into the form that it accepts. The loader calls this before it checks the manifest.
//!
//! What cannot be read stays as it is, and is refused when the manifest is checked.

use serde_json::Value as Json;
use sorcha_text::environment::{clean_value, split_list};
use sorcha_text::size::parse_thousandths;
use sorcha_text::{
    YamlNode, YamlValue, format_size, parse_boolean, parse_log_filter, plain_letters, retention_refusal,
};

use super::shape::type_of;
use crate::bounds::{LOG_FILTER, matches_pattern};
use crate::duration::DurationText;
use crate::quantity;

/// Whole numbers up to 2^53 are exact as floating point.
const EXACT_MAX: f64 = 9e15;
/// The lists that may be one text, as in a peer's file of applications. A structural schema cannot give a
/// field both types.
const PERMISSION_KEYS: [&str; 3] = ["read", "write", "writePrivate"];

/// Rewrites every value of a document that has an accepted form.
pub(super) fn normalize(node: &mut YamlNode, schema: &Json) {
    match &mut node.value {
        YamlValue::Map(fields) => {
            for (key, field) in fields {
                let property = &schema["properties"][&key.name];
                if PERMISSION_KEYS.contains(&key.name.as_str()) && type_of(property) == "array" {
                    split_into_list(field);
                }
                let any = &schema["additionalProperties"];
                normalize(field, if property.is_null() { any } else { property });
            }
        }
        YamlValue::List(items) => items.iter_mut().for_each(|item| normalize(item, &schema["items"])),
        YamlValue::Float(number) if number.fract() == 0.0 && number.abs() < EXACT_MAX => {
            node.value = YamlValue::Integer(*number as i128);
        }
        YamlValue::Text(text) => {
            if let Some(value) = accepted_form(text, schema) {
                node.value = value;
            }
        }
        _ => {}
    }
}

fn split_into_list(node: &mut YamlNode) {
    let YamlValue::Text(text) = &node.value else { return };
    let item = |item: &str| YamlNode { line: node.line, value: YamlValue::Text(item.to_owned()) };
    let items = split_list(&plain_letters(text)).map(item).collect();
    node.value = YamlValue::List(items);
}

fn accepted_form(text: &str, schema: &Json) -> Option<YamlValue> {
    if let Some(choices) = schema["enum"].as_array() {
        let choices = choices.iter().filter_map(Json::as_str);
        let choice = choices.into_iter().find(|choice| choice.eq_ignore_ascii_case(text.trim()));
        return choice.map(|choice| YamlValue::Text(choice.to_owned()));
    }
    if schema["pattern"] == LOG_FILTER {
        return parse_log_filter(text).ok().map(YamlValue::Text);
    }
    match type_of(schema) {
        "boolean" => parse_boolean(text).ok().map(YamlValue::Bool),
        "integer" => text.trim().parse().ok().map(YamlValue::Integer),
        // The field must see whether the unit is missing or ambiguous.
        "duration" if retention_refusal(text).is_some() => {
            Some(YamlValue::Text(plain_letters(text).trim().to_owned()))
        }
        "duration" => {
            let usual = DurationText::new(text).to_string();
            let is_ambiguous = usual.ends_with('m') && retention_refusal(&usual).is_some();
            Some(YamlValue::Text(if is_ambiguous { usual.replace('m', "min") } else { usual }))
        }
        "size" if !matches_pattern(quantity::PATTERN, text) => {
            let thousandths = parse_thousandths(text).ok()?;
            let whole = u64::try_from(thousandths / 1000).ok().filter(|_| thousandths.is_multiple_of(1000));
            Some(YamlValue::Text(whole.map_or_else(|| format!("{thousandths}m"), format_size)))
        }
        // Names and addresses that were copied from a page or typed with an input method.
        "string" => {
            let pattern = schema["pattern"].as_str().filter(|pattern| !matches_pattern(pattern, text))?;
            let plain = plain_letters(text);
            let plain = clean_value(&plain);
            matches_pattern(pattern, plain).then(|| YamlValue::Text(plain.to_owned()))
        }
        _ => None,
    }
}
