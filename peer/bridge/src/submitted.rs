//! Parses the JSON of a transaction that Sorcha's services submit to a validator, as far as the bridge needs it for routing and tracking.

use serde_json::{Map, Value};

use crate::docket::unix_milliseconds;

/// The fields that a bridge needs. The whole text travels unchanged.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Submitted {
    pub(crate) transaction_id: String,
    pub(crate) register_id: String,
    /// Sorcha creates a register with such a transaction.
    pub(crate) is_genesis: bool,
    pub(crate) expires_unix_ms: Option<i64>,
}

impl Submitted {
    /// None if the text is not such a transaction. .NET reads names in any case.
    pub(crate) fn parse(text: &[u8]) -> Option<Self> {
        let fields: Map<String, Value> = serde_json::from_slice(text).ok()?;
        let field = |name: &str| {
            let found = fields.iter().find(|(key, _)| key.eq_ignore_ascii_case(name));
            found.and_then(|(_, value)| value.as_str())
        };
        let transaction_id = field("transactionId").filter(|id| !id.is_empty())?.to_owned();
        Some(Self {
            transaction_id,
            register_id: field("registerId")?.to_owned(),
            is_genesis: field("blueprintId") == Some("genesis"),
            expires_unix_ms: field("expiresAt").and_then(unix_milliseconds),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_read_in_any_case_as_dotnet_does() {
        let text = br#"{"TransactionId":"a","registerid":"b","blueprintId":"genesis","payload":{"n":1},"expiresAt":null}"#;
        let wanted = Submitted {
            transaction_id: "a".to_owned(),
            register_id: "b".to_owned(),
            is_genesis: true,
            expires_unix_ms: None,
        };
        assert_eq!(Submitted::parse(text), Some(wanted));
        assert_eq!(Submitted::parse(br#"{"transactionId":""}"#), None);
        assert_eq!(Submitted::parse(b"[]"), None);
    }
}
