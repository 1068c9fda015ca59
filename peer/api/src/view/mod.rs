//! Converts the views of the core and the store (status, peers, transactions, outbox, events) into the
//! messages of the gRPC service `Node`. The REST API sends the same messages as JSON.

mod event_text;
mod origins;
pub(crate) mod problems;

use sorcha_peer_core::path::LinkPath;
use sorcha_peer_core::presence::name_of;
use sorcha_peer_core::types::{TransportKind, WallTime};
use sorcha_peer_core::view::{
    BootstrapView, DeliveryWait, OutboxView, PeerView, QuarantineView, State, StatusView,
};
use sorcha_peer_net::reach::ReachView;
use sorcha_peer_net::transport::printable;
use sorcha_peer_node::handle::history::NodeEvent;
use sorcha_peer_node::handle::{NodeHandle, PeerWithTraffic};
use sorcha_peer_node::telemetry::readiness::Readiness;
use sorcha_peer_store::StoredTransaction;
use sorcha_peer_system::clock::wall_now;
use sorcha_proto::v1;

use self::event_text::describe_event;

pub(crate) use self::origins::{cached_uri, origin_uri};

/// Transactions that no other peer is known to hold.
pub(crate) fn outbox(transactions: u64, views: &[OutboxView]) -> v1::Outbox {
    let entry = |view: &OutboxView| v1::OutboxEntry {
        id: view.id.as_bytes().to_vec().into(),
        age_ms: view.age.as_millis() as u64,
        denied: view.denied,
        undeliverable: view.undeliverable.clone(),
        register: view.private.clone().unwrap_or_default(),
    };
    v1::Outbox { transactions, entries: views.iter().map(entry).collect() }
}

pub(crate) fn quarantine(views: &[QuarantineView]) -> v1::Quarantine {
    let entry = |view: &QuarantineView| v1::QuarantineEntry {
        id: view.envelope.id().as_bytes().to_vec().into(),
        origin: origin_uri(&view.envelope),
        reason: view.distrust.reason.clone(),
        since_unix_ms: view.since.as_unix_ms(),
        from: view.from.to_string(),
    };
    v1::Quarantine { entries: views.iter().map(entry).collect() }
}

/// A transaction as `Node` shows it, without its body.
pub(crate) fn transaction(stored: &StoredTransaction) -> v1::Transaction {
    let header = stored.envelope.header();
    v1::Transaction {
        position: stored.position,
        id: stored.envelope.id().as_bytes().to_vec().into(),
        register: header.register.clone(),
        origin: origin_uri(&stored.envelope),
        incarnation: header.incarnation,
        sequence: header.sequence,
        published_unix_ms: header.published.as_unix_ms(),
        received_unix_ms: stored.received.as_unix_ms(),
        body_bytes: header.body_bytes,
        body: bytes::Bytes::new(),
        private: header.private.is_some(),
        erased: stored.is_erased,
        headers: header.headers.pairs().map(|(name, value)| (name.to_owned(), value.to_owned())).collect(),
    }
}

pub(crate) fn status(node: &NodeHandle, view: &StatusView, readiness: &Readiness) -> v1::Status {
    let identity = node.identity();
    let stats = node.store().stats();
    let members = node.network().members();
    let backups = node.backups().worst_first(wall_now());
    // The names of the registers can fill most of a gRPC message, so they are sent once.
    let without_registers =
        |report: &v1::BackupReport| v1::BackupReport { registers: Vec::new(), ..report.clone() };
    let removed = readiness.is_excluded();
    let state = match view.state {
        State::Online => v1::status::State::Online,
        State::Degraded => v1::status::State::Degraded,
        State::Offline => v1::status::State::Offline,
        State::Draining => v1::status::State::Draining,
    };
    v1::Status {
        uri: identity.uri.clone(),
        peer_id: identity.id.as_bytes().to_vec().into(),
        name: identity.name.clone(),
        network: identity.network.clone(),
        state: state.into(),
        state_reason: state_reason(view, removed),
        removed,
        problems: Vec::new(),
        health: String::new(),
        incarnation: identity.incarnation,
        version: env!("CARGO_PKG_VERSION").to_owned(),
        uptime_ms: readiness.uptime_ms(),
        peers_known: view.peers_known as u32,
        peers_linked: view.peers_linked as u32,
        sites: view.sites as u32,
        zone: identity.zone.clone(),
        backup: backups.first().map(|worst| v1::BackupReport::clone(worst)),
        backups: backups.iter().map(|report| without_registers(report.as_ref())).collect(),
        rows: view.rows,
        row: view.row,
        transactions: stats.transactions,
        store_bytes: stats.bytes,
        certificate_not_after_unix_ms: readiness.certificate().map_or(0, |it| it.not_after.as_unix_ms()),
        addresses: view.addresses.iter().map(ToString::to_string).collect(),
        site: identity.site.clone(),
        store_fault: view.store_fault.clone().unwrap_or_default(),
        position: *node.store().head().borrow(),
        outbox: view.outbox,
        backlogs: view
            .backlogs
            .iter()
            .map(|backlog| v1::OutgoingBacklog {
                peer: sorcha_text::peer_name(&backlog.uri, &identity.uri).to_owned(),
                transactions: backlog.transactions,
                bits_per_second: 8 * backlog.bytes_per_second,
                time_left_ms: backlog.time_left.as_millis() as u64,
                moving: backlog.is_moving,
            })
            .collect(),
        undelivered: view.undelivered,
        delivery_waits: view.delivery_waits.iter().map(|wait| delivery_wait(wait, &identity.uri)).collect(),
        confined_to_lan: view.is_confined_to_lan,
        caught_up: view.caught_up,
        store_live_bytes: stats.live_bytes,
        room: Some(v1::StoreRoom {
            measured: node.store().room_bytes().is_some(),
            free_bytes: node.store().room_bytes().unwrap_or(0),
            reserve_bytes: stats.reserve_bytes,
            key_bytes: stats.key_bytes,
            reclaimable_bytes: stats.reclaimable_bytes,
            compaction_fault: node.store().compaction_obstacle().unwrap_or_default(),
            unfetched_body_bytes: view.unfetched_body_bytes.unwrap_or(0),
        }),
        floor_unix_ms: stats.floor.as_unix_ms(),
        oldest_unix_ms: stats.oldest.map_or(0, WallTime::as_unix_ms),
        expired: stats.removed,
        quarantined: view.quarantined as u64,
        bootstrap: view.bootstrap.iter().map(bootstrap).collect(),
        reach: Some(reach(node.network().reach().view())),
        duplicate: view.duplicate.as_ref().map_or_default(ToString::to_string),
        bans: view.bans as u32,
        certificate_fault: readiness.certificate_fault(wall_now()).unwrap_or_default(),
        damaged: stats.damaged,
        damaged_missing: stats.damaged_missing,
        damage_uncounted: stats.is_damage_uncounted,
        disk_warning: node.store().disk_warning(),
        removed_while_away: node.sync().missed().count(),
        clock_fault: view.clock.fault.clone().unwrap_or_default(),
        clock_offset_ms: view.clock.offset_ms.unwrap_or_default(),
        clock_peers: view.clock.peers as u32,
        held_back: view.held_back as u64,
        away: members.members.iter().filter(|member| member.state == "away").cloned().collect(),
        issuer_warning: members.warning.clone(),
        registers: Some(v1::RegisterConditions {
            held: view.registers.held as u32,
            single_holder: view.registers.single_holder as u32,
            unlinked: view.registers.unlinked as u32,
            removed: view.registers.removed as u32,
            conflicts: view.registers.conflicts as u32,
            incomplete: view.registers.incomplete as u32,
            not_shared: view.registers.not_shared as u32,
            outdated: 0,
            to_recover: view.registers.to_recover as u32,
        }),
        refused_registers: view
            .refused_registers
            .iter()
            .map(|it| format!("{}: {}", it.name, printable(&it.reason)))
            .collect(),
        restricted: false,
        application_warnings: Vec::new(),
        config_warnings: readiness
            .config_warnings()
            .into_iter()
            .chain(node.serving().port.borrow().warnings())
            .map(|warning| warning.text)
            .collect(),
    }
}

fn delivery_wait(wait: &DeliveryWait, own_uri: &str) -> v1::DeliveryWait {
    v1::DeliveryWait {
        register: wait.private.clone().unwrap_or_default(),
        transactions: wait.transactions,
        age_ms: wait.age.as_millis() as u64,
        past_retention: wait.is_past_retention,
        peers: wait.peers.iter().map(|uri| sorcha_text::peer_name(uri, own_uri).to_owned()).collect(),
        linked: wait.is_linked,
    }
}

/// Transactions in a sentence: their number and the first ids.
pub(crate) fn describe_ids(ids: &[impl ToString]) -> String {
    const NAMED_MAX: usize = 10;
    let named = ids.iter().take(NAMED_MAX).map(ToString::to_string).collect::<Vec<_>>().join(", ");
    match ids.len() {
        1 => format!("transaction {named}"),
        count if count > NAMED_MAX => format!("{count} transactions ({named}, ...)"),
        count => format!("{count} transactions ({named})"),
    }
}

/// The status for a caller without full rights: it says nothing about transactions and registers.
pub(crate) fn restrict(status: v1::Status) -> v1::Status {
    let is_draining = status.state() == v1::status::State::Draining;
    v1::Status {
        state: status.state,
        removed: status.removed,
        // While the peer drains, the reason counts transactions.
        state_reason: if is_draining { "submissions are refused".to_owned() } else { status.state_reason },
        uri: status.uri,
        peer_id: status.peer_id,
        name: status.name,
        network: status.network,
        site: status.site,
        incarnation: status.incarnation,
        version: status.version,
        uptime_ms: status.uptime_ms,
        peers_known: status.peers_known,
        peers_linked: status.peers_linked,
        sites: status.sites,
        zone: status.zone,
        rows: status.rows,
        row: status.row,
        addresses: status.addresses,
        caught_up: status.caught_up,
        confined_to_lan: status.confined_to_lan,
        // The store's error may name a transaction.
        store_fault: if status.store_fault.is_empty() {
            String::new()
        } else {
            "the store refuses transactions".to_owned()
        },
        clock_fault: status.clock_fault,
        certificate_fault: status.certificate_fault,
        certificate_not_after_unix_ms: status.certificate_not_after_unix_ms,
        restricted: true,
        ..v1::Status::default()
    }
}

fn state_reason(view: &StatusView, is_removed: bool) -> String {
    match (view.state, view.outbox) {
        (State::Online, _) => String::new(),
        (State::Degraded | State::Offline, _) if is_removed => {
            "the network has removed or refuses this peer, so its transactions reach no other peer".to_owned()
        }
        (State::Degraded, _) => "some of the links that it needs are missing".to_owned(),
        (State::Offline, _) => {
            "there is no link; submissions are stored, and sent when there is one".to_owned()
        }
        (State::Draining, 0) if view.undelivered > 0 => {
            format!(
                "submissions are refused; transactions that have not reached a peer that keeps them: {}",
                view.undelivered
            )
        }
        // The outbox has only this peer's own transactions, while a drain hands over all that it holds.
        (State::Draining, 0) if view.drain.as_ref().is_some_and(|drain| !drain.drained) => {
            "submissions are refused; the drain has not finished, so this peer may have the only copy of some transactions"
                .to_owned()
        }
        (State::Draining, 0) => "submissions are refused; other peers hold everything".to_owned(),
        (State::Draining, left) => {
            format!("submissions are refused; transactions that no other peer holds yet: {left}")
        }
    }
}

/// Whether and at which addresses other peers can dial this peer.
fn reach(view: ReachView) -> v1::Reach {
    let ReachView { is_configured, reach, addresses, nat, mapping } = view;
    v1::Reach {
        state: if is_configured { "given" } else { reach.as_str() }.to_owned(),
        addresses: addresses
            .into_iter()
            .map(|tried| v1::TriedAddress {
                address: tried.address.to_string(),
                told: tried.is_advertised && !is_configured,
                came_through: tried.came_through,
                failed: tried.failed,
                last_error: tried.last_error,
                age_ms: u64::try_from(tried.age.as_millis()).unwrap_or(u64::MAX),
            })
            .collect(),
        outside: nat
            .into_iter()
            .map(|it| v1::Outside { address: it.address.to_string(), nat: it.kind.as_str().to_owned() })
            .collect(),
        mapped: mapping.external.map_or_default(|external| external.to_string()),
        mapping_fault: mapping.error.unwrap_or_default(),
    }
}

fn bootstrap(view: &BootstrapView) -> v1::BootstrapAddress {
    v1::BootstrapAddress {
        address: view.address.to_string(),
        peer_id: view.peer.map_or_default(|peer| peer.as_bytes().to_vec().into()),
        failures: view.failures,
        last_error: view.last_error.clone(),
    }
}

/// One other peer.
pub(crate) fn peer(node: &NodeHandle, known: &PeerWithTraffic) -> v1::PeerInfo {
    let view = &known.peer;
    let link = view.link.as_ref();
    let address = link.map(|link| &link.address).or(view.addresses.first());
    let detour = view.detour.as_ref();
    let port = node.identity().peer_port;
    v1::PeerInfo {
        peer_id: view.id.as_bytes().to_vec().into(),
        uri: view.uri.clone(),
        name: name_of(&view.uri).to_owned(),
        linked: link.is_some(),
        dialled: link.is_some_and(|link| link.dialled),
        address: address.map_or_default(ToString::to_string),
        transport: link.map_or("", |link| link.transport.as_str()).to_owned(),
        rtt_us: link.and_then(|link| link.rtt).map_or(0, |rtt| rtt.as_micros() as u64),
        row: view.row,
        incarnation: view.incarnation,
        linked_since_unix_ms: link.map_or(0, |link| link.since.as_unix_ms()),
        last_seen_unix_ms: view.last_seen.map_or(0, WallTime::as_unix_ms),
        site: view.site.clone(),
        last_error: view.last_error.clone().unwrap_or_default(),
        software: view.software.clone(),
        points: view.points,
        banned: view.is_banned,
        sent_bytes: known.traffic.sent,
        received_bytes: known.traffic.received,
        clock_fault: link.and_then(|link| link.clock_fault.clone()).unwrap_or_default(),
        lacks: Vec::new(),
        path: path_name(view).to_owned(),
        via: detour.and_then(|detour| detour.via.clone()).unwrap_or_default(),
        path_advice: detour.map_or_default(|detour| detour.obstacle.advice(port)),
    }
}

/// How a peer is reached. The words are stable.
fn path_name(peer: &PeerView) -> &'static str {
    match peer.link.as_ref().map(|link| (link.transport, link.path)) {
        Some((TransportKind::Relayed, _)) => "relayed",
        Some((_, LinkPath::Direct)) => "direct",
        Some((_, LinkPath::Local)) => "local",
        Some((_, LinkPath::Punched)) => "nat",
        None if peer.detour.is_some() => "indirect",
        None => "",
    }
}

/// An event. The words of `kind` are stable.
pub(crate) fn event(from: &NodeEvent) -> v1::Event {
    let (kind, peer, message) = describe_event(&from.event);
    v1::Event { at_unix_ms: from.at.as_unix_ms(), kind: kind.to_owned(), peer, message }
}
