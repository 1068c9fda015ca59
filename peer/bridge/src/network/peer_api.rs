//! The bridge's client for the local API of its peer: publishes messages as transactions, and subscribes to
//! those of other bridges.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::stream;
use serde::Serialize;
use sorcha_client::Client;
use sorcha_client::client::is_key_reused;
use sorcha_config::API_DEFAULT;
use sorcha_proto::v1::submit_part::Part;
use sorcha_proto::v1::subscribe_open::Start;
use sorcha_proto::v1::{
    DeleteCursorRequest, SubmitEnd, SubmitPart, SubmitResponse, SubmitStart, SubscribeOpen,
};
use sorcha_text::api_address::ApiAddress;
use tokio::sync::OnceCell;
use tonic::Code;
use tonic::transport::Endpoint;

use super::channel::{Channel, Topic};
use super::error::PeerError;
use super::messages::HOME_HEADER;
use super::subscription::{Subscription, select};
use crate::installation::docket::sha256;

/// A peer on a machine writes it, for root and the group `sorcha`.
const MACHINE_TOKEN_FILE: &str = "/var/lib/sorcha/admin.token";
/// The largest part of a body in `SubmitStream` (node.proto).
const PART_BYTES: usize = 1 << 20;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// A task may wait for an answer while it does not read its subscription. So the windows of all streams must
/// fit into that of the connection (RFC 9113 § 6.9), or unread subscriptions would block every answer.
const STREAM_WINDOW_BYTES: u32 = 256 << 10;
const CONNECTION_WINDOW_BYTES: u32 = 1 << 30;
/// How long a busy peer is waited for, and the pause between attempts.
const BUSY_WAIT_MAX: Duration = Duration::from_secs(10);
const BUSY_PAUSE: Duration = Duration::from_millis(200);

/// An idempotency key: the hash of these words. They must be specific, since all programs that use the peer
/// share one space of keys.
pub(crate) fn key_of(words: &[&str]) -> String {
    sha256(words.join(" "))
}

pub(crate) fn to_json(message: &impl Serialize) -> Bytes {
    serde_json::to_vec(message).expect("texts and numbers").into()
}

fn start_submission(label: &str, key: &str) -> SubmitStart {
    SubmitStart { register: label.to_owned(), idempotency_key: key.to_owned(), ..SubmitStart::default() }
}

pub(crate) struct PeerApi {
    address: ApiAddress,
    token_file: Option<PathBuf>,
    /// Once connected, it reconnects by itself.
    client: OnceCell<Client>,
}

impl PeerApi {
    /// Connects at the first request.
    pub(crate) fn new(address: ApiAddress, token_file: Option<PathBuf>) -> Self {
        Self { address, token_file, client: OnceCell::new() }
    }

    pub(crate) async fn client(&self) -> Result<&Client, PeerError> {
        let windows = |endpoint: Endpoint| {
            endpoint
                .initial_stream_window_size(STREAM_WINDOW_BYTES)
                .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        };
        let connect = || async move {
            let (address, token_file) = self.choose_target(Path::new(MACHINE_TOKEN_FILE));
            Client::connect_with(&address, token_file, CONNECT_TIMEOUT, windows).await?.check_version().await
        };
        self.client.get_or_try_init(connect).await.map_err(|failure| match failure {
            sorcha_cli::Failure::Usage(problem) => PeerError::Unreachable(problem),
            sorcha_cli::Failure::Refused(reason) => PeerError::Refused(reason),
            _ => PeerError::Unreachable(format!("start it, or correct peer.api ({})", self.address)),
        })
    }

    /// The address to connect to, and the token file. Only the default address gets the token of the machine.
    fn choose_target<'a>(&'a self, machine_file: &'a Path) -> (ApiAddress, Option<&'a Path>) {
        let is_default = self.address.to_string().replace("localhost:", "127.0.0.1:") == API_DEFAULT;
        if self.token_file.is_none() && is_default && std::fs::File::open(machine_file).is_ok() {
            // `localhost` may lead to ::1, where any user of the machine can listen.
            return (ApiAddress::Tcp(API_DEFAULT.to_owned()), Some(machine_file));
        }
        (self.address.clone(), self.token_file.as_deref())
    }

    /// Publishes a message about a register. Returns when it was published, by the peer's clock.
    pub(crate) async fn send(
        &self,
        channel: &Channel,
        topic: Topic,
        message: &impl Serialize,
    ) -> Result<u64, PeerError> {
        let answer = self.publish(&channel.label(topic), channel.is_private(), "", to_json(message)).await?;
        Ok(answer.published_unix_ms)
    }

    /// Publishes a body. With `is_private` the peer refuses a label that is no private register.
    ///
    /// The answer says whether the idempotency key was used before, in which case the peer drops the body. An
    /// empty key turns that off. A key names an event, whose body may differ between attempts.
    pub(crate) async fn publish(
        &self,
        label: &str,
        is_private: bool,
        key: &str,
        body: Bytes,
    ) -> Result<SubmitResponse, PeerError> {
        self.submit(start_submission(label, key), is_private, body).await
    }

    /// Publishes a replica's submission, addressed to the home with this SPIFFE URI. `key` is as in
    /// [`Self::publish`].
    pub(crate) async fn send_submission(
        &self,
        channel: &Channel,
        home: &str,
        key: &str,
        body: Bytes,
    ) -> Result<SubmitResponse, PeerError> {
        let mut start = start_submission(&channel.label(Topic::Submissions), key);
        // The label of a private channel already belongs to one home.
        if !channel.is_private() {
            start.headers.insert(HOME_HEADER.to_owned(), home.to_owned());
        }
        self.submit(start, channel.is_private(), body).await
    }

    /// Retries while the peer is busy.
    async fn submit(
        &self,
        start: SubmitStart,
        is_private: bool,
        body: Bytes,
    ) -> Result<SubmitResponse, PeerError> {
        let mut parts = vec![Part::Start(SubmitStart { body_bytes: body.len() as u64, ..start })];
        parts.extend(body.chunks(PART_BYTES).map(|chunk| Part::Body(body.slice_ref(chunk))));
        parts.push(Part::End(SubmitEnd {}));
        let parts: Vec<SubmitPart> = parts.into_iter().map(|part| SubmitPart { part: Some(part) }).collect();
        let mut node = self.client().await?.node();
        let began = Instant::now();
        loop {
            let parts = stream::iter(parts.clone());
            let answer = async {
                let answers = if is_private {
                    node.submit_private_stream(parts).await
                } else {
                    node.submit_stream(parts).await
                };
                answers?.into_inner().message().await
            };
            match answer.await {
                Err(status)
                    if status.code() == Code::ResourceExhausted && began.elapsed() < BUSY_WAIT_MAX =>
                {
                    tokio::time::sleep(BUSY_PAUSE).await;
                }
                Err(status) if is_key_reused(&status) => {
                    return Ok(SubmitResponse { duplicate: true, ..SubmitResponse::default() });
                }
                answer => return answer?.ok_or(PeerError::Ended),
            }
        }
    }

    /// Delivers the messages of these labels, continuing after those that were acknowledged under this
    /// cursor.
    pub(crate) async fn follow(&self, cursor: String, labels: &[String]) -> Result<Subscription, PeerError> {
        let open = SubscribeOpen { cursor, ..select(Start::Earliest, labels, &[]) };
        Subscription::open(self.client().await?, open).await
    }

    /// Delivers what this peer received since then from these origins; without any, from all.
    ///
    /// The peer compares the time with its own clock. Pass a time that the peer has given, or leave a margin
    /// of an hour or more.
    pub(crate) async fn read_since(
        &self,
        from_unix_ms: u64,
        labels: &[String],
        origins: &[&str],
    ) -> Result<Subscription, PeerError> {
        let start = if from_unix_ms == 0 { Start::Earliest } else { Start::Time };
        let open = SubscribeOpen { from_unix_ms, ..select(start, labels, origins) };
        Subscription::open(self.client().await?, open).await
    }

    /// Delivers what this peer receives from these origins after this call has returned.
    pub(crate) async fn read_new(
        &self,
        labels: &[String],
        origins: &[&str],
    ) -> Result<Subscription, PeerError> {
        let open = select(Start::Latest, labels, origins);
        let mut subscription = Subscription::open(self.client().await?, open).await?;
        // The peer accepts the stream before it has chosen the start position.
        while subscription.next().await?.is_some() {}
        Ok(subscription)
    }

    pub(crate) async fn delete_cursor(&self, name: String) -> Result<(), PeerError> {
        self.client().await?.node().delete_cursor(DeleteCursorRequest { name }).await?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_default_address_gets_the_token_of_the_machine() {
        let readable = std::env::current_exe().unwrap();
        let machine = Some(readable.as_path());
        let own = Some(Path::new("own.token"));
        for (address, given, machine_file, expected) in [
            (API_DEFAULT, None, readable.as_path(), (API_DEFAULT, machine)),
            ("localhost:7451", None, &readable, (API_DEFAULT, machine)),
            ("localhost:7451", None, Path::new("/missing"), ("localhost:7451", None)),
            (API_DEFAULT, own, &readable, (API_DEFAULT, own)),
            ("127.0.0.1:7461", None, &readable, ("127.0.0.1:7461", None)),
            ("berlin:7451", None, &readable, ("berlin:7451", None)),
        ] {
            let peer = PeerApi::new(address.parse().unwrap(), given.map(Path::to_owned));
            let (target, token_file) = peer.choose_target(machine_file);
            assert_eq!((target.to_string().as_str(), token_file), expected, "{address}");
        }
    }
}
