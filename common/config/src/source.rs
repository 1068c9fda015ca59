//! The second step of loading a configuration: gives the unchecked values to the declarations of
//! `sorcha-settings`, and turns each missing or refused value into a problem.

use sorcha_settings::{HOST_NAME, Program, REQUIRED, Section, SettingDefinition, Source};
use sorcha_text::YamlValue;

use crate::Surroundings;
use crate::problem::{Origin, Problem};
use crate::raw_values::RawValues;

/// Reads all settings of a program. A setting for which there is a problem holds its default.
pub(crate) fn read_section<S: Section>(
    program: &Program,
    raw_values: &RawValues,
    surroundings: &Surroundings,
) -> (S, Vec<Problem>) {
    let host_name = surroundings.host_name.as_deref().unwrap_or_default().to_ascii_lowercase();
    let mut source = GivenValues { program, raw_values, host_name, problems: Vec::new() };
    let section = S::read(&mut source);
    (section, source.problems)
}

struct GivenValues<'a> {
    program: &'a Program,
    raw_values: &'a RawValues,
    /// In lower case; empty if it is not known.
    host_name: String,
    problems: Vec<Problem>,
}

impl Source for GivenValues<'_> {
    fn find(&mut self, setting: &SettingDefinition) -> Option<YamlValue> {
        if let Some(raw) = self.raw_values.get(setting.key) {
            return Some(raw.value.clone());
        }
        match setting.default {
            HOST_NAME => Some(setting.kind.clean(&YamlValue::Text(self.host_name.clone()))),
            REQUIRED => {
                let message = format!("it is missing: set it, or {}", self.program.variable(setting));
                self.problems.push(Problem::new(setting.key, Origin::Nowhere, message));
                None
            }
            _ => None,
        }
    }

    fn refuse(&mut self, setting: &SettingDefinition, reason: String) {
        let problem = if let Some(raw) = self.raw_values.get(setting.key) {
            Problem::new(setting.key, raw.origin.clone(), reason)
        } else {
            // The host name is the only other value that `find` returns.
            let message = format!(
                "it is missing, and the host name '{}' is not a peer name: set it, or {}",
                self.host_name,
                self.program.variable(setting)
            );
            Problem::new(setting.key, Origin::Nowhere, message)
        };
        self.problems.push(problem);
    }
}
