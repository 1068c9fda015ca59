//! Finds out whether a peer accepts patterns of registers. A peer before 0.4.0 would ignore them in a
//! subscription, and deliver all registers.

use sorcha_cli::Failure;
use sorcha_proto::v1::{CheckLabelsRequest, CheckLabelsResponse};
use tonic::{Code, Response};

use crate::client::Client;

async fn ask_peer(client: &Client, patterns: &[String]) -> Result<CheckLabelsResponse, Failure> {
    let request =
        CheckLabelsRequest { register_patterns: patterns.to_vec(), ..CheckLabelsRequest::default() };
    let mut node = client.node();
    let call = async move {
        match node.check_labels(request).await {
            // Peers before 0.2.0 lack the method.
            Err(status) if status.code() == Code::Unimplemented => Ok(CheckLabelsResponse::default()),
            answer => answer.map(Response::into_inner),
        }
    };
    client.answer_within(client.timeout(), Box::pin(call)).await
}

/// Whether the peer reads the patterns of a subscription.
pub(crate) async fn accepts_patterns(client: &Client) -> Result<bool, Failure> {
    Ok(ask_peer(client, &[]).await?.accepts_patterns)
}

/// The error for a peer that does not accept patterns.
pub(crate) fn refuse_old_peer() -> Failure {
    let advice = "upgrade it to 0.4.0, or name each register with --register";
    Failure::Refused(format!("this peer is too old for --register-pattern: {advice}"))
}

/// Fails if the peer would ignore these patterns. Returns its warnings of those that may be mistyped.
pub(crate) async fn check_patterns(client: &Client, patterns: &[String]) -> Result<Vec<String>, Failure> {
    if patterns.is_empty() {
        return Ok(Vec::new());
    }
    let answer = ask_peer(client, patterns).await?;
    if answer.accepts_patterns { Ok(answer.warnings) } else { Err(refuse_old_peer()) }
}
