//! Merges the problems of this peer with those that the other peers of its trust domain report.

use std::collections::BTreeSet;

use sorcha_peer_core::presence::name_of;
use sorcha_peer_core::types::PeerId;
use sorcha_peer_system::clock::wall_now;
use sorcha_problems::{Problem, merge, sort};
use sorcha_proto::v1;
use sorcha_registers::trust_domain_of;

use super::tracker::PROBLEMS_MAX;
use crate::error::ApiError;
use crate::mutes::{Mute, mark_muted};
use crate::state::LocalApi;
use crate::view;

/// Names in `unknown_peers` (`problem.proto`).
const UNKNOWN_PEERS_MAX: usize = 100;

/// The problems of a network, as far as one peer can know them.
#[derive(Debug)]
pub(crate) struct NetworkList {
    /// The most urgent first.
    pub(crate) problems: Vec<Problem>,
    /// The mutes that other peers share, each with the name of its peer.
    pub(crate) mutes_of_others: Vec<(String, Mute)>,
    /// The URIs of the peers that have sent no list.
    pub(crate) unknown: BTreeSet<String>,
}

impl NetworkList {
    /// Asks the other peers, and adds their problems to these.
    pub(crate) async fn collect(api: &LocalApi, mut problems: Vec<Problem>) -> Result<Self, ApiError> {
        let mut unknown = list_other_peers(api).await?;
        let mut mutes_of_others = Vec::new();
        if let Some(reports) = &api.reports {
            for (uri, report) in &reports.collect().await?.others {
                if !report.health.is_empty() && unknown.remove(uri) {
                    problems.extend(report.problems.iter().cloned().map(Problem::from));
                    let mutes = report.mutes.iter().cloned().map(Mute::from);
                    mutes_of_others.extend(mutes.map(|mute| (name_of(uri).to_owned(), mute)));
                }
            }
        }
        // Only shared mutes apply, so that every peer and the operator arrive at the same list.
        let own_mutes = api.mutes.list_shared(wall_now().as_unix_ms()).into_iter().map(Mute::from);
        let mutes: Vec<Mute> =
            own_mutes.chain(mutes_of_others.iter().map(|(_, mute)| mute.clone())).collect();
        let mut problems = merge([problems]);
        mark_muted(&mut problems, &mutes);
        sort(&mut problems);
        problems.truncate(PROBLEMS_MAX);
        Ok(Self { problems, mutes_of_others, unknown })
    }

    pub(crate) fn to_proto(&self) -> v1::Problems {
        let names = self.unknown.iter().take(UNKNOWN_PEERS_MAX).map(|uri| name_of(uri).to_owned());
        v1::Problems {
            unknown_peers: names.collect(),
            unknown_peer_count: self.unknown.len() as u32,
            ..view::problems::for_administrator(&self.problems)
        }
    }
}

/// The URIs of the other peers of this trust domain, except those that the network has shut out.
async fn list_other_peers(api: &LocalApi) -> Result<BTreeSet<String>, ApiError> {
    let node = &api.node;
    let mut uris: BTreeSet<String> =
        node.network().peers().await?.into_iter().map(|known| known.peer.uri).collect();
    uris.extend(node.network().members().members.iter().map(|member| member.uri.clone()));
    uris.extend(api.away.borrow().keys().cloned());
    let excluded = node.registers().settings().tls.current().excluded_peers();
    let own = &node.identity().uri;
    uris.retain(|uri| {
        uri != own && trust_domain_of(uri) == trust_domain_of(own) && !excluded.contains(&PeerId::of_uri(uri))
    });
    Ok(uris)
}
