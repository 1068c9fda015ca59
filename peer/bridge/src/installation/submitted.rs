//! Parses the JSON of a transaction that Sorcha's services submit to a validator, as far as the bridge needs
//! it for routing and tracking.

use serde::de::{Deserializer, MapAccess, Visitor};
use serde_json::Value;
use serde_json::value::RawValue;

use super::docket::unix_milliseconds;

/// Validators drop transactions that are older, in their default settings.
pub(crate) const AGE_MAX_MS: u64 = 60 * 60_000;

/// The fields that a bridge needs. The whole text travels unchanged.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Submitted {
    pub(crate) transaction_id: String,
    pub(crate) register_id: String,
    pub(crate) blueprint_id: Option<String>,
    pub(crate) previous_transaction_id: Option<String>,
    created_unix_ms: Option<i64>,
    expires_unix_ms: Option<i64>,
    /// Whether keys and signatures are base64url. The validator answers 500 otherwise.
    pub(crate) has_readable_signatures: bool,
    /// Earlier values of `registerId`. With any, the validator may read another register than the bridge.
    pub(crate) other_register_ids: Vec<String>,
}

/// Why an ambiguous transaction is refused.
pub(crate) const AMBIGUOUS: &str = "the transaction names its register twice: give registerId once";

/// The fields of an object, with their names in upper case, as .NET compares them. A name may be repeated.
struct Fields;

impl<'a> Visitor<'a> for Fields {
    type Value = Vec<(String, &'a RawValue)>;

    fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("an object")
    }

    fn visit_map<M: MapAccess<'a>>(self, mut map: M) -> Result<Self::Value, M::Error> {
        let mut fields = Vec::new();
        while let Some((name, value)) = map.next_entry::<String, &RawValue>()? {
            fields.push((name.to_uppercase(), value));
        }
        Ok(fields)
    }
}

impl Submitted {
    /// `None` if the text is not such a transaction.
    pub(crate) fn parse(text: &[u8]) -> Option<Self> {
        let text = text.strip_prefix("\u{feff}".as_bytes()).unwrap_or(text);
        let fields = serde_json::Deserializer::from_slice(text).deserialize_map(Fields).ok()?;
        // The last value counts, as in .NET.
        let values = |name: &str| {
            let name = name.to_uppercase();
            fields.iter().rev().filter(move |field| field.0 == name).map(|field| field.1.get())
        };
        let raw = |name: &str| values(name).next();
        let field =
            |name: &str| serde_json::from_str::<String>(raw(name)?).ok().filter(|text| !text.is_empty());
        let signatures = raw("signatures").and_then(|raw| serde_json::from_str::<Vec<Value>>(raw).ok());
        Some(Self {
            transaction_id: field("transactionId")?,
            register_id: field("registerId")?,
            blueprint_id: field("blueprintId"),
            previous_transaction_id: field("previousTransactionId"),
            created_unix_ms: field("createdAt").as_deref().and_then(unix_milliseconds),
            expires_unix_ms: field("expiresAt").as_deref().and_then(unix_milliseconds),
            has_readable_signatures: signatures.is_some_and(|signatures| signatures.iter().all(is_readable)),
            other_register_ids: values("registerId")
                .skip(1)
                .map(|raw| serde_json::from_str(raw).unwrap_or_default())
                .collect(),
        })
    }

    pub(crate) fn is_ambiguous(&self) -> bool {
        !self.other_register_ids.is_empty()
    }

    /// Sorcha creates a register with such a transaction.
    pub(crate) fn is_genesis(&self) -> bool {
        self.blueprint_id.as_deref() == Some("genesis")
    }

    /// Whether a validator no longer seals it.
    pub(crate) fn is_too_old(&self, now_unix_ms: u64) -> bool {
        let end = self.created_unix_ms.map(|created| created.saturating_add_unsigned(AGE_MAX_MS));
        end.into_iter().chain(self.expires_unix_ms).any(|end| end <= now_unix_ms.cast_signed())
    }
}

fn is_readable(signature: &Value) -> bool {
    let is_base64url = |text: &str| {
        let digits = text.trim_end_matches('=');
        digits.len() % 4 != 1
            && digits.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
    };
    ["publicKey", "signatureValue"].iter().all(|wanted| {
        let field =
            signature.as_object().into_iter().flatten().find(|(name, _)| name.eq_ignore_ascii_case(wanted));
        field.and_then(|(_, value)| value.as_str()).is_some_and(is_base64url)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(more: &str) -> Submitted {
        Submitted::parse(
            format!("\u{feff}{{\"TransactionId\":\"a\",\"registerid\":\"b\",{more}}}").as_bytes(),
        )
        .expect(more)
    }

    #[test]
    fn names_are_read_in_any_case_as_dotnet_does() {
        let submitted = parse(r#""blueprintId":"genesis","payload":{"n":1},"expiresAt":null"#);
        assert_eq!((&*submitted.transaction_id, &*submitted.register_id), ("a", "b"));
        assert!(submitted.is_genesis() && !submitted.is_ambiguous() && !submitted.is_too_old(u64::MAX >> 1));
        assert_eq!(Submitted::parse(br#"{"transactionId":""}"#), None);
        assert_eq!(Submitted::parse(b"[]"), None);
    }

    #[test]
    fn a_second_register_makes_a_transaction_ambiguous() {
        for name in ["registerid", "RegisterId", r"register\u0049d", "regi\u{17f}terId"] {
            assert!(parse(&format!(r#""{name}":"c""#)).is_ambiguous(), "{name}");
        }
    }

    #[test]
    fn only_base64url_signatures_are_readable() {
        let is_readable =
            |signatures| parse(&format!(r#""signatures":{signatures}"#)).has_readable_signatures;
        assert!(is_readable(r#"[{"PublicKey":"ab-_","signatureValue":"AA=="}]"#));
        for wrong in ["null", "[null]", "[{}]", r#"[{"publicKey":"ab+/","signatureValue":"AA"}]"#] {
            assert!(!is_readable(wrong), "{wrong}");
        }
    }
}
