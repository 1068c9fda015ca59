//! `ConfigFile`: the configuration file of a peer as a map from keys to unchecked values. The operator builds
//! one for its peers and writes it as YAML.

use std::collections::BTreeMap;

use serde::ser::SerializeMap;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value;
use sorcha_settings::{SETTINGS, setting};

use crate::{Config, Mode, Problems, Surroundings, load};

/// The settings of one configuration file.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ConfigFile(BTreeMap<&'static str, Value>);

impl ConfigFile {
    /// The same file with this setting. Panics where no setting has this key.
    #[must_use]
    pub fn with(mut self, key: &str, value: impl Into<Value>) -> Self {
        self.0.insert(setting(key).key, value.into());
        self
    }

    /// The value of a setting, where the file has it.
    pub fn get(&self, key: &str) -> Option<&Value> {
        self.0.get(key)
    }

    /// The text of a setting, where the file has it.
    pub fn text(&self, key: &str) -> Option<&str> {
        self.get(key)?.as_str()
    }

    /// The texts of a list, where the file has it.
    pub fn texts(&self, key: &str) -> Vec<String> {
        let items = self.get(key).and_then(Value::as_array).into_iter().flatten();
        items.filter_map(|item| item.as_str().map(str::to_owned)).collect()
    }

    /// The file's text. Equal files have equal texts.
    pub fn to_yaml(&self) -> String {
        serde_saphyr::to_string(self).expect("texts, numbers and lists are always YAML")
    }

    /// Checks the file as the peer of a pod does.
    pub fn check(&self) -> Result<Config, Problems> {
        let loaded = load(&self.to_yaml(), &Surroundings::default(), Mode::Lenient);
        loaded.map(|loaded| loaded.config).map_err(Problems::without_lines)
    }
}

/// `listen.peer` is `peer` in the section `listen`.
fn split_key(key: &'static str) -> (&'static str, &'static str) {
    key.split_once('.').unwrap_or(("", key))
}

/// Writes the settings in the order of `SETTINGS`, nested by section.
impl Serialize for ConfigFile {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut file = serializer.serialize_map(None)?;
        for settings in SETTINGS.chunk_by(|one, next| split_key(one.key).0 == split_key(next.key).0) {
            let given = settings.iter().filter_map(|setting| {
                let (section, name) = split_key(setting.key);
                Some((section, name, self.get(setting.key)?))
            });
            let given: Vec<_> = given.collect();
            match given.first() {
                Some(("", ..)) => {
                    given.iter().try_for_each(|(_, name, value)| file.serialize_entry(name, value))?;
                }
                Some((section, ..)) => file.serialize_entry(section, &Section(&given))?,
                None => {}
            }
        }
        file.end()
    }
}

struct Section<'a>(&'a [(&'static str, &'static str, &'a Value)]);

impl Serialize for Section<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0.iter().map(|(_, name, value)| (name, value)))
    }
}

/// Ignores what is not a setting.
impl<'de> Deserialize<'de> for ConfigFile {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let file = Value::deserialize(deserializer)?;
        let given = SETTINGS.iter().filter_map(|setting| {
            let value = file.pointer(&format!("/{}", setting.key.replace('.', "/")))?;
            (!value.is_null()).then(|| (setting.key, value.clone()))
        });
        Ok(Self(given.collect()))
    }
}
