//! The client side of the `Members` calls that work without a valid certificate of this peer: joining a
//! network with an invitation, and exchanging the roster with a peer that is not linked.
//!
//! The remote certificate is not checked. Nothing secret is sent, and every part of the answer is signed. The
//! handshake proves the remote peer's key, by which the roster shows whether it is a member.

use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use futures::future::{Either, select};
use futures::stream::FuturesUnordered;
use jiff::Timestamp;
use sha2::{Digest as _, Sha256};
use sorcha_config::proxy::Proxy;
use sorcha_peer_net::http_client::open_channel;
use sorcha_peer_net::transport::{ConnectionError, call_error_text, connect, server_name};
use sorcha_pki::PublicKey;
use sorcha_proto::v1;
use sorcha_proto::v1::newcomer_client::NewcomerClient;
use sorcha_roster::{Invitation, InvitationId, Roster};
use sorcha_tls::{CertificateVerifier, HTTP2, client_config};
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Status};

use super::exchange::{RosterExchange, announced, client, update_proof};
use super::files::{MemberFiles, MembersError};
use super::newcomer::wait_for_issuer;

/// One call: the remote peer may ask others before it answers.
const CALL_TIMEOUT: Duration = Duration::from_secs(20);

/// The certificate that a called peer has shown.
struct RemoteCertificate {
    sha256: [u8; 32],
    key: Option<PublicKey>,
}

/// Connects to a peer, and makes the calls of `call`.
async fn call<T>(
    proxy: Option<&Proxy>,
    address: &str,
    call: impl AsyncFnOnce(Channel, RemoteCertificate) -> Result<T, Status>,
) -> Result<T, (Code, String)> {
    let failed = |error: String| (Code::Unavailable, format!("{address}: {error}"));
    let calling = async {
        let (tcp, remote) = connect(proxy, address).await.map_err(failed)?;
        let config = client_config(CertificateVerifier::accept_any(), None, &[HTTP2]);
        let config = Arc::new(config.map_err(|error| failed(error.to_string()))?);
        let tls = TlsConnector::from(config).connect(server_name(address, remote), tcp).await;
        let tls = tls.map_err(|error| failed(ConnectionError::of(&error).to_string()))?;
        let shown = tls.get_ref().1.peer_certificates().and_then(<[_]>::first);
        let shown = shown.ok_or_else(|| failed("it shows no certificate".to_owned()))?;
        let shown = RemoteCertificate {
            sha256: Sha256::digest(shown).into(),
            key: PublicKey::of_certificate(shown).ok(),
        };
        let channel = open_channel(&Endpoint::from_static("http://peer"), tls).await.map_err(failed)?;
        let called = call(channel, shown).await;
        called.map_err(|status| (status.code(), format!("{address}: {}", call_error_text(&status))))
    };
    let seconds = CALL_TIMEOUT.as_secs();
    timeout(CALL_TIMEOUT, calling)
        .await
        .unwrap_or_else(|_| Err(failed(format!("no answer within {seconds} s"))))
}

/// Why a peer has not exchanged rosters. Nothing proves that it is a peer of the network.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub enum UpdateError {
    /// The remote peer says that this peer is no member.
    Refused(String),
    Failed(String),
}

/// Exchanges rosters with the peer at an address. Returns its roster, and its key.
pub(super) async fn update(
    files: &MemberFiles,
    proxy: Option<&Proxy>,
    address: &str,
    roster: &Roster,
) -> Result<(v1::Roster, Option<PublicKey>), UpdateError> {
    let key = files.key().map_err(|error| UpdateError::Failed(error.to_string()))?;
    let updated = call(proxy, address, async |channel, shown| {
        let proof =
            key.sign(&update_proof(&shown.sha256)).map_err(|error| Status::internal(error.to_string()))?;
        let name = files.uri.peer().to_owned();
        let request = v1::UpdateRequest { name, proof: proof.into(), roster: Some(roster.to_message()) };
        Ok((client(channel).update(announced(request)).await?.into_inner(), shown.key))
    });
    updated.await.map_err(|(code, error)| match code {
        Code::PermissionDenied => UpdateError::Refused(error),
        _ => UpdateError::Failed(error),
    })
}

/// The name of the member at an address, or why none answers there. Both get each other's roster.
pub async fn call_member(
    files: &MemberFiles,
    proxy: Option<&Proxy>,
    address: &str,
) -> Result<String, UpdateError> {
    let failed = |error: MembersError| UpdateError::Failed(format!("{address}: {error}"));
    let (answer, key) = update(files, proxy, address, &files.roster().map_err(failed)?).await?;
    let merged =
        files.change_roster(|roster| Ok(roster.merge(&Roster::from_message(answer)?, key.as_ref())?));
    let (roster, _) = merged.map_err(failed)?;
    let member = key.and_then(|key| Some(roster.member_with_key(&key)?.name.clone()));
    member.ok_or_else(|| UpdateError::Failed(format!("{address}: the machine there is not in this network")))
}

/// The key of the peer at an address, if one answers there. Nothing but the handshake is sent.
pub async fn read_remote_key(proxy: Option<&Proxy>, address: &str) -> Option<PublicKey> {
    call(proxy, address, async |_, shown| Ok(shown.key)).await.ok().flatten()
}

/// Admits the new member that waits at an address, if it has one of these invitations.
pub(super) async fn offer(
    exchange: &RosterExchange,
    proxy: Option<&Proxy>,
    address: &str,
    invitations: &[InvitationId],
) -> Result<(), String> {
    let invitations: Vec<Bytes> = invitations.iter().map(|id| Bytes::copy_from_slice(id)).collect();
    let offered = call(proxy, address, async |channel, _| {
        let mut client = NewcomerClient::new(channel);
        let request = client.offer(v1::OfferRequest { invitations }).await?.into_inner();
        if exchange.admit(request).await.map_err(Status::permission_denied)? {
            let roster = exchange.roster.current().to_message();
            client.welcome(roster).await?;
        }
        Ok(())
    });
    offered.await.map_err(|(_, error)| error)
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

/// Joins the network of an invitation, and writes the files of the new member. If no peer answers, the issuer
/// may call this machine at `listen`, the peer's port.
pub async fn join(
    invitation: &Invitation,
    files: &MemberFiles,
    proxy: Option<&Proxy>,
    listen: SocketAddr,
) -> Result<Roster, JoinNetworkError> {
    // The key is stored first: an invitation is valid for one key.
    let key = files.public_key()?;
    let roster = if invitation.issuer_calls {
        ask_or_wait(invitation, &key, proxy, listen).await?
    } else {
        ask_to_join(invitation, &key, proxy).await?
    };
    files.create_roster(&roster)?;
    files.write_tls(&roster, Timestamp::now())?;
    Ok(roster)
}

/// Calls the addresses of an invitation, and meanwhile waits for a call of its issuer. The network is
/// unreachable only if both fail.
async fn ask_or_wait(
    invitation: &Invitation,
    key: &PublicKey,
    proxy: Option<&Proxy>,
    listen: SocketAddr,
) -> Result<Roster, JoinNetworkError> {
    let mut calling = pin!(ask_to_join(invitation, key, proxy));
    let mut waiting = pin!(wait_for_issuer(invitation, key, listen));
    let (called, waited) = match select(&mut calling, &mut waiting).await {
        Either::Left((called @ Err(JoinNetworkError::Unreachable(_)), _)) => (called, waiting.await),
        Either::Left((called, _)) => return called,
        Either::Right((Ok(roster), _)) => return Ok(roster),
        Either::Right((waited, _)) => (calling.await, waited),
    };
    let Err(JoinNetworkError::Unreachable(errors)) = called else { return called };
    waited.map_err(|why| JoinNetworkError::Unreachable(format!("{errors}; {why}")))
}

/// Calls all addresses of an invitation. The peer that answers first counts.
async fn ask_to_join(
    invitation: &Invitation,
    key: &PublicKey,
    proxy: Option<&Proxy>,
) -> Result<Roster, JoinNetworkError> {
    let calls = invitation.addresses.iter().map(|address| {
        let request = invitation.join_request(key);
        call(proxy, address, async move |channel, shown| {
            Ok((client(channel).join(announced(request)).await?.into_inner(), shown.key))
        })
    });
    let mut calls: FuturesUnordered<_> = calls.collect();
    let mut errors = Vec::new();
    while let Some(answer) = calls.next().await {
        match answer {
            Ok((answer, sender)) => {
                let mut roster = Roster::new(invitation.network_key);
                let merged = Roster::from_message(answer).and_then(|it| roster.merge(&it, sender.as_ref()));
                merged.map_err(MembersError::from)?;
                return Ok(roster);
            }
            Err((Code::PermissionDenied, error)) => return Err(JoinNetworkError::Refused(error)),
            Err((_, error)) => errors.push(error),
        }
    }
    Err(JoinNetworkError::Unreachable(errors.join("; ")))
}
