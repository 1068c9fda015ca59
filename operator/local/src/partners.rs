//! The background task that asks the peers of a local network about its partners (`spec.partners`), and reports changes as events.

use std::time::Duration;

use futures::future::join_all;
use jiff::Timestamp;
use sorcha_crds::PartnerStatus;
use sorcha_operator_plan::Validated;
use sorcha_operator_plan::observed::ObservedPeer;
use sorcha_operator_plan::partners::{PartnersState, assess, find_shared_identity};
use sorcha_operator_services::peers::{Connections, read_report};
use sorcha_proto::v1::GetReportRequest;
use tokio::sync::{mpsc, watch};

use crate::dashboard::LocalNetwork;
use crate::event::Event;
use crate::state::StateDirectory;

/// Between two rounds of calls (a guess).
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// A peer waits up to 2 s for its partners before it answers.
const CALL_TIMEOUT: Duration = Duration::from_secs(5);

/// Runs until the supervisor ends.
pub(super) async fn watch_partners(
    manifest: watch::Receiver<Validated>,
    source: LocalNetwork,
    directory: StateDirectory,
    events: mpsc::Sender<Event>,
) {
    let connections = Connections::default();
    let show_command = format!("cat {}", directory.partner_file().display());
    let root_file = directory.ca().join(sorcha_pki::files::TRUST_FILE);
    let own_root = tokio::fs::read_to_string(root_file).await.unwrap_or_default();
    let (mut before, mut shared_before) = (PartnersState::default(), None);
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let network = manifest.borrow().clone();
        let is_alone = network.spec.partners.is_empty() && network.spec.bootstrap.addresses.is_empty();
        let reports = if is_alone { Vec::new() } else { collect_reports(&connections, &source).await };
        let reports: Vec<&ObservedPeer> = reports.iter().collect();
        let state =
            assess(&network, &reports, &before.partners, Timestamp::now().as_millisecond(), &show_command);
        source.set_partners(state.partners.clone());

        let mut news = Vec::new();
        if state.are_linked.is_some() && states(&state.partners) != states(&before.partners) {
            let (reason, message) = (state.reason.to_owned(), state.message.clone());
            news.push(Event::Partners { reason, message, partners: state.partners.clone() });
        }
        let shared = find_shared_identity(&network, &reports, &own_root, &show_command);
        let reason = shared.as_ref().map(|finding| finding.reason.clone());
        news.extend(
            shared.filter(|_| reason != shared_before).map(|it| Event::Warning { message: it.message }),
        );
        (before, shared_before) = (state, reason);
        for event in news {
            if events.send(event).await.is_err() {
                return;
            }
        }
    }
}

fn states(partners: &[PartnerStatus]) -> Vec<(&str, &str)> {
    partners.iter().map(|partner| (partner.trust_domain.as_str(), partner.state.as_str())).collect()
}

/// The reports of the peers that answer.
async fn collect_reports(connections: &Connections, source: &LocalNetwork) -> Vec<ObservedPeer> {
    let Ok(identity) = source.identity() else { return Vec::new() };
    let (peers, identity) = (source.peers(), &identity);
    let calls = peers.iter().map(|member| async move {
        let request = GetReportRequest { partners: true, ..GetReportRequest::default() };
        let call =
            connections.call(&member.peer, member.port?, identity, CALL_TIMEOUT, async |mut client| {
                client.get_report(request).await
            });
        read_report(&member.peer, &call.await.ok()?).ok()
    });
    join_all(calls).await.into_iter().flatten().collect()
}
