//! The gRPC service `Members`, by which the peers of a network without an operator exchange the roster.
//!
//! `Share` is a stream on each link that is not relayed, for changes of the roster, join requests and the
//! names of linked members. `Update` serves a member that has no link, perhaps because its certificate has
//! expired. `Join` serves a new member, and forwards its request to the linked peers if another peer created
//! its invitation.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::middleware::map_response;
use futures::stream::BoxStream;
use futures::{Stream, StreamExt as _};
use jiff::Timestamp;
use sorcha_peer_core::presence::name_of;
use sorcha_peer_identity::tls::TlsState;
use sorcha_peer_net::transport::{PeerInfo, printable};
use sorcha_pki::PublicKey;
use sorcha_proto::v1;
use sorcha_proto::v1::members_client::MembersClient;
use sorcha_proto::v1::members_server::{Members, MembersServer};
use sorcha_proto::v1::share_message::Content;
use sorcha_roster::{IssueError, Roster};
use tokio::sync::{broadcast, mpsc};
use tokio::time::{Instant, sleep, sleep_until, timeout_at};
use tokio_stream::wrappers::ReceiverStream;
use tonic::metadata::MetadataValue;
use tonic::server::NamedService as _;
use tonic::transport::Channel;
use tonic::{Request, Response, Status, Streaming};

use super::backup::RosterBackup;
use super::files::{MembersError, WRITE_RETRY_DELAY};
use super::shared_roster::SharedRoster;
use crate::presence::AnnouncedLinks;

/// How a peer ends its refusal of a machine that was replaced. The protocol has no code for that refusal, so
/// these words must stay.
pub(super) const REPLACED_NOTICE: &str = ", so this one must join with a new invitation";
/// Metadata of each request and response. Without it, a peer of 0.4.0 leaves out a part of its roster
/// (roster.proto).
const FORMAT_KEY: &str = "sorcha-roster-format";
const FORMAT: &str = "2";
/// Longest message: the longest file of a roster, and some more.
pub(super) const MESSAGE_BYTES_MAX: usize = 2 * 1024 * 1024;
/// Messages that wait for a slow remote peer.
const MESSAGES_MAX: usize = 4;
/// Join requests, and refusals, that are queued for forwarding. A request that is dropped is sent again.
const JOINS_MAX: usize = 16;
/// How long a new member waits for the peer that created its invitation. Less than a connection without a
/// link lasts.
const JOIN_TIMEOUT: Duration = Duration::from_secs(10);
/// Between two requests to linked peers for one new member.
const JOIN_INTERVAL: Duration = Duration::from_secs(1);
/// Prefix of the bytes that are signed for an `UpdateRequest`.
const UPDATE_REQUEST: &[u8] = b"UpdateRequest\0";

/// The bytes that a caller of `Update` signs. `shown`: SHA-256 of the certificate that the called peer has
/// shown.
pub(super) fn update_proof(shown: &[u8; 32]) -> Vec<u8> {
    [UPDATE_REQUEST, shown].concat()
}

/// A request that announces the format of the roster.
pub(super) fn announced<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.metadata_mut().insert(FORMAT_KEY, MetadataValue::from_static(FORMAT));
    request
}

/// Calls the service of another peer.
pub(super) fn client(channel: Channel) -> MembersClient<Channel> {
    MembersClient::new(channel)
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX)
}

/// Exchanges the roster, join requests and announced links with other peers. Clones share one state.
#[derive(Debug, Clone)]
pub struct RosterExchange {
    pub(super) roster: SharedRoster,
    pub(super) links: AnnouncedLinks,
    tls: Arc<TlsState>,
    /// Join requests that this peer cannot decide, to be forwarded to all linked peers.
    joins: broadcast::Sender<v1::JoinRequest>,
    refusals: broadcast::Sender<v1::JoinRefusal>,
}

impl RosterExchange {
    /// `tls` has the certificate that callers of `Update` sign.
    pub fn new(roster: SharedRoster, tls: Arc<TlsState>) -> Self {
        let joins = broadcast::Sender::new(JOINS_MAX);
        let refusals = broadcast::Sender::new(JOINS_MAX);
        Self { roster, links: AnnouncedLinks::default(), tls, joins, refusals }
    }

    /// Gives backups and restores access to the roster.
    pub fn backup(&self) -> RosterBackup {
        RosterBackup::new(self.roster.clone(), Arc::clone(&self.tls))
    }

    /// The service for the peer port.
    pub fn router(self) -> Router {
        let service = MembersServer::new(self)
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX);
        let announce = async |response: axum::response::Response| ([(FORMAT_KEY, FORMAT)], response);
        let path = format!("/{}/{{*method}}", MembersServer::<Self>::NAME);
        Router::new().route_service(&path, service).route_layer(map_response(announce))
    }

    /// Shares the roster over a link that this side has dialled, until it ends.
    pub(super) async fn share_over(&self, remote: &PeerInfo, channel: Channel) -> Result<(), Status> {
        let mut client = client(channel);
        let (outgoing, messages) = mpsc::channel(MESSAGES_MAX);
        let incoming = client.share(announced(ReceiverStream::new(messages))).await?;
        self.share_with(name_of(&remote.peer.uri), remote.public_key(), incoming.into_inner(), outgoing)
            .await;
        Ok(())
    }

    /// `member` and `key` are the name and the proven key of the remote peer.
    async fn share_with(
        &self,
        member: &str,
        key: Option<PublicKey>,
        mut incoming: impl Stream<Item = Result<v1::ShareMessage, Status>> + Unpin,
        outgoing: mpsc::Sender<v1::ShareMessage>,
    ) {
        let send = async |content| outgoing.send(v1::ShareMessage { content: Some(content) }).await.is_ok();
        let mut roster = self.roster.subscribe();
        let mut joins = self.joins.subscribe();
        let mut links = self.links.own.subscribe();
        roster.mark_changed();
        links.mark_changed();
        let mut remote_roster = v1::Roster::default();
        // The remote peer sends each roster only once, so one that the disk has refused is merged again at
        // this time.
        let mut retry_at: Option<Instant> = None;
        loop {
            let is_open = tokio::select! {
                _ = roster.changed() => {
                    let roster = roster.borrow_and_update().to_message();
                    remote_roster == roster || send(Content::Roster(roster)).await
                }
                _ = links.changed() => {
                    let names = links.borrow_and_update().clone();
                    send(Content::Linked(v1::LinkedMembers { names })).await
                }
                () = sleep_until(retry_at.unwrap_or_else(Instant::now)), if retry_at.is_some() => {
                    let merged = self.roster.merge(remote_roster.clone(), key.clone()).await;
                    retry_at = plan_retry(&merged);
                    true
                }
                // A request that is lost because this receiver lags is sent again by `join`.
                Ok(join) = joins.recv() => send(Content::Join(join)).await,
                message = incoming.next() => match message.and_then(Result::ok).map(|message| message.content) {
                    None => false,
                    Some(Some(Content::Roster(roster))) => {
                        remote_roster.clone_from(&roster);
                        let merged = self.roster.merge(roster, key.clone()).await;
                        retry_at = plan_retry(&merged);
                        if let Err(error) = merged {
                            tracing::warn!("cannot apply the membership list of a linked peer: {error}");
                        }
                        true
                    }
                    Some(Some(Content::Join(request))) => match self.admit(request.clone()).await {
                        Err(reason) => {
                            let refusal = v1::JoinRefusal { invitation: request.invitation, reason };
                            send(Content::Refusal(refusal)).await
                        }
                        Ok(_) => true,
                    },
                    Some(Some(Content::Refusal(refusal))) => {
                        // Fails if no new member waits.
                        let _ = self.refusals.send(refusal);
                        true
                    }
                    Some(Some(Content::Linked(linked))) => {
                        // Not checked against the roster, which may arrive later. The size of a message
                        // bounds them.
                        let member = member.to_owned();
                        let names = linked.names.into_iter().collect();
                        self.links.of_others.send_modify(|links| drop(links.insert(member, names)));
                        true
                    }
                    // A message of a later version is ignored.
                    Some(None) => true,
                },
            };
            if !is_open {
                return;
            }
        }
    }

    /// Admits a new member. False if another peer has created its invitation.
    pub(super) async fn admit(&self, request: v1::JoinRequest) -> Result<bool, String> {
        let admitted = self.roster.update(move |files| files.admit(&request, Timestamp::now())).await;
        admitted.map_err(|error| {
            tracing::warn!("a new member was refused: {error}");
            match error {
                MembersError::Issue(IssueError::Join(reason)) => reason.to_string(),
                MembersError::Issue(IssueError::ClockBehind { now, .. }) => format!(
                    "the clock of the peer that created the invitation says {now:.0}: set it, and create a new invitation"
                ),
                // Other errors name files of this machine.
                _ => "the peer that created the invitation cannot admit members now: its log says why".to_owned(),
            }
        })
    }

    /// The roster for a member that proves its key, or why the caller is refused.
    async fn answer_update(&self, request: v1::UpdateRequest) -> Result<Arc<Roster>, Status> {
        let v1::UpdateRequest { name, proof, roster } = request;
        let message = update_proof(&self.tls.current().certificate_sha256);
        let proven_key = || {
            self.roster.current().key_of(&name).filter(|key| key.verify(&message, &proof).is_ok()).cloned()
        };
        if let Some(roster) = roster {
            let invalid = |error: MembersError| Status::invalid_argument(error.to_string());
            let known_key = proven_key();
            self.roster.merge(roster.clone(), known_key.clone()).await.map_err(invalid)?;
            // The caller's own admission may have come with this roster.
            if known_key.is_none()
                && let Some(key) = proven_key()
            {
                self.roster.merge(roster, Some(key)).await.map_err(invalid)?;
            }
        }
        let is_member = proven_key().is_some();
        let current = self.roster.current();
        let shown_name = printable(&name);
        let refusal = match current.member(&name) {
            Some(_) if is_member => None,
            Some(member) if member.key.is_none() => {
                Some(format!("{shown_name} was removed from the network at {:.0}", member.since))
            }
            Some(_) => Some(format!(
                "the caller is not a member of this network: another machine is {shown_name}{REPLACED_NOTICE}"
            )),
            None => Some("the caller is not a member of this network".to_owned()),
        };
        refusal.map_or(Ok(current), |refusal| Err(Status::permission_denied(refusal)))
    }
}

/// When to repeat a merge; `None` unless the disk has refused it.
fn plan_retry(merged: &Result<(), MembersError>) -> Option<Instant> {
    merged.as_ref().err()?.io_kind().map(|_| Instant::now() + WRITE_RETRY_DELAY)
}

#[tonic::async_trait]
impl Members for RosterExchange {
    type ShareStream = BoxStream<'static, Result<v1::ShareMessage, Status>>;

    async fn share(
        &self,
        request: Request<Streaming<v1::ShareMessage>>,
    ) -> Result<Response<Self::ShareStream>, Status> {
        let Some(remote) = request.extensions().get::<PeerInfo>().cloned() else {
            return Err(Status::unauthenticated("the connection has no certificate"));
        };
        let (outgoing, messages) = mpsc::channel(MESSAGES_MAX);
        let exchange = self.clone();
        tokio::spawn(async move {
            let member = name_of(&remote.peer.uri);
            exchange.share_with(member, remote.public_key(), request.into_inner(), outgoing).await;
        });
        Ok(Response::new(ReceiverStream::new(messages).map(Ok).boxed()))
    }

    async fn update(&self, request: Request<v1::UpdateRequest>) -> Result<Response<v1::Roster>, Status> {
        let roster = self.answer_update(request.into_inner()).await?;
        Ok(Response::new(roster.to_message()))
    }

    async fn join(&self, request: Request<v1::JoinRequest>) -> Result<Response<v1::Roster>, Status> {
        let request = request.into_inner();
        let key = PublicKey::from_point(&request.public_key);
        let mut roster = self.roster.subscribe();
        let mut refusals = self.refusals.subscribe();
        let is_admitted = self.admit(request.clone()).await.map_err(Status::permission_denied)?;
        let until = Instant::now() + JOIN_TIMEOUT;
        loop {
            let current = Arc::clone(&roster.borrow_and_update());
            if key.as_ref().is_some_and(|key| current.member_with_key(key).is_some()) {
                return Ok(Response::new(current.to_message()));
            }
            if !is_admitted {
                // Repeated in each iteration, for peers that have linked meanwhile. Fails if no peer is
                // linked.
                let _ = self.joins.send(request.clone());
            }
            let waiting = async {
                tokio::select! {
                    () = sleep(JOIN_INTERVAL) => None,
                    _ = roster.changed() => None,
                    Ok(refusal) = refusals.recv() => Some(refusal),
                }
            };
            match timeout_at(until, waiting).await {
                Ok(Some(refusal)) if refusal.invitation == request.invitation => {
                    return Err(Status::permission_denied(printable(&refusal.reason)));
                }
                Ok(_) => {}
                Err(_) => {
                    return Err(Status::unavailable(
                        "the peer that created the invitation does not answer: start it, or use the invitation of another one",
                    ));
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::stream;
    use sorcha_pki::SpiffeId;
    use sorcha_roster::RecoveryCode;

    use super::*;
    use crate::members::files::MemberFiles;

    #[tokio::test(start_paused = true)]
    async fn a_roster_that_the_disk_has_refused_is_saved_once_the_disk_works() {
        let directory = tempfile::tempdir().unwrap();
        let state = directory.path();
        let uri = SpiffeId::new("acme", "acme", "rome").unwrap();
        let files = MemberFiles::new(state, state, uri.clone());
        let now = Timestamp::now();
        let key = RecoveryCode::generate().unwrap().network_key();
        let mut roster = Roster::new(key.public_key());
        files.create_roster(&roster).unwrap();
        roster.set_issuer(&key, ("office", files.create_issuer(now).unwrap().root()), false, now).unwrap();
        let tls = TlsState::load_to_start(state, None, uri, now, true).unwrap();
        let exchange = RosterExchange::new(SharedRoster::load(files.clone()).unwrap(), Arc::new(tls));
        let obstacle = files.directory.join("lock");
        std::fs::create_dir(&obstacle).unwrap();

        let content = Some(Content::Roster(roster.to_message()));
        let incoming = stream::iter([Ok(v1::ShareMessage { content })]).chain(stream::pending());
        let (outgoing, _sent) = mpsc::channel(MESSAGES_MAX);
        tokio::spawn(async move {
            exchange.share_with("office", None, incoming, outgoing).await;
        });
        sleep(WRITE_RETRY_DELAY * 3 / 2).await;
        assert!(files.roster().unwrap().trusted_roots().is_empty());
        std::fs::remove_dir(&obstacle).unwrap();
        sleep(WRITE_RETRY_DELAY).await;
        assert!(!files.roster().unwrap().trusted_roots().is_empty());
    }
}
