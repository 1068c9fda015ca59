//! The acknowledgement level of a submission, which says when the caller gets its response.
//!
//! The level `local` is reached when the transaction is durable at this peer. A number is reached when that
//! many holders (other peers that have the transaction on disk) are known. `site` and `zone` are reached with
//! one holder outside this peer's.

use std::time::Duration;

use sorcha_peer_core::failure_domain::FailureDomain;
use sorcha_peer_core::types::TxId;
use sorcha_peer_node::handle::NodeHandle;
use sorcha_settings::HOLDERS_MAX;
use sorcha_text::excerpt;

use crate::error::ApiError;

/// The longest wait for holders.
pub(crate) const WAIT_MS_MAX: u64 = 3_600_000;
/// Default wait for holders. Guess: longer than a working link takes.
pub(crate) const WAIT_MS_DEFAULT: u64 = 30_000;

/// When to answer a submission.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct AckLevel {
    /// 0: the level `local`.
    pub(super) holders: u32,
    /// Only a holder outside this domain counts.
    pub(super) outside: Option<FailureDomain>,
    pub(super) wait: Duration,
}

impl AckLevel {
    /// Without `holders` the level is `local`, or one holder if this peer's storage is not durable. A
    /// `wait_ms` of 0 means the default wait.
    fn counting(node: &NodeHandle, holders: Option<u32>, wait_ms: u64) -> Result<Self, ApiError> {
        let holders = match holders {
            None if node.transactions().settings().is_durable => 0,
            None => 1,
            Some(0) if !node.transactions().settings().is_durable => {
                let message = "with state.durable: false this peer cannot promise 'local': require a copy on another peer, for example with ack=1";
                return Err(ApiError::invalid("ack", message));
            }
            Some(holders) if holders > HOLDERS_MAX => {
                let message = format!("ack {holders} is too high: use at most {HOLDERS_MAX}");
                return Err(ApiError::invalid("ack", message));
            }
            Some(holders) => holders,
        };
        Ok(Self { holders, outside: None, wait: parse_wait(wait_ms)? })
    }

    fn outside(node: &NodeHandle, domain: FailureDomain, wait_ms: u64) -> Result<Self, ApiError> {
        if !node.transactions().settings().domains.contains(domain) {
            let (name, advice) = match domain {
                FailureDomain::Site => ("site", "set `site` at every peer, or `spec.site` in each manifest"),
                FailureDomain::Zone => (
                    "zone",
                    "set `zone` at every peer; in Kubernetes the pod needs the label topology.kubernetes.io/zone",
                ),
            };
            let message = format!("ack={name} cannot be met, because this peer has no {name}: {advice}");
            return Err(ApiError::invalid("ack", message));
        }
        Ok(Self { holders: 1, outside: Some(domain), wait: parse_wait(wait_ms)? })
    }

    /// From the fields of a gRPC request.
    pub(crate) fn new(
        node: &NodeHandle,
        holders: Option<u32>,
        outside: &str,
        wait_ms: u64,
    ) -> Result<Self, ApiError> {
        match (find_domain(outside), holders) {
            _ if outside.is_empty() => Self::counting(node, holders, wait_ms),
            (Some(domain), None | Some(1)) => Self::outside(node, domain, wait_ms),
            (Some(_), Some(holders)) => {
                Err(ApiError::invalid("holders", format!("holders is {holders}: with outside it must be 1")))
            }
            (None, _) => Err(ApiError::invalid(
                "outside",
                format!("outside '{}' is not valid: write site or zone", excerpt(outside)),
            )),
        }
    }

    /// The holders of a transaction, once the level is reached or the wait is over.
    pub(super) async fn count_holders(self, node: &NodeHandle, id: TxId) -> u32 {
        let holders = match self.outside {
            Some(domain) => node.transactions().holder_outside(id, domain, self.wait).await,
            None if self.holders > 0 => node.transactions().holders(id, self.holders, self.wait).await,
            None => Ok(0),
        };
        // If the peer stops meanwhile, the transaction is still accepted.
        holders.unwrap_or(0)
    }

    /// Parses `local`, `site`, `zone` or a number above zero.
    pub(crate) fn parse(node: &NodeHandle, ack: Option<&str>, wait_ms: u64) -> Result<Self, ApiError> {
        if let Some(domain) = ack.and_then(find_domain) {
            return Self::outside(node, domain, wait_ms);
        }
        let holders = match ack {
            None => None,
            Some("local") => Some(0),
            Some(text) => Some(text.parse().ok().filter(|holders| *holders > 0).ok_or_else(|| {
                let shown = excerpt(text);
                ApiError::invalid("ack", format!("ack '{shown}' is not valid: write local, site, zone, or a number of peers from 1 to {HOLDERS_MAX}"))
            })?),
        };
        Self::counting(node, holders, wait_ms)
    }
}

fn find_domain(name: &str) -> Option<FailureDomain> {
    FailureDomain::ALL.into_iter().find(|domain| domain.as_str() == name)
}

/// Checks the wait for holders that a request names; 0: the default.
pub(crate) fn parse_wait(wait_ms: u64) -> Result<Duration, ApiError> {
    if wait_ms > WAIT_MS_MAX {
        let message = format!(
            "wait {wait_ms} is too long: use at most {WAIT_MS_MAX} ms, and check later which peers have the transaction"
        );
        return Err(ApiError::invalid("wait", message));
    }
    Ok(Duration::from_millis(if wait_ms == 0 { WAIT_MS_DEFAULT } else { wait_ms }))
}
