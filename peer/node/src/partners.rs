//! Dials the addresses of partners, and asks their peers for reports.
//!
//! The addresses are in the file `partners` beside the configuration, which is read again while the peer
//! runs. Each line has a trust domain and its addresses; `#` begins a comment. The file grants no trust: only
//! the roots in `ca.crt` do.
//!
//! The file `vacant` beside it takes configured addresses away. With it, the operator tells the only peer of
//! a network to expect no other.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use parking_lot::Mutex;
use sorcha_file_watch::FileWatcher;
use sorcha_peer_core::presence::PresenceRules;
use sorcha_peer_core::types::Address;
use sorcha_peer_core::view::{PeerView, StatusView};
use sorcha_peer_net::transport::Transport;
use sorcha_peer_system::clock::wall_now;
use sorcha_pki::files::read_optional;
use sorcha_proto::v1;
use sorcha_registers::trust_domain_of;
use sorcha_text::address::parse_host_port;
use sorcha_text::excerpt;
use sorcha_text::file::decode_text_leniently;
use tokio::time::timeout;

use crate::presence::reports::ask_peer;

/// Between two reads of the file.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Peers of one partner that are asked. Guess: all peers of a site get their roots from one source.
const ASKED_MAX: usize = 16;
/// Longest wait for an answer, however slow the link: well below the 5 s that the operator waits for this
/// peer.
const ANSWER_TIMEOUT_MAX: Duration = Duration::from_secs(2);

/// Addresses by trust domain.
type Addresses = BTreeMap<String, Vec<String>>;

/// This peer's partners. Clones share the addresses.
#[derive(Debug, Clone, Default)]
pub struct Partners {
    heartbeat: Duration,
    addresses: Arc<Mutex<Addresses>>,
}

/// What the peers of one partner have answered.
#[derive(Debug, Default)]
pub struct PartnerAnswers<'a> {
    /// Peers that are linked and answer pings.
    pub linked: usize,
    /// Linked peers that were asked.
    pub asked: usize,
    /// Peers whose report another partner has passed on.
    pub indirect: usize,
    /// The reports, direct or passed on.
    pub reports: Vec<(&'a PeerView, v1::Report)>,
}

impl Partners {
    /// `heartbeat`: `discovery.heartbeatInterval`.
    pub fn new(heartbeat: Duration) -> Self {
        Self { heartbeat, addresses: Arc::default() }
    }

    /// The rules that decide which peers answer.
    pub fn presence_rules(&self, status: &StatusView) -> PresenceRules {
        PresenceRules::new(status, self.heartbeat, wall_now())
    }

    /// The trust domains that the file lists.
    pub fn trust_domains(&self) -> BTreeSet<String> {
        self.addresses.lock().keys().cloned().collect()
    }

    /// The addresses that the file lists for a trust domain; `None` if it does not name it.
    pub fn addresses_of(&self, trust_domain: &str) -> Option<Vec<String>> {
        self.addresses.lock().get(trust_domain).cloned()
    }

    /// Makes the peer dial the addresses in `file` beside `bootstrap`, the configured ones that are not
    /// vacant. Never ends.
    pub async fn follow_file(self, file: PathBuf, bootstrap: Vec<String>, transport: Transport) {
        let path = file.clone();
        let read = move || {
            let vacant = read_optional(&path.with_file_name(sorcha_config::VACANT_FILE)).unwrap_or_default();
            read_optional(&path).map(|partners| (partners, vacant)).map_err(|error| error.to_string())
        };
        let mut watcher = FileWatcher::new(CHECK_INTERVAL, read).starting_from(Ok((Vec::new(), Vec::new())));
        loop {
            match &watcher.next_change().await {
                Ok((text, vacant)) => {
                    let (addresses, faults) = parse(&decode_text_leniently(text));
                    for fault in faults {
                        tracing::warn!("{}: {fault}", file.display());
                    }
                    let vacant = decode_text_leniently(vacant);
                    let occupied =
                        bootstrap.iter().filter(|address| vacant.lines().all(|line| line != *address));
                    let all = occupied.chain(addresses.values().flatten());
                    transport.set_bootstrap(all.map(Address::new).collect()).await;
                    tracing::info!(partners = addresses.len(), "loaded the addresses of partners");
                    *self.addresses.lock() = addresses;
                }
                Err(error) => tracing::warn!("the addresses of partners stay as they are: {error}"),
            }
        }
    }

    /// Asks the linked peers of these trust domains for their reports. Two sites without addresses have no
    /// link to each other, so for those the reports that a third one passes on count.
    pub async fn ask<'a>(
        &self,
        transport: &Transport,
        rules: &PresenceRules,
        trust_domains: &[&'a str],
        peers: &'a [PeerView],
    ) -> BTreeMap<&'a str, PartnerAnswers<'a>> {
        let mut answers: BTreeMap<_, _> =
            trust_domains.iter().map(|it| (*it, PartnerAnswers::default())).collect();
        let mut asked = Vec::new();
        for peer in peers.iter().filter(|peer| rules.is_responsive(peer)) {
            let Some(partner) = answers.get_mut(trust_domain_of(&peer.uri)) else { continue };
            partner.linked += 1;
            if partner.asked < ASKED_MAX {
                partner.asked += 1;
                asked.push((peer, partner.asked == 1));
            }
        }
        let is_indirect = |domain: &str, partner: &PartnerAnswers<'_>| {
            partner.linked == 0 && self.addresses_of(domain).is_some_and(|addresses| addresses.is_empty())
        };
        let has_indirect = answers.iter().any(|(domain, partner)| is_indirect(domain, partner));
        let requests = asked.into_iter().map(|(peer, is_first)| async move {
            let of_linked_peers = has_indirect && is_first;
            let request = v1::ReportRequest { of_linked_peers, form: v1::ReportForm::Public.into() };
            Some((peer, timeout(ANSWER_TIMEOUT_MAX, ask_peer(transport, peer, request)).await.ok()??.1))
        });
        let mut passed_on = BTreeMap::new();
        for (peer, reports) in join_all(requests).await.into_iter().flatten() {
            if let Some(partner) = answers.get_mut(trust_domain_of(&peer.uri)) {
                partner.reports.extend(reports.own.map(|report| (peer, report)));
            }
            passed_on.extend(reports.linked);
        }
        for peer in peers {
            let domain = trust_domain_of(&peer.uri);
            if let Some(report) = passed_on.remove(&peer.uri)
                && let Some(partner) = answers.get_mut(domain).filter(|it| is_indirect(domain, it))
            {
                partner.indirect += 1;
                partner.reports.push((peer, report));
            }
        }
        answers
    }
}

/// Why the file cannot be read, or a message for each of its lines that a peer ignores. The file is optional.
/// Blocks the thread.
pub fn find_faults(file: &Path) -> Vec<String> {
    match read_optional(file) {
        Ok(text) => parse(&decode_text_leniently(&text)).1,
        Err(error) => vec![error.to_string()],
    }
}

/// The valid addresses of the file, and a message for each other one.
fn parse(text: &str) -> (Addresses, Vec<String>) {
    let mut addresses = Addresses::new();
    let mut faults = Vec::new();
    for (number, line) in (1..).zip(text.lines()) {
        let mut words = line.split('#').next().unwrap_or_default().split_whitespace();
        let Some(trust_domain) = words.next() else { continue };
        if trust_domain.contains(':') {
            let word = excerpt(trust_domain);
            faults.push(format!(
                "line {number}: '{word}' is not a trust domain: write `TRUST-DOMAIN HOST:PORT...`"
            ));
            continue;
        }
        let listed = addresses.entry(trust_domain.to_ascii_lowercase()).or_default();
        for word in words {
            match parse_host_port(word, None) {
                Ok(address) => listed.push(address.to_string()),
                Err(_) if Address::new(word).is_service() => listed.push(word.to_owned()),
                Err(error) => faults.push(format!("line {number}: {error}")),
            }
        }
    }
    (addresses, faults)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn valid_addresses_apply_beside_invalid_ones() {
        let text = "# partners\nUS.example a.example:443 nowhere _sorcha._tcp.us.example\nuk.example # outbound\nb.example:443\n";
        let (addresses, faults) = parse(text);
        assert_eq!(addresses["us.example"], ["a.example:443", "_sorcha._tcp.us.example"]);
        assert!(addresses["uk.example"].is_empty() && addresses.len() == 2);
        let lines: Vec<&str> = faults.iter().map(|fault| &fault[..6]).collect();
        assert_eq!(lines, ["line 2", "line 4"]);
    }
}
