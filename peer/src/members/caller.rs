//! The client side of the `Members` calls that work without a valid certificate of this peer: joining a network with an invitation, and
//! exchanging the roster (the signed list of members and their certificates) with a peer that is not linked.
//!
//! The remote certificate is not checked. Nothing secret is sent, and every part of the answer is signed.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use jiff::Timestamp;
use rustls_pki_types::{IpAddr, ServerName};
use sha2::{Digest as _, Sha256};
use sorcha_config::proxy::Proxy;
use sorcha_proto::v1;
use sorcha_proto::v1::members_client::MembersClient;
use sorcha_roster::{Invitation, Roster};
use sorcha_tls::{CertificateVerifier, HTTP2, client_config};
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Response, Status};

use super::exchange::{client, update_proof};
use super::files::{MemberFiles, MembersError};
use crate::transport::{ConnectionError, connect, printable, single_connection};

/// One call: the remote peer may ask others before it answers.
const CALL_TIMEOUT: Duration = Duration::from_secs(20);

/// Calls a peer. `call` gets the SHA-256 of the certificate that it shows.
async fn call<T>(
    proxy: Option<&Proxy>,
    address: &str,
    call: impl AsyncFnOnce(MembersClient<Channel>, [u8; 32]) -> Result<Response<T>, Status>,
) -> Result<T, (Code, String)> {
    let failed = |error: String| (Code::Unavailable, format!("{address}: {error}"));
    let calling = async {
        let proxy = proxy.filter(|proxy| proxy.is_for(address));
        let (tcp, remote) = connect(proxy, address).await.map_err(failed)?;
        let config = client_config(CertificateVerifier::accept_any(), None, &[HTTP2]);
        let config = Arc::new(config.map_err(|error| failed(error.to_string()))?);
        let name = ServerName::IpAddress(IpAddr::from(remote.ip()));
        let tls = TlsConnector::from(config).connect(name, tcp).await;
        let tls = tls.map_err(|error| failed(ConnectionError::of(&error).to_string()))?;
        let shown = tls.get_ref().1.peer_certificates().and_then(<[_]>::first).map(Sha256::digest);
        let shown = shown.ok_or_else(|| failed("it shows no certificate".to_owned()))?.into();
        let channel =
            Endpoint::from_static("http://peer").connect_with_connector(single_connection(tls)).await;
        let channel = channel.map_err(|error| failed(format!("HTTP/2 failed: {error}")))?;
        match call(client(channel), shown).await {
            Ok(answer) => Ok(answer.into_inner()),
            Err(status) => Err((status.code(), format!("{address}: {}", printable(status.message())))),
        }
    };
    let seconds = CALL_TIMEOUT.as_secs();
    timeout(CALL_TIMEOUT, calling)
        .await
        .unwrap_or_else(|_| Err(failed(format!("no answer within {seconds} s"))))
}

/// Why a peer has not exchanged rosters. Nothing proves that it is a peer of the network.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(super) enum UpdateError {
    /// The remote peer says that this peer is no member.
    Refused(String),
    /// The call failed for another reason.
    Failed(String),
}

/// Exchanges rosters with the peer at an address.
pub(super) async fn update(
    files: &MemberFiles,
    proxy: Option<&Proxy>,
    address: &str,
    roster: &Roster,
) -> Result<v1::Roster, UpdateError> {
    let key = files.key().map_err(|error| UpdateError::Failed(error.to_string()))?;
    let updated = call(proxy, address, async |mut client, shown| {
        let proof = key.sign(&update_proof(&shown)).map_err(|error| Status::internal(error.to_string()))?;
        let roster = Some(roster.to_message());
        client
            .update(v1::UpdateRequest { name: files.uri.peer().to_owned(), proof: proof.into(), roster })
            .await
    });
    updated.await.map_err(|(code, error)| match code {
        Code::PermissionDenied => UpdateError::Refused(error),
        _ => UpdateError::Failed(error),
    })
}

/// Why a peer did not join.
#[derive(Debug, thiserror::Error)]
pub enum JoinNetworkError {
    /// No address of the invitation leads to a peer that can admit it.
    #[error("no peer of the network answers: {0}")]
    Unreachable(String),
    /// The invitation is not valid.
    #[error("{0}")]
    Refused(String),
    /// The answer is that of another network, or a file was not written.
    #[error(transparent)]
    Members(#[from] MembersError),
}

/// Joins the network of an invitation, and writes the files of the new member. The peer that answers first counts.
pub async fn join(
    invitation: &Invitation,
    files: &MemberFiles,
    proxy: Option<&Proxy>,
) -> Result<Roster, JoinNetworkError> {
    // The key is stored first: an invitation is valid for one key.
    let request = invitation.join_request(&files.public_key()?);
    let calls = invitation.addresses.iter().map(|address| {
        let request = request.clone();
        call(proxy, address, async move |mut client, _| client.join(request).await)
    });
    let mut calls: FuturesUnordered<_> = calls.collect();
    let mut errors = Vec::new();
    while let Some(answer) = calls.next().await {
        match answer {
            Ok(answer) => {
                let mut roster = Roster::new(invitation.network_key);
                roster
                    .merge(&Roster::from_message(answer).map_err(MembersError::from)?)
                    .map_err(MembersError::from)?;
                files.create_roster(&roster)?;
                files.write_tls(&roster, Timestamp::now())?;
                return Ok(roster);
            }
            Err((Code::PermissionDenied, error)) => return Err(JoinNetworkError::Refused(error)),
            Err((_, error)) => errors.push(error),
        }
    }
    Err(JoinNetworkError::Unreachable(errors.join("; ")))
}
