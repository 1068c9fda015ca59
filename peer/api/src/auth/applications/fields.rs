//! Reads the fields of a group in a file of applications. Errors begin with the line at fault and show no
//! value, which may be a token.

use std::path::{Path, PathBuf};

use sorcha_text::environment::clean_value;
use sorcha_text::{YamlKey, YamlNode, YamlValue, nearest};

/// A YAML map whose keys are all known.
#[derive(Debug, Clone, Copy)]
pub(super) struct Fields<'a>(&'a [(YamlKey, YamlNode)]);

impl<'a> Fields<'a> {
    /// `what` names the group in an error.
    pub(super) fn of(node: &'a YamlNode, what: &str, keys: &[&str]) -> Result<Self, String> {
        let YamlValue::Map(fields) = &node.value else {
            return Err(format!("line {}: {what} is a group of the fields {}", node.line, keys.join(", ")));
        };
        match fields.iter().find(|(key, _)| !keys.contains(&key.name.as_str())) {
            Some((key, _)) => Err(unknown_key(key, keys)),
            None => Ok(Self(fields)),
        }
    }

    /// A key without a value counts as missing.
    pub(super) fn get(self, name: &str) -> Option<&'a (YamlKey, YamlNode)> {
        self.0.iter().find(|(key, node)| key.name == name && node.value != YamlValue::Null)
    }

    /// The line and the text of a field.
    pub(super) fn text(self, name: &str) -> Result<Option<(u64, &'a str)>, String> {
        self.get(name).map(|(key, node)| text_of(key, node).map(|text| (key.line, text))).transpose()
    }

    /// As `text`, for a field that may also be a list. Empty if the field is missing.
    pub(super) fn texts(self, name: &str) -> Result<Vec<(u64, &'a str)>, String> {
        if let Some((key, YamlNode { value: YamlValue::List(items), .. })) = self.get(name) {
            return items.iter().map(|item| text_of(key, item).map(|text| (item.line, text))).collect();
        }
        Ok(self.text(name)?.into_iter().collect())
    }

    /// As `text`, for a field that the group under `parent` must have.
    pub(super) fn required_text(self, parent: &YamlKey, name: &str) -> Result<(u64, &'a str), String> {
        let text = self.text(name)?.filter(|(_, text)| !clean_value(text).is_empty());
        text.ok_or_else(|| format!("line {}: '{}' needs the field {name}", parent.line, parent.name))
    }
}

/// A value that must be text.
pub(super) fn text_of<'a>(key: &YamlKey, node: &'a YamlNode) -> Result<&'a str, String> {
    match &node.value {
        YamlValue::Text(text) => Ok(text),
        _ => Err(format!("line {}: '{}' takes text: put it in quotes", node.line.max(key.line), key.name)),
    }
}

/// Pasted quotes and spaces around the path are dropped, unless a file has that very name.
pub(super) fn resolve_path(directory: &Path, written: &str) -> PathBuf {
    let exact = directory.join(written);
    if exact.exists() { exact } else { directory.join(clean_value(written)) }
}

/// An unknown key may be a token without its key, so only the suggestion is shown.
fn unknown_key(key: &YamlKey, keys: &[&str]) -> String {
    let advice = match nearest(&key.name, keys.iter().map(|known| (*known, *known))) {
        Some(meant) => format!("did you mean {meant}?"),
        None => format!("use {}", keys.join(", ")),
    };
    format!("line {}: this key is not known; {advice}", key.line)
}
