//! Dockets and their hashes as Sorcha's validator makes them, and its formats of times and ids.

use ring::rand::{SecureRandom as _, SystemRandom};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use sorcha_e2e::client::text;

pub(crate) fn sha256(text: &str) -> String {
    hex::encode(Sha256::digest(text))
}

/// 32 random hexadecimal digits, as in the id of a register.
pub(crate) fn unique() -> String {
    let mut bytes = [0; 16];
    SystemRandom::new().fill(&mut bytes).expect("the system has entropy");
    hex::encode(bytes)
}

pub(crate) fn now() -> Value {
    cut_to_milliseconds(&jiff::Timestamp::now().to_string().into())
}

/// A time as MongoDB returns it.
pub(super) fn cut_to_milliseconds(time: &Value) -> Value {
    jiff::Timestamp::from_millisecond(milliseconds(time)).unwrap_or_default().to_string().into()
}

pub(crate) fn milliseconds(time: &Value) -> i64 {
    text(time).parse().map_or(0, jiff::Timestamp::as_millisecond)
}

/// The body of the request that writes a docket.
pub(crate) fn build(
    register: &str,
    number: u64,
    previous: &str,
    created: &Value,
    transactions: &[Value],
) -> Value {
    let root = merkle_root(transactions);
    let hash = sha256(&format!(
        r#"{{"RegisterId":"{register}","DocketNumber":{number},"PreviousHash":"{previous}","MerkleRoot":"{root}","Timestamp":{}}}"#,
        milliseconds(created)
    ));
    let ids: Vec<&Value> = transactions.iter().map(|transaction| &transaction["txId"]).collect();
    json!({
        "docketId": hash, "docketNumber": number, "previousHash": previous, "docketHash": hash, "createdAt": created,
        "transactionIds": ids, "proposerValidatorId": "docker-validator-1", "merkleRoot": root, "transactions": transactions,
    })
}

fn merkle_root(transactions: &[Value]) -> String {
    let leaf = |transaction: &Value| {
        sha256(&format!(
            r#"{{"TransactionId":{},"PayloadHash":{},"Timestamp":{}}}"#,
            transaction["txId"],
            transaction["payloads"][0]["hash"],
            milliseconds(&transaction["timeStamp"])
        ))
    };
    let mut level: Vec<String> = transactions.iter().map(leaf).collect();
    while level.len() > 1 {
        let join = |pair: &[String]| sha256(&[&*pair[0], &pair[pair.len() - 1]].concat());
        level = level.chunks(2).map(join).collect();
    }
    level.pop().unwrap_or_else(|| sha256(""))
}
