//! The gRPC service `Newcomer`, which `sorcha-peer join` serves at the peer port while it reaches no member.
//! A reinstalled office needs it when all other members are behind NATs: they still dial its address, and the
//! one that has invited it admits it there.
//!
//! The caller is not checked. The join request holds no secret, and the roster must be signed by the
//! invitation's network.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use hyper::body::Incoming;
use hyper::server::conn::http2;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use jiff::{SignedDuration, Timestamp};
use rustls_pki_types::CertificateDer;
use sorcha_pki::{Authority, IssueRequest, PublicKey, SpiffeId, certificates_from_pem, private_key_from_pem};
use sorcha_proto::v1;
use sorcha_proto::v1::newcomer_server::{Newcomer, NewcomerServer};
use sorcha_roster::{Invitation, Roster};
use sorcha_tls::{CertificateVerifier, HTTP2, server_config};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until, timeout};
use tokio_rustls::TlsAcceptor;
use tonic::codegen::Service as _;
use tonic::{Request, Response, Status};

use super::exchange::MESSAGE_BYTES_MAX;

/// Connections at a time; further ones wait in the kernel. Guess: each member dials with a few.
const CONNECTIONS_MAX: usize = 32;
/// How long a connection may last: two calls, and an admission between them.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(15);
/// How long a new member waits for a call of its issuer: a round of calls to addresses that do not answer,
/// and another one.
const ISSUER_CALL_TIMEOUT: Duration = Duration::from_secs(45);

struct NewcomerService {
    invitation: Invitation,
    key: PublicKey,
    admitted: mpsc::Sender<Roster>,
}

#[tonic::async_trait]
impl Newcomer for NewcomerService {
    async fn offer(&self, request: Request<v1::OfferRequest>) -> Result<Response<v1::JoinRequest>, Status> {
        if request.get_ref().invitations.iter().any(|id| id[..] == self.invitation.id) {
            Ok(Response::new(self.invitation.join_request(&self.key)))
        } else {
            Err(Status::not_found("this machine has another invitation"))
        }
    }

    async fn welcome(&self, request: Request<v1::Roster>) -> Result<Response<v1::WelcomeResponse>, Status> {
        let mut roster = Roster::new(self.invitation.network_key);
        let merged = Roster::from_message(request.into_inner()).and_then(|it| roster.merge(&it, None));
        merged.map_err(|error| Status::invalid_argument(error.to_string()))?;
        if roster.key_of(self.invitation.uri.peer()) != Some(&self.key) {
            return Err(Status::invalid_argument("the membership list does not list this machine"));
        }
        // Fails if another call was first.
        let _ = self.admitted.try_send(roster);
        Ok(Response::new(v1::WelcomeResponse {}))
    }
}

/// With a certificate that no peer trusts.
fn acceptor(uri: &SpiffeId) -> Result<TlsAcceptor, Box<dyn std::error::Error>> {
    let now = Timestamp::now();
    let authority = Authority::generate(uri.trust_domain(), now, SignedDuration::from_hours(1))?;
    let issued = authority.issue(&IssueRequest::new(uri.clone(), now))?;
    let chain = certificates_from_pem(issued.cert_pem.as_bytes())?.into_iter().map(CertificateDer::from);
    let identity = (chain.collect(), private_key_from_pem(issued.key_pem.as_bytes())?);
    Ok(Arc::new(server_config(CertificateVerifier::accept_any(), identity, &[HTTP2])?).into())
}

async fn serve(tcp: TcpStream, acceptor: &TlsAcceptor, server: &NewcomerServer<NewcomerService>) {
    let Ok(tls) = acceptor.accept(tcp).await else { return };
    let server = server.clone();
    let service = service_fn(move |request: hyper::Request<Incoming>| server.clone().call(request));
    // The caller reports its own errors.
    let _ = http2::Builder::new(TokioExecutor::new()).serve_connection(TokioIo::new(tls), service).await;
}

/// Listens until the issuer has admitted the machine with this key. The error says why it cannot listen, or
/// that no call has come in time.
pub(super) async fn wait_for_issuer(
    invitation: &Invitation,
    key: &PublicKey,
    listen: SocketAddr,
) -> Result<Roster, String> {
    let failed =
        |error: &dyn std::fmt::Display| format!("this machine cannot wait for a call at {listen}: {error}");
    let acceptor = acceptor(&invitation.uri).map_err(|error| failed(&error))?;
    let listener = match TcpListener::bind(listen).await {
        // The machine may have no IPv6.
        Err(_) if listen.ip().is_unspecified() => {
            TcpListener::bind((Ipv4Addr::UNSPECIFIED, listen.port())).await
        }
        bound => bound,
    };
    let listener = listener.map_err(|error| failed(&error))?;
    let (admitted, mut rosters) = mpsc::channel(1);
    let service = NewcomerService { invitation: invitation.clone(), key: key.clone(), admitted };
    let server = NewcomerServer::new(service).max_decoding_message_size(MESSAGE_BYTES_MAX);
    let mut connections = FuturesUnordered::new();
    let deadline = Instant::now() + ISSUER_CALL_TIMEOUT;
    loop {
        tokio::select! {
            Some(roster) = rosters.recv() => return Ok(roster),
            accepted = listener.accept(), if connections.len() < CONNECTIONS_MAX => {
                let (tcp, _) = accepted.map_err(|error| failed(&error))?;
                connections.push(timeout(CONNECTION_TIMEOUT, serve(tcp, &acceptor, &server)));
            }
            Some(_) = connections.next() => {}
            () = sleep_until(deadline) => break,
        }
    }
    let port = listen.port();
    let seconds = ISSUER_CALL_TIMEOUT.as_secs();
    Err(format!(
        "no peer connected to port {port} within {seconds} s: if this machine has a new address, run `sorcha-peer \
         connect` with that address on the machine that printed the invitation"
    ))
}
