//! Reads the keys with which the API server signs service-account tokens. Enrolment verifies tokens with
//! them, and peers get them for the tokens of applications.

use std::time::Duration;

use kube::Client;
use parking_lot::Mutex;
use sorcha_operator_kube::{ApiError, DEADLINE, ask};
use sorcha_operator_services::error_chain;
use sorcha_service_accounts::KeySet;
use tokio::time::Instant;
use tracing::warn;

const PATH: &str = "/openid/v1/jwks";
/// How long an answer serves all networks. Less than the time between two reconciles of a healthy network, so
/// that each brings new keys.
const CACHED: Duration = Duration::from_secs(30);

pub(crate) async fn fetch(client: &Client) -> Result<KeySet, ApiError> {
    let request = http::Request::get(PATH).body(Vec::new()).expect("the path is well-formed");
    ask(format!("get {PATH}"), DEADLINE, client.request(request)).await
}

/// The keys as the file that peers read.
pub(crate) struct ClusterKeys {
    client: Client,
    last: Mutex<Option<(Instant, Result<String, String>)>>,
}

impl ClusterKeys {
    pub(crate) fn new(client: Client) -> Self {
        Self { client, last: Mutex::default() }
    }

    pub(crate) async fn json(&self) -> Result<String, String> {
        let cached = self.last.lock().clone().filter(|(read_at, _)| read_at.elapsed() < CACHED);
        if let Some((_, answer)) = cached {
            return answer;
        }
        let answer =
            fetch(&self.client).await.map_err(|error| error_chain(&error)).and_then(|keys| to_json(&keys));
        if let Err(error) = &answer {
            warn!(
                "cannot read the cluster's token signing keys, so peers keep using the previous keys: {error}"
            );
        }
        *self.last.lock() = Some((Instant::now(), answer.clone()));
        answer
    }
}

/// Sorts the keys, because the API servers of one cluster may list them in different orders.
fn to_json(keys: &KeySet) -> Result<String, String> {
    let mut set = serde_json::to_value(keys).expect("keys are JSON");
    let keys = set["keys"].as_array_mut().filter(|keys| !keys.is_empty());
    keys.ok_or_else(|| format!("{PATH} lists no key"))?.sort_by_key(serde_json::Value::to_string);
    Ok(set.to_string())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_order_of_the_keys_changes_nothing_and_no_keys_are_a_failure() {
        let text = |ids: &[&str]| {
            let keys: Vec<_> = ids.iter().map(|id| json!({"kid": id, "kty": "RSA"})).collect();
            to_json(&serde_json::from_value(json!({"keys": keys})).expect("a key set"))
        };
        assert_eq!(text(&["a", "b"]), text(&["b", "a"]));
        assert!(text(&["a"]).is_ok() && text(&[]).is_err());
    }
}
