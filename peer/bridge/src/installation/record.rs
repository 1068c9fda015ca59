//! The record of a Sorcha register: its name, its height and other metadata.

use serde::{Deserialize, Deserializer, Serialize};
use serde_json::{Map, Value};

/// A register's record.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Register {
    pub(crate) id: String,
    #[serde(default, deserialize_with = "text_or_empty")]
    pub(crate) name: String,
    #[serde(default)]
    pub(crate) description: Option<String>,
    /// Number of the next docket.
    #[serde(default)]
    pub(crate) height: u64,
    /// Empty in later versions of Sorcha.
    #[serde(default, deserialize_with = "text_or_empty")]
    pub(crate) tenant_id: String,
    #[serde(default, deserialize_with = "text_or_empty")]
    pub(crate) created_at: String,
    /// Changes with every docket, so it shows a restore that has kept the height.
    #[serde(default)]
    pub(crate) updated_at: Option<String>,
    #[serde(default)]
    pub(crate) advertise: bool,
    /// All other fields, as the Register Service returned them.
    #[serde(flatten)]
    pub(crate) other: Map<String, Value>,
}

impl Register {
    /// Whether Sorcha has marked the register as another installation's. Only later versions of Sorcha do
    /// that.
    pub(crate) fn is_remote(&self) -> bool {
        self.other.get("syncState").is_some_and(|state| !state.is_null())
    }

    /// Whether this is the empty record that a later Sorcha creates before it subscribes to the register.
    pub(crate) fn is_placeholder(&self) -> bool {
        self.height == 0 && self.is_remote()
    }
}

fn text_or_empty<'de, D: Deserializer<'de>>(deserializer: D) -> Result<String, D::Error> {
    Ok(Option::<String>::deserialize(deserializer)?.unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_record_keeps_unknown_fields_and_reads_missing_texts_as_empty() {
        for text in [r#"{"id":"a","syncState":1}"#, r#"{"id":"a","syncState":1,"tenantId":null}"#] {
            let record: Register = serde_json::from_str(text).expect(text);
            assert!(record.is_placeholder());
            let sent = json!(record);
            assert_eq!(json!([sent["name"], sent["tenantId"], sent["syncState"]]), json!(["", "", 1]));
        }
        let own: Register = serde_json::from_str(r#"{"id":"a","syncState":null}"#).expect("a record");
        assert!(!own.is_placeholder());
    }
}
