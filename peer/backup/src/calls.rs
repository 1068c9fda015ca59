//! Calls of a peer's service `Backup`.

use std::time::Duration;

use hyper_util::rt::TokioIo;
use sorcha_cli::Failure;
use sorcha_client::Client;
use sorcha_proto::v1::read_records_request::Kind;
use sorcha_proto::v1::{
    BackupRecords, BackupSource, DescribeSourceRequest, ReadRecordsRequest, ReadTransactionsRequest,
    TransactionBatch,
};
use tokio::io::{AsyncRead, AsyncWrite};
use tonic::transport::{Channel, Endpoint, Error};
use tonic::{Response, Status};

use crate::catalog::Stretch;
use crate::pack::Pack;

/// A call may read a large body from a busy disk, or the numbers of a cursor's whole history. Guess.
const CALL_TIMEOUT: Duration = Duration::from_secs(300);

/// The peer that is backed up. `backup.proto` describes each call.
pub(crate) trait Peer {
    async fn describe_source(&self, request: DescribeSourceRequest) -> Result<BackupSource, Failure>;
    async fn read_transactions(&self, request: ReadTransactionsRequest) -> Result<TransactionBatch, Failure>;
    async fn read_records(&self, kind: Kind, page: String) -> Result<BackupRecords, Failure>;
}

impl Peer for Client {
    async fn describe_source(&self, request: DescribeSourceRequest) -> Result<BackupSource, Failure> {
        answer(self, self.backup().describe(request)).await
    }

    async fn read_transactions(&self, request: ReadTransactionsRequest) -> Result<TransactionBatch, Failure> {
        answer(self, self.backup().read_transactions(request)).await
    }

    async fn read_records(&self, kind: Kind, page: String) -> Result<BackupRecords, Failure> {
        answer(self, self.backup().read_records(ReadRecordsRequest { kind: kind.into(), page })).await
    }
}

/// Opens a channel over a stream that is connected already. It does not reconnect.
pub(crate) async fn open_channel(
    endpoint: Endpoint,
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
) -> Result<Channel, Error> {
    let mut once = Some(TokioIo::new(stream));
    let connector = tower::service_fn(move |_| {
        std::future::ready(once.take().ok_or(std::io::Error::from(std::io::ErrorKind::NotConnected)))
    });
    endpoint.connect_with_connector(connector).await
}

/// Waits for the answer to a call.
pub(crate) async fn answer<T>(
    client: &Client,
    call: impl Future<Output = Result<Response<T>, Status>>,
) -> Result<T, Failure> {
    client.answer_within(CALL_TIMEOUT.max(client.timeout()), call).await.map(Response::into_inner)
}

/// Reads the first transactions of a stretch without their bodies, from those that the peer has stored since
/// a time.
pub(crate) async fn read_headers(
    peer: &impl Peer,
    (after, until): Stretch,
    stored_since_unix_ms: u64,
) -> Result<Pack, Failure> {
    let request = ReadTransactionsRequest { after, until, headers_only: true, stored_since_unix_ms };
    Pack::of(peer.read_transactions(request).await?)
        .map_err(|how| Failure::Failed(format!("the peer's answer {how}")))
}

/// Asks the peer what it holds, and whether its store has assigned this position.
pub(crate) async fn describe(peer: &impl Peer, position: u64) -> Result<BackupSource, Failure> {
    peer.describe_source(DescribeSourceRequest { position, ..DescribeSourceRequest::default() }).await
}
