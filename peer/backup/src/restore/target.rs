//! The calls with which a restore fills a peer.

use std::time::Duration;

use sorcha_cli::Failure;
use sorcha_client::Client;
use sorcha_proto::v1::read_records_request::Kind;
use sorcha_proto::v1::{
    AcceptExpiredRequest, BackupRecords, BackupSource, FinishRestoreRequest, ReadRestoreStateRequest,
    RestoreResult, RestoreState, TransactionBatch,
};
use sorcha_registers::RegisterId;
use tonic::Code;

use super::definitions::merge_definitions;
use crate::calls::{Peer as _, answer, describe};

/// How often, and after which pause, a batch is sent again that the peer's store was too busy for.
const BUSY_RETRIES_MAX: usize = 10;
const BUSY_PAUSE: Duration = Duration::from_millis(300);

/// The peer into which a backup is restored. `backup.proto` describes each call.
pub(crate) trait RestoreTarget {
    async fn describe_target(&self) -> Result<BackupSource, Failure>;
    /// The private registers of which the peer is a member now, from `ReadRecords`.
    async fn list_memberships(&self) -> Result<Vec<RegisterId>, Failure>;
    async fn accept_expired(&self) -> Result<(), Failure>;
    async fn restore_records(&self, records: BackupRecords) -> Result<RestoreResult, Failure>;
    async fn restore_transactions(&self, batch: TransactionBatch) -> Result<RestoreResult, Failure>;
    async fn finish_restore(&self, is_partial: bool) -> Result<(), Failure>;
    async fn read_restore_state(&self) -> Result<RestoreState, Failure>;
    async fn save_restore_state(&self, state: RestoreState) -> Result<(), Failure>;
}

impl RestoreTarget for Client {
    async fn describe_target(&self) -> Result<BackupSource, Failure> {
        describe(self, 0).await
    }

    async fn list_memberships(&self) -> Result<Vec<RegisterId>, Failure> {
        let mut ids = Vec::new();
        let mut page = String::new();
        loop {
            let records = self.read_records(Kind::Registers, page).await?;
            ids.extend(merge_definitions(records.registers.iter().filter(|it| it.member)).into_keys());
            if records.next.is_empty() {
                return Ok(ids);
            }
            page = records.next;
        }
    }

    async fn accept_expired(&self) -> Result<(), Failure> {
        answer(self, self.backup().accept_expired(AcceptExpiredRequest {})).await.map(drop)
    }

    async fn restore_records(&self, records: BackupRecords) -> Result<RestoreResult, Failure> {
        answer(self, self.backup().restore_records(records)).await
    }

    async fn restore_transactions(&self, batch: TransactionBatch) -> Result<RestoreResult, Failure> {
        let sending = async {
            for _ in 0..BUSY_RETRIES_MAX {
                match self.backup().restore_transactions(batch.clone()).await {
                    Err(status) if status.code() == Code::Unavailable => tokio::time::sleep(BUSY_PAUSE).await,
                    result => return result,
                }
            }
            self.backup().restore_transactions(batch).await
        };
        answer(self, sending).await
    }

    async fn finish_restore(&self, is_partial: bool) -> Result<(), Failure> {
        let request = FinishRestoreRequest { partial: is_partial };
        answer(self, self.backup().finish_restore(request)).await.map(drop)
    }

    async fn read_restore_state(&self) -> Result<RestoreState, Failure> {
        answer(self, self.backup().read_restore_state(ReadRestoreStateRequest {})).await
    }

    async fn save_restore_state(&self, state: RestoreState) -> Result<(), Failure> {
        answer(self, self.backup().save_restore_state(state)).await.map(drop)
    }
}
