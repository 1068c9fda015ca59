//! Calls of a peer's service `Backup`.

use std::time::Duration;

use sorcha_cli::Failure;
use sorcha_client::Client;
use sorcha_proto::v1::read_records_request::Kind;
use sorcha_proto::v1::{
    BackupRecords, BackupSource, DescribeSourceRequest, ReadRecordsRequest, ReadTransactionsRequest,
    TransactionBatch,
};
use tonic::{Response, Status};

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

/// Waits for the answer to a call.
pub(crate) async fn answer<T>(
    client: &Client,
    call: impl Future<Output = Result<Response<T>, Status>>,
) -> Result<T, Failure> {
    client.answer_within(CALL_TIMEOUT.max(client.timeout()), call).await.map(Response::into_inner)
}

/// Asks the peer what it holds, and whether its store has assigned this position.
pub(crate) async fn describe(peer: &impl Peer, position: u64) -> Result<BackupSource, Failure> {
    peer.describe_source(DescribeSourceRequest { position, ..DescribeSourceRequest::default() }).await
}
