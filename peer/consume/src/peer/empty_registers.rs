//! Finds the registers of which a peer holds nothing, because their names may be mistyped.

use std::time::Duration;

use http::Method;
use serde::Deserialize;
use serde::de::IgnoredAny;

use super::channel::{Channel, PeerRequest};
use super::endpoint::Endpoint;

/// How long a peer may take to connect, and to answer. The check only leads to a warning.
const TIMEOUT: Duration = Duration::from_secs(3);

/// The response of `POST /v1/search`.
#[derive(Deserialize)]
struct SearchStep {
    matches: Vec<IgnoredAny>,
    /// 0 once the whole register is searched.
    next: u64,
}

/// Asks the first peer that accepts a connection. Registers about which it does not answer are left out.
/// `parameter` says what the names are: `register` or `registerPattern`.
pub(crate) async fn find_empty_registers<'a>(
    endpoint: &Endpoint,
    parameter: &str,
    names: &'a [String],
) -> Vec<&'a str> {
    let mut empty = Vec::new();
    for address in endpoint.addresses.iter().filter(|_| !names.is_empty()) {
        let Ok(mut channel) = Channel::open(endpoint, address, TIMEOUT).await else { continue };
        for name in names {
            if is_empty(&mut channel, endpoint, (parameter, name)).await == Some(true) {
                empty.push(name.as_str());
            }
        }
        break;
    }
    empty
}

async fn is_empty(channel: &mut Channel, endpoint: &Endpoint, selection: (&str, &str)) -> Option<bool> {
    let query = serde_urlencoded::to_string([selection, ("limit", "1")]).ok()?;
    let request = PeerRequest::new(Method::POST, format!("/v1/search?{query}"));
    let answer = channel.send(request, endpoint.authorization(), TIMEOUT).await.ok()?;
    let step: SearchStep = serde_json::from_slice(&answer).ok()?;
    Some(step.matches.is_empty() && step.next == 0)
}
