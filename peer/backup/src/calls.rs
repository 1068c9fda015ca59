//! Calls of a peer's service `Backup`.

use std::time::Duration;

use sorcha_cli::Failure;
use sorcha_client::Client;
use sorcha_proto::v1::read_records_request::Kind;
use sorcha_proto::v1::{
    BackupRecords, BackupSource, DescribeSourceRequest, ReadRecordsRequest, RestoreResult, TransactionBatch,
};
use tonic::{Code, Response, Status};

/// A call may read a large body from a busy disk, or the numbers of a cursor's whole history. Guess.
const CALL_TIMEOUT: Duration = Duration::from_secs(300);

/// How often, and after which pause, a batch is sent again that the peer's store was too busy for.
const BUSY_RETRIES_MAX: usize = 10;
const BUSY_PAUSE: Duration = Duration::from_millis(300);

/// Waits for the answer to a call.
pub(crate) async fn answer<T>(
    client: &Client,
    call: impl Future<Output = Result<Response<T>, Status>>,
) -> Result<T, Failure> {
    match tokio::time::timeout(CALL_TIMEOUT.max(client.timeout()), call).await {
        Ok(Ok(response)) => Ok(response.into_inner()),
        Ok(Err(status)) if status.code() == Code::Unimplemented => Err(Failure::Refused(
            "the peer's version has no backups: upgrade it to 0.2.0 or later".to_owned(),
        )),
        Ok(Err(status)) => Err(client.failure(&status)),
        Err(_) => Err(client.late()),
    }
}

/// Asks the peer what it holds, and whether its store has assigned this position.
pub(crate) async fn describe(client: &Client, position: u64) -> Result<BackupSource, Failure> {
    answer(client, client.backup().describe(DescribeSourceRequest { position, with_held: false })).await
}

pub(crate) async fn read_records(
    client: &Client,
    kind: Kind,
    page: String,
) -> Result<BackupRecords, Failure> {
    answer(client, client.backup().read_records(ReadRecordsRequest { kind: kind.into(), page })).await
}

pub(crate) async fn restore_batch(
    client: &Client,
    batch: TransactionBatch,
) -> Result<RestoreResult, Failure> {
    let sending = async {
        for _ in 0..BUSY_RETRIES_MAX {
            match client.backup().restore_transactions(batch.clone()).await {
                Err(status) if status.code() == Code::Unavailable => tokio::time::sleep(BUSY_PAUSE).await,
                result => return result,
            }
        }
        client.backup().restore_transactions(batch).await
    };
    answer(client, sending).await
}
