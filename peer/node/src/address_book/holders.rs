//! The file `holders.json` in the state directory, which has the peers that this peer's transactions may have
//! to wait for. Without it, a shop's peer that restarts while its line is down would mistake another peer in
//! that shop for the rest of the network.

use std::path::Path;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use sorcha_peer_core::keeping::Keeping;
use sorcha_peer_core::types::NodeId;
use sorcha_peer_core::{Distance, KnownHolder};
use sorcha_state_file::{Format, OnDamage, OnFailedWrite, Policy, StateFile};

const HOLDERS_FILE: &str = "holders.json";
const POLICY: Policy<Vec<SavedHolder>> = Policy {
    format: Format::PRETTY_JSON,
    mode: 0o600,
    on_damage: OnDamage::Ignore,
    on_failed_write: OnFailedWrite::Log(|error| {
        tracing::warn!(
            "the peers that must get this peer's transactions could not be saved for the next start: {error}"
        );
    }),
};

/// The core limits their number.
pub(crate) type Holders = Vec<KnownHolder>;

/// An entry of [`HOLDERS_FILE`]. The fields are those of [`KnownHolder`].
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct SavedHolder {
    uri: String,
    #[serde(with = "SavedDistance")]
    distance: Distance,
    is_uplink: bool,
    is_volatile: bool,
    is_partial: bool,
    retention: Option<SavedRetention>,
    #[serde(skip_serializing_if = "Option::is_none")]
    node: Option<u64>,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "Distance", rename_all = "camelCase")]
enum SavedDistance {
    Lan,
    Unknown,
    Outside,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct SavedRetention {
    age_seconds: Option<u64>,
    bytes: Option<u64>,
    private_age_seconds: Option<u64>,
}

pub(super) fn open_file(state_directory: &Path) -> StateFile<Vec<SavedHolder>> {
    StateFile::new(state_directory.join(HOLDERS_FILE), POLICY)
}

/// A drain is not saved, because only a linked peer's drain matters, and each new link reports it again.
pub(super) fn load(file: &StateFile<Vec<SavedHolder>>) -> Holders {
    let restore = |saved: SavedHolder| KnownHolder {
        keeping: saved.retention.map(|retention| Keeping {
            age: retention.age_seconds.map(Duration::from_secs),
            bytes: retention.bytes,
            private_age: retention.private_age_seconds.map(Duration::from_secs),
            is_volatile: saved.is_volatile,
            is_draining: false,
        }),
        uri: saved.uri,
        is_volatile: saved.is_volatile,
        is_partial: saved.is_partial,
        distance: saved.distance,
        is_uplink: saved.is_uplink,
        node: saved.node.map(NodeId),
    };
    file.load().unwrap_or_default().into_iter().map(restore).collect()
}

pub(super) fn to_saved(holders: &Holders) -> Vec<SavedHolder> {
    let save = |holder: &KnownHolder| SavedHolder {
        uri: holder.uri.clone(),
        distance: holder.distance,
        is_uplink: holder.is_uplink,
        is_volatile: holder.is_volatile,
        is_partial: holder.is_partial,
        node: holder.node.map(|node| node.0),
        retention: holder.keeping.map(|keeping| SavedRetention {
            age_seconds: keeping.age.map(|age| age.as_secs()),
            bytes: keeping.bytes,
            private_age_seconds: keeping.private_age.map(|age| age.as_secs()),
        }),
    };
    holders.iter().map(save).collect()
}

#[cfg(test)]
mod tests {
    use tokio::sync::watch;

    use super::*;

    #[tokio::test]
    async fn saved_holders_are_loaded_again() {
        let state = tempfile::tempdir().unwrap();
        let office = KnownHolder {
            uri: "spiffe://acme/acme/office".into(),
            keeping: Some(Keeping {
                age: Some(Duration::from_secs(3_600)),
                private_age: Some(Duration::from_secs(60)),
                ..Keeping::default()
            }),
            distance: Distance::Outside,
            is_uplink: true,
            node: NodeId::of_name("n1"),
            ..KnownHolder::default()
        };
        let released = KnownHolder {
            uri: "spiffe://acme/acme/till".into(),
            distance: Distance::Lan,
            ..KnownHolder::default()
        };
        let holders = vec![office, released];
        let (sender, latest) = watch::channel(Vec::new());
        sender.send_replace(holders.clone());
        drop(sender);
        open_file(state.path()).save_changes(latest, to_saved).await;
        assert_eq!(load(&open_file(state.path())), holders);
    }
}
