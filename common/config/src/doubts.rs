//! Finds the settings whose values are valid, but probably do not mean what their writer thinks.

use sorcha_settings::{Program, SettingDefinition, ValueKind};
use sorcha_text::{YamlValue, bare_number_refusal, excerpt, held_labels_refusal, retention_refusal};

use crate::problem::Problem;
use crate::raw_values::RawValues;

/// A problem for each doubtful value, in the order of the settings.
pub(crate) fn doubtful_values(program: &Program, raw_values: &RawValues) -> Vec<Problem> {
    let problem = |setting: &SettingDefinition| {
        let raw = raw_values.get(setting.key)?;
        Some(Problem::new(setting.key, raw.origin.clone(), find_doubt(setting, &raw.value)?))
    };
    program.settings.iter().filter_map(problem).collect()
}

fn find_doubt(setting: &SettingDefinition, value: &YamlValue) -> Option<String> {
    match (setting.kind, value) {
        // Where the default is in seconds, people mean seconds.
        (ValueKind::Duration(_), _) if setting.default.ends_with('s') => None,
        (ValueKind::Duration(_), YamlValue::Text(text)) if setting.key.starts_with("retention.") => {
            retention_refusal(text)
        }
        (ValueKind::Duration(_), YamlValue::Text(text)) => bare_number_refusal(text),
        (ValueKind::Duration(_), number) => bare_number_refusal(&number.to_string()),
        (ValueKind::RegisterLabels { allows_all: true }, YamlValue::List(items)) => {
            let labels = items.iter().filter_map(|item| match &item.value {
                YamlValue::Text(label) => Some(label.clone()),
                _ => None,
            });
            held_labels_refusal(&labels.collect::<Vec<_>>())
        }
        (
            ValueKind::Path | ValueKind::BackupLocation | ValueKind::Text | ValueKind::LocalSocket,
            YamlValue::Text(text),
        ) => text.contains(char::REPLACEMENT_CHARACTER).then(|| {
            format!(
                "'{}' contains characters that were corrupted by a change of encoding: type them again",
                excerpt(text)
            )
        }),
        _ => None,
    }
}

/// Other settings of the backup suggest that the administrator expects one. `backup.to: none` turns it off on
/// purpose.
pub(crate) fn find_backup_without_location(raw_values: &RawValues) -> Option<Problem> {
    if raw_values.contains_key("backup.to") {
        return None;
    }
    let (key, raw) = raw_values.iter().find(|(key, _)| key.starts_with("backup."))?;
    let message = "backup.to is missing: set it to a bucket or a directory, or to none for no backup";
    Some(Problem::new(key, raw.origin.clone(), message.to_owned()))
}
