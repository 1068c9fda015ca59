//! Writes a log line for each event of the core.

use sorcha_peer_core::ban::Ban;
use sorcha_peer_core::event::{Event, EvidenceKind};
use sorcha_peer_core::types::Address;

pub(crate) fn log_event(event: &Event) {
    match event {
        Event::LinkReady { peer, dialled, .. } => {
            tracing::info!(peer = peer.uri, dialled, "linked");
        }
        Event::LinkEnded { peer, reason, .. } => tracing::info!(peer = peer.uri, reason, "link ended"),
        // Logged at the 1st, 2nd, 4th, ... failure, so that a user who waits for the first link sees why
        // there is none.
        Event::DialFailed { address, peer: None, failures, error } if failures.is_power_of_two() => {
            tracing::info!(%address, failures, "dialling a bootstrap address failed: {error}");
        }
        Event::DialFailed { address, failures, error, .. } => {
            tracing::debug!(%address, failures, "dialling failed: {error}");
        }
        Event::PunchEnded { peer, is_linked } => {
            tracing::debug!(%peer, is_linked, "an attempt to link through NATs has ended");
        }
        Event::PeerJoined { uri, .. } => tracing::info!(peer = uri, "new peer"),
        Event::PeerLeft { uri, reason, .. } => tracing::info!(peer = uri, reason, "peer forgotten"),
        Event::Readdressed { addresses } if addresses.is_empty() => {
            tracing::info!(
                "other peers can no longer dial this one: it keeps the links that it dials itself"
            );
        }
        Event::Readdressed { addresses } => {
            let addresses = addresses.iter().map(Address::as_str).collect::<Vec<_>>().join(", ");
            tracing::info!(addresses, "other peers can dial this one");
        }
        Event::DuplicateIdentity { uri, detail, .. } => tracing::error!(peer = uri, "{detail}"),
        Event::RowsChanged { from, to } => {
            tracing::info!(from, to, "the number of relay groups has changed");
        }
        Event::Accepted { id, body_bytes } => tracing::debug!(%id, body_bytes, "accepted"),
        Event::PublishedAgain { id } => {
            tracing::debug!(%id, "published again, because it was too old for other peers to accept");
        }
        Event::Received { id, hops, body_bytes, age_ms, .. } => {
            tracing::debug!(%id, hops, body_bytes, age_ms, "received");
        }
        Event::Duplicate { from } => tracing::trace!(%from, "duplicate"),
        Event::TooOld { from } => {
            tracing::debug!(%from, "refused a transaction that retention would remove");
        }
        Event::Unresolved { from } => {
            tracing::debug!(%from, "a push refers to an unknown certificate: requested in full");
        }
        Event::Expired { removed, floor } => {
            let before = sorcha_cli::text::time(floor.as_unix_ms());
            tracing::info!(removed, before, "retention removed the oldest transactions");
        }
        Event::StoreFault { fault: Some(fault) } => tracing::error!("{fault}"),
        Event::StoreFault { fault: None } => tracing::info!("the store accepts again"),
        Event::ClockFault { fault: Some(fault) } => tracing::warn!("{fault}"),
        Event::ClockFault { fault: None } => {
            tracing::info!("this clock agrees with those of other peers again");
        }
        Event::StateChanged { from, to } => {
            tracing::info!(from = from.as_str(), to = to.as_str(), "the peer's state has changed");
        }
        Event::Drained => tracing::info!("drained: other peers hold all transactions"),
        Event::Quarantined { id, origin, reason } => {
            tracing::warn!(%id, %origin, "quarantined, because its signer is not trusted here: {reason}");
        }
        Event::QuarantineReleased { count } => {
            tracing::info!(count, "quarantined transactions are checked again");
        }
        Event::QuarantineDropped { origin, count } => tracing::warn!(
            %origin,
            count,
            "transactions with an invalid certificate have left the quarantine: they are lost unless their signer still has them"
        ),
        Event::Equivocation { origin, incarnation, sequence, first, second } => {
            tracing::warn!(%origin, incarnation, sequence, %first, %second, "two transactions have the same sequence number");
        }
        Event::SyncEnded { peer, received, sent } if received + sent > 0 => {
            tracing::info!(%peer, received, sent, "reconciled");
        }
        Event::SyncEnded { peer, .. } => tracing::trace!(%peer, "reconciled: nothing was missing"),
        Event::Banned(Ban { name, by, reason, until, .. }) => {
            let until = until
                .map_or_else(|| "taken back".to_owned(), |until| sorcha_cli::text::time(until.as_unix_ms()));
            tracing::warn!(who = name, by = by.as_str(), until, reason, "banned");
        }
        Event::Unbanned(Ban { name, by, .. }) => {
            tracing::info!(who = name, by = by.as_str(), "a ban has ended");
        }
        Event::RegisterChanged { register, number, is_member: true, .. } => {
            tracing::info!(register, number, "admitted a declaration of a private register");
        }
        Event::RegisterChanged { register, number, is_member: false, .. } => {
            tracing::warn!(register, number, "this peer was removed from a private register");
        }
        Event::RemovalReported { register } => {
            tracing::debug!(register, "a member has reported what it holds of a removed writer");
        }
        Event::DeclarationRefused { register, from, reason } => {
            tracing::warn!(register, %from, reason, "refused a declaration of a private register");
        }
        Event::ParticipationChanged { register, participation } => {
            if let Some(withdrawal) = participation.describe_withdrawal(register) {
                tracing::warn!(register, "{withdrawal}");
            } else {
                tracing::info!(register, "this peer has rejoined a private register");
            }
        }
        Event::Erased { register, signer, count } => {
            tracing::info!(register, signer, count, "admitted an erasure");
        }
        Event::ErasureRefused { register, from, reason } => {
            tracing::warn!(register, %from, reason, "refused an erasure");
        }
        Event::Evidence { peer, kind: EvidenceKind::UntrustedSigner | EvidenceKind::Unanswered, detail } => {
            tracing::debug!(%peer, "{detail}");
        }
        Event::Evidence { peer, kind, detail } => tracing::warn!(%peer, kind = kind.as_str(), "{detail}"),
    }
}
