//! The JSON of dockets, and the check of the hashes that tie a docket to its predecessor, its transactions
//! and their payloads. The hashed texts must match those of Sorcha's .NET code byte for byte.
//!
//! The hashes have no key, so they detect damage, not forgery. An installation that copies a register
//! therefore takes dockets only from the peer of the register's home.

use std::collections::{HashMap, HashSet};
use std::fmt::Write as _;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::value::RawValue;
use serde_json::{Map, Value};
use sha2::{Digest as _, Sha256};

/// The fields of a request to write a docket that the bridge sets itself. The register is in the request's
/// path.
const RESERVED_FIELDS: [&str; 10] = [
    "docketId",
    "docketNumber",
    "previousHash",
    "docketHash",
    "createdAt",
    "transactionIds",
    "proposerValidatorId",
    "merkleRoot",
    "transactions",
    "registerId",
];

/// A sealed docket with its transactions, in the form in which a Register Service takes it.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Docket {
    #[serde(rename = "docketId")]
    pub(crate) id: String,
    #[serde(rename = "docketNumber")]
    pub(crate) number: u64,
    pub(crate) previous_hash: Option<String>,
    #[serde(rename = "docketHash")]
    pub(crate) hash: String,
    pub(crate) created_at: String,
    pub(crate) transaction_ids: Vec<String>,
    pub(crate) proposer_validator_id: Option<String>,
    /// Empty where it is not known. Only later versions of Sorcha store it.
    pub(crate) merkle_root: String,
    /// Raw JSON, as the home's Register Service returned it, so that fields of later Sorcha versions are not
    /// lost.
    pub(crate) transactions: Vec<Box<RawValue>>,
    /// All other fields that the home's Register Service returned, such as the signed `votes` of later
    /// versions.
    #[serde(flatten, deserialize_with = "unreserved_fields")]
    pub(crate) other: Map<String, Value>,
    /// Whether this bridge has read the docket from its Register Service, and could not check the docket's
    /// own hash.
    #[serde(skip)]
    pub(crate) is_partly_verified: bool,
}

/// A docket without its transactions, as a Register Service returns it.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct StoredDocket {
    id: u64,
    previous_hash: Option<String>,
    pub(super) hash: String,
    transaction_ids: Vec<String>,
    pub(super) time_stamp: String,
    proposer_validator_id: Option<String>,
    merkle_root: Option<String>,
    #[serde(flatten, deserialize_with = "unreserved_fields")]
    other: Map<String, Value>,
}

impl StoredDocket {
    /// Later versions of Sorcha have a list in `votes`. The tested version has the name of the proposing
    /// validator there.
    pub(super) fn has_vote_list(&self) -> bool {
        self.other.get("votes").is_some_and(Value::is_array)
    }

    pub(super) fn with_transactions(mut self, transactions: Vec<Box<RawValue>>) -> Docket {
        // A later Register Service would refuse text in `votes`.
        if let Some(Value::String(proposer)) = self.other.get("votes") {
            self.proposer_validator_id.get_or_insert_with(|| proposer.clone());
            self.other.remove("votes");
        }
        Docket {
            id: self.hash.clone(),
            number: self.id,
            previous_hash: self.previous_hash.filter(|hash| !hash.is_empty()),
            hash: self.hash,
            created_at: self.time_stamp,
            transaction_ids: self.transaction_ids,
            proposer_validator_id: self.proposer_validator_id,
            merkle_root: self.merkle_root.unwrap_or_default(),
            transactions,
            other: self.other,
            is_partly_verified: false,
        }
    }
}

/// .NET reads names in any case and takes the last value, so a field `Transactions` would replace the
/// `transactions` that were verified.
fn unreserved_fields<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Map<String, Value>, D::Error> {
    let mut fields = Map::<String, Value>::deserialize(deserializer)?;
    fields.retain(|name, _| {
        let name = name.to_uppercase();
        !RESERVED_FIELDS.iter().any(|reserved| reserved.eq_ignore_ascii_case(&name))
    });
    Ok(fields)
}

/// The fields of a transaction that are checked.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Transaction {
    tx_id: String,
    register_id: String,
    time_stamp: String,
    #[serde(default)]
    payloads: Option<Vec<Payload>>,
}

#[derive(Debug, Deserialize)]
struct Payload {
    hash: String,
    data: String,
}

/// Why a docket is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum DocketError {
    #[error("docket {0} has a transaction that cannot be read: {1}")]
    Unreadable(u64, String),
    #[error("docket {0} has the time '{1}', which cannot be read")]
    Time(u64, String),
    #[error("transaction {1} in docket {0} belongs to another register, {2}")]
    OtherRegister(u64, String, String),
    #[error("transaction {1} in docket {0} is not in the docket's list of ids")]
    Unlisted(u64, String),
    #[error("payload {2} of transaction {1} in docket {0} does not match its hash")]
    Payload(u64, String, usize),
    #[error("docket {0} does not match its hash {1}")]
    Hash(u64, String),
    #[error(
        "docket {0} does not continue the chain: its previous hash is {1}, but the preceding docket has the hash {2}"
    )]
    Predecessor(u64, String, String),
}

impl Docket {
    pub(crate) fn sealed_unix_ms(&self) -> Option<u64> {
        unix_milliseconds(&self.created_at)?.try_into().ok()
    }

    /// Checks every hash, and returns the Merkle root. `previous_hash`: of the docket before it, if that is
    /// known.
    ///
    /// Returns `None`, and does not check the docket's own hash, if the hash of one of its transactions is
    /// not available: that transaction has no payload, or its id is also in an earlier docket.
    pub(crate) fn verify(
        &self,
        register: &str,
        previous_hash: Option<&str>,
    ) -> Result<Option<String>, DocketError> {
        let number = self.number;
        let named = self.previous_hash.as_deref().unwrap_or_default();
        if let Some(previous) = previous_hash.filter(|previous| *previous != named) {
            return Err(DocketError::Predecessor(number, named.to_owned(), previous.to_owned()));
        }
        let root = self.merkle_root_of(&self.read_transactions(register)?)?;
        if let Some(root) = &root
            && self.hash_with(register, root)? != self.hash
        {
            return Err(DocketError::Hash(number, self.hash.clone()));
        }
        Ok(root)
    }

    /// Parses the transactions into a map by id, and checks each one's register, id and payload hashes.
    fn read_transactions(&self, register: &str) -> Result<HashMap<String, Transaction>, DocketError> {
        let number = self.number;
        let listed: HashSet<&String> = self.transaction_ids.iter().collect();
        let mut transactions = HashMap::with_capacity(self.transactions.len());
        for raw in &self.transactions {
            let transaction: Transaction = serde_json::from_str(raw.get())
                .map_err(|error| DocketError::Unreadable(number, error.to_string()))?;
            let id = transaction.tx_id.clone();
            if transaction.register_id != register {
                return Err(DocketError::OtherRegister(number, id, transaction.register_id));
            }
            if !listed.contains(&id) {
                return Err(DocketError::Unlisted(number, id));
            }
            for (at, payload) in transaction.payloads.iter().flatten().enumerate() {
                // The hash of the first payload goes into the Merkle root, so it must match; further payloads
                // may have no hash.
                if !payload.matches() && (at == 0 || !payload.hash.is_empty()) {
                    return Err(DocketError::Payload(number, id, at + 1));
                }
            }
            transactions.insert(id, transaction);
        }
        Ok(transactions)
    }

    /// The Merkle root. `None` if a listed transaction has no payload, or is missing (which happens if an
    /// earlier docket has it too).
    fn merkle_root_of(
        &self,
        transactions: &HashMap<String, Transaction>,
    ) -> Result<Option<String>, DocketError> {
        let mut level = Vec::with_capacity(self.transaction_ids.len());
        for id in &self.transaction_ids {
            let Some(transaction) = transactions.get(id) else { return Ok(None) };
            let Some(payload) = transaction.payloads.iter().flatten().next() else { return Ok(None) };
            level.push(sha256(format!(
                r#"{{"TransactionId":{},"PayloadHash":{},"Timestamp":{}}}"#,
                quote(id),
                quote(&payload.hash),
                self.milliseconds(&transaction.time_stamp)?
            )));
        }
        if level.is_empty() {
            return Ok(Some(sha256("")));
        }
        while level.len() > 1 {
            // In a level of odd length, the last hash is paired with itself.
            level =
                level.chunks(2).map(|pair| sha256(format!("{}{}", pair[0], pair[pair.len() - 1]))).collect();
        }
        Ok(level.pop())
    }

    fn hash_with(&self, register: &str, root: &str) -> Result<String, DocketError> {
        Ok(sha256(format!(
            r#"{{"RegisterId":{},"DocketNumber":{},"PreviousHash":{},"MerkleRoot":{},"Timestamp":{}}}"#,
            quote(register),
            self.number,
            quote(self.previous_hash.as_deref().unwrap_or_default()),
            quote(root),
            self.milliseconds(&self.created_at)?
        )))
    }

    fn milliseconds(&self, time: &str) -> Result<i64, DocketError> {
        unix_milliseconds(time).ok_or_else(|| DocketError::Time(self.number, time.to_owned()))
    }
}

impl Payload {
    /// Whether `hash` is that of the base64-decoded data, or of the data as text: a Register Service stores
    /// text that is not base64 unchanged.
    fn matches(&self) -> bool {
        let decoded = decode_base64(&self.data).is_some_and(|bytes| sha256(bytes) == self.hash_as_hex());
        decoded || sha256(&self.data) == self.hash_as_hex()
    }

    /// `hash` in lower-case hexadecimal. It may also be base64 or base64url: a MongoDB store returns a base64
    /// hash as base64url.
    fn hash_as_hex(&self) -> String {
        let is_hex = self.hash.len() == 64 && self.hash.bytes().all(|byte| byte.is_ascii_hexdigit());
        if is_hex {
            return self.hash.to_ascii_lowercase();
        }
        decode_base64(&self.hash).map_or_default(hex::encode)
    }
}

/// Reads base64 or base64url, with or without padding.
pub(super) fn decode_base64(text: &str) -> Option<Vec<u8>> {
    URL_SAFE_NO_PAD.decode(text.trim_end_matches('=').replace('+', "-").replace('/', "_")).ok()
}

/// Whole milliseconds since 1970 of a time as .NET writes it, with up to seven decimals; cut, not rounded.
pub(crate) fn unix_milliseconds(time: &str) -> Option<i64> {
    let time: jiff::Timestamp = time.parse().or_else(|_| format!("{time}Z").parse()).ok()?;
    Some(time.as_millisecond())
}

/// In lower-case hexadecimal.
pub(crate) fn sha256(bytes: impl AsRef<[u8]>) -> String {
    hex::encode(Sha256::digest(bytes))
}

/// A JSON string as .NET's default encoder writes it: it escapes whatever HTML gives a meaning, and
/// everything that is not ASCII.
fn quote(text: &str) -> String {
    let mut quoted = String::with_capacity(text.len() + 2);
    quoted.push('"');
    for unit in text.encode_utf16() {
        match u8::try_from(unit) {
            Ok(0x08) => quoted.push_str("\\b"),
            Ok(b'\t') => quoted.push_str("\\t"),
            Ok(b'\n') => quoted.push_str("\\n"),
            Ok(0x0c) => quoted.push_str("\\f"),
            Ok(b'\r') => quoted.push_str("\\r"),
            Ok(b'\\') => quoted.push_str("\\\\"),
            Ok(byte @ 0x20..=0x7e) if !b"\"&'+<>`".contains(&byte) => quoted.push(char::from(byte)),
            // Writing to a string does not fail.
            _ => drop(write!(quoted, "\\u{unit:04X}")),
        }
    }
    quoted.push('"');
    quoted
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const REGISTER: &str = "00000000000000000000000000000001";

    fn transaction(number: u32, time: &str) -> (String, Box<RawValue>) {
        let payload = format!(r#"{{"type":"action","n":{number}}}"#);
        let id = sha256(&payload);
        let data = URL_SAFE_NO_PAD.encode(&payload);
        let text = format!(
            r#"{{"txId":"{id}","registerId":"{REGISTER}","timeStamp":"{time}","payloads":[{{"hash":"{id}","data":"{data}"}}],"later":1}}"#
        );
        (id, RawValue::from_string(text).expect("JSON"))
    }

    /// The example of Sorcha's rules, whose hashes were computed from them by another program.
    fn example() -> Docket {
        let first = transaction(1, "2026-01-02T03:04:05.678Z");
        let second = transaction(2, "2026-01-02T03:04:06.5Z");
        let hash = "c4725b7fb249dcd2d35e5634c756f56f1069a40e5abc9916c4ce1686aaf5c7f1";
        Docket {
            id: hash.to_owned(),
            number: 1,
            previous_hash: Some("ab".repeat(32)),
            hash: hash.to_owned(),
            created_at: "2026-01-02T03:04:10.25Z".to_owned(),
            transaction_ids: vec![first.0, second.0],
            proposer_validator_id: Some("docker-validator-1".to_owned()),
            transactions: vec![second.1, first.1],
            ..Docket::default()
        }
    }

    /// The request that a copy's Register Service gets for a message with this docket.
    fn write_request(message: &str) -> Value {
        json!(serde_json::from_str::<Docket>(message).expect(message))
    }

    #[test]
    fn a_docket_of_any_version_reaches_a_copy_whole() {
        let carry = |fields: &str| {
            let text = format!(r#"{{"id":1,"hash":"h","transactionIds":[],"timeStamp":"t",{fields}}}"#);
            let stored: StoredDocket = serde_json::from_str(&text).expect(fields);
            let docket = stored.with_transactions(example().transactions);
            let request = write_request(&serde_json::to_string(&docket).expect("JSON"));
            assert_eq!(request["transactions"][0]["later"], 1);
            json!([request["proposerValidatorId"], request["merkleRoot"], request["votes"], request["epoch"]])
        };
        assert_eq!(carry(r#""votes":"v""#), json!(["v", "", null, null]));
        assert_eq!(
            carry(r#""votes":[{"by":"w"}],"proposerValidatorId":"v","merkleRoot":"r","epoch":7"#),
            json!(["v", "r", [{ "by": "w" }], 7])
        );
    }

    #[test]
    fn an_unknown_field_cannot_replace_a_verified_one() {
        let mut message = json!(example());
        let names: Vec<String> = message.as_object().expect("an object").keys().cloned().collect();
        for name in names {
            message[name.to_uppercase()] = "forged".into();
        }
        assert_eq!(write_request(&message.to_string()), json!(example()));
    }

    #[test]
    fn a_docket_has_the_hashes_of_sorchas_rules() {
        let docket = example();
        let root = docket.verify(REGISTER, Some(&"ab".repeat(32))).expect("it is whole");
        assert_eq!(root.as_deref(), Some("c3b3c880eb6777dda6dbdab49b3c53134a952f920f829f95418c3873dc605056"));
    }

    #[test]
    fn any_changed_value_that_a_hash_covers_is_refused() {
        let check = |change: &dyn Fn(&mut Docket), wanted: &str| {
            let mut docket = example();
            change(&mut docket);
            let error = docket.verify(REGISTER, Some(&"ab".repeat(32))).expect_err(wanted);
            assert!(error.to_string().contains(wanted), "{error}");
        };
        check(&|docket| docket.number = 2, "docket 2 does not match its hash");
        check(&|docket| docket.created_at = "2026-01-02T03:04:10.251Z".to_owned(), "does not match its hash");
        check(&|docket| docket.transaction_ids.reverse(), "does not match its hash");
        check(&|docket| docket.hash.replace_range(..1, "d"), "does not match its hash d472");
        check(&|docket| docket.previous_hash = None, "does not continue the chain");
        check(&|docket| drop(docket.transaction_ids.pop()), "is not in the docket's list");
        let edit = |docket: &mut Docket, from: &str, to: &str| {
            let text = docket.transactions[0].get().replacen(from, to, 1);
            docket.transactions[0] = RawValue::from_string(text).expect("JSON");
        };
        check(&|docket| edit(docket, r#""data":"ey"#, r#""data":"fy"#), "payload 1 of transaction f4c8d356");
        check(&|docket| edit(docket, "06.5Z", "06.6Z"), "does not match its hash");
        check(&|docket| edit(docket, "0001", "0002"), "belongs to another register");
        check(&|docket| edit(docket, "2026-01", "yesterday"), "cannot be read");
    }

    #[test]
    fn a_docket_with_a_transaction_whose_hash_is_not_stored_has_no_root() {
        let mut docket = example();
        drop(docket.transactions.pop());
        assert_eq!(docket.verify(REGISTER, None), Ok(None));
    }

    #[test]
    fn text_is_escaped_as_dotnet_does() {
        assert_eq!(quote(r#"a"b\c"#), r#""a\u0022b\\c""#);
        assert_eq!(quote("<é+\n😀\u{7f}>"), r#""\u003C\u00E9\u002B\n\uD83D\uDE00\u007F\u003E""#);
        assert_eq!(unix_milliseconds("2026-01-02T03:04:05.6789999Z"), Some(1_767_323_045_678));
        assert_eq!(unix_milliseconds("2026-01-02T04:04:05.678+01:00"), Some(1_767_323_045_678));
        assert_eq!(unix_milliseconds("2026-01-02T03:04:05"), Some(1_767_323_045_000));
    }
}
