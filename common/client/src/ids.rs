//! Transaction ids on the command line: all 64 digits, or a prefix of at least 8.

use bytes::Bytes;
use futures::future::join_all;
use sorcha_cli::{Failure, escape};
use sorcha_proto::v1::GetTransactionRequest;
use tonic::Code;

use crate::client::Client;

/// Digits of the shortest prefix: `tail` shows as many.
const DIGITS_MIN: usize = 8;
/// Digits of a complete id.
const DIGITS: usize = 64;

/// An id or a prefix of one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TypedId(String);

impl TypedId {
    /// Checks the digits, without a request to the peer.
    pub fn parse(text: &str) -> Result<Self, Failure> {
        let digits = text.trim();
        let is_hex = digits.bytes().all(|byte| byte.is_ascii_hexdigit());
        if is_hex && (DIGITS_MIN..=DIGITS).contains(&digits.len()) {
            return Ok(Self(digits.to_ascii_lowercase()));
        }
        Err(Failure::Usage(format!(
            "'{}' is not an id: write its {DIGITS} hexadecimal digits, or at least the first {DIGITS_MIN}",
            escape::text(text)
        )))
    }

    /// The id or prefix as bytes. The API takes whole bytes only, so for an odd number of digits this asks
    /// the peer for each of the 16 possible next digits, and returns the one id that matches.
    pub(crate) async fn bytes(&self, client: &Client) -> Result<Bytes, Failure> {
        if let Ok(bytes) = hex::decode(&self.0) {
            return Ok(bytes.into());
        }
        let ask = async |last: char| {
            let id = hex::decode(format!("{}{last}", self.0)).unwrap_or_default().into();
            let request = GetTransactionRequest { id, header_only: true };
            match tokio::time::timeout(client.timeout(), client.node().get_transaction(request)).await {
                Ok(Ok(found)) => Ok(Some(found.into_inner().id)),
                Ok(Err(status)) if status.code() == Code::NotFound => Ok(None),
                Ok(Err(status)) => Err(client.failure(&status)),
                Err(_) => Err(client.late()),
            }
        };
        let found = join_all("0123456789abcdef".chars().map(ask)).await;
        let found: Vec<Bytes> = found.into_iter().filter_map(Result::transpose).collect::<Result<_, _>>()?;
        match found.as_slice() {
            [id] => Ok(id.clone()),
            [] => Err(Failure::Refused(format!("no transaction here has an id that begins with {}", self.0))),
            [first, second, ..] => {
                let first = hex::encode(first);
                let second = hex::encode(second);
                Err(Failure::Refused(format!(
                    "more than one id has this prefix: {first}, {second}; give more digits"
                )))
            }
        }
    }

    /// The complete id. For a prefix this asks the peer.
    pub(crate) async fn whole(&self, client: &Client) -> Result<Bytes, Failure> {
        let id = self.bytes(client).await?;
        if id.len() * 2 == DIGITS {
            return Ok(id);
        }
        Ok(client.get_header(id).await?.id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_is_its_digits_or_the_first_eight_or_more() {
        let whole = "0123456789abcdef".repeat(4);
        for good in ["0123abcd", "0123ABCD5", " 0123abcd5678 ", &whole] {
            let typed = TypedId::parse(good).expect("an id");
            assert_eq!(typed.0, good.trim().to_ascii_lowercase());
        }
        for bad in ["", "0123abc", "0123abcg", "größe123", &format!("{whole}0")] {
            let refusal = TypedId::parse(bad).expect_err("no id").to_string();
            assert!(refusal.contains("at least the first 8"), "{refusal}");
        }
    }
}
