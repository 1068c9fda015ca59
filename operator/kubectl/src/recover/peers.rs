//! Asks each peer which roots it has, and whose certificates have signed its transactions.

use std::collections::BTreeSet;

use futures::stream::{self, StreamExt as _};
use sorcha_cli::{Failure, text};
use sorcha_client::{Client, PeerConnector as _};
use sorcha_operator_plan::Validated;
use sorcha_proto::v1;

use crate::cluster::{CALLS_MAX, Cluster};

/// Batches of up to 4,096 headers that are read from one peer. In a larger store they are spread over its
/// time span, because a CA signs for months or years. A guess: about 8 MB for each peer.
const SAMPLES_MAX: u64 = 8;

/// What one peer has answered.
pub(super) struct PeerSnapshot {
    pub(super) status: v1::Status,
    pub(super) source: v1::BackupSource,
    pub(super) quarantine: Vec<v1::QuarantineEntry>,
}

/// The certificates that have signed the transactions of all peers.
#[derive(Default)]
pub(super) struct Signers {
    /// DER.
    pub(super) certificates: BTreeSet<Vec<u8>>,
    /// Some transactions were skipped.
    pub(super) is_sample: bool,
}

/// The answer of every peer that the manifest asks for. An error names its peer.
pub(super) async fn ask_peers(cluster: &Cluster, network: &Validated) -> Vec<Result<PeerSnapshot, String>> {
    let answers = stream::iter(network.wanted_names()).map(|peer| async move {
        Box::pin(ask_peer(cluster, &peer)).await.map_err(|error| format!("{peer} does not answer ({error})"))
    });
    answers.buffered(CALLS_MAX).collect().await
}

async fn ask_peer(cluster: &Cluster, peer: &str) -> Result<PeerSnapshot, Failure> {
    let client = cluster.peer_connection(peer).connect().await?;
    let status = client.status().await?;
    let source = client.answer(client.backup().describe(v1::DescribeSourceRequest::default())).await?;
    let request = v1::ListQuarantineRequest { retry: false };
    let quarantine = client.answer(client.node().list_quarantine(request)).await?.entries;
    Ok(PeerSnapshot { status, source, quarantine })
}

pub(super) async fn read_signers(cluster: &Cluster, peers: &[&PeerSnapshot]) -> Result<Signers, Failure> {
    let mut signers = Signers::default();
    for peer in peers {
        let client = cluster.peer_connection(&peer.status.name).connect().await?;
        signers.is_sample |=
            add_signers(&client, peer, &mut signers.certificates).await? < peer.status.transactions;
    }
    Ok(signers)
}

/// Returns the number of transactions that were read.
async fn add_signers(
    client: &Client,
    peer: &PeerSnapshot,
    certificates: &mut BTreeSet<Vec<u8>>,
) -> Result<u64, Failure> {
    let oldest = peer.status.oldest_unix_ms;
    let interval_ms = text::now_unix_ms().saturating_sub(oldest) / SAMPLES_MAX;
    let mut request = v1::ReadTransactionsRequest {
        after: 0,
        until: peer.source.head,
        headers_only: true,
        stored_since_unix_ms: 0,
    };
    let mut count = 0;
    for sample in 1..=SAMPLES_MAX {
        if request.after >= request.until {
            break;
        }
        let batch = client.answer(client.backup().read_transactions(request)).await?;
        certificates.extend(batch.certificates.iter().map(|der| der.to_vec()));
        count += batch.transactions.len() as u64;
        request.after = batch.until;
        request.stored_since_unix_ms = oldest + sample * interval_ms;
    }
    Ok(count)
}
