//! The texts of events: a stable kind for programs, and a message for people.

use sorcha_cli::text::time;
use sorcha_peer_core::event::Event;
use sorcha_peer_core::types::Address;

/// The kind, the peer concerned and the message.
type EventText = (&'static str, String, String);

/// An event that concerns another peer.
fn peer_event(peer: &impl ToString, kind: &'static str, message: impl Into<String>) -> EventText {
    (kind, peer.to_string(), message.into())
}

/// An event of this peer.
fn own_event(kind: &'static str, message: impl Into<String>) -> EventText {
    (kind, String::new(), message.into())
}

pub(super) fn describe_event(event: &Event) -> EventText {
    match event {
        Event::LinkReady { peer, dialled, .. } => {
            let side = if *dialled { "this peer" } else { "the other peer" };
            peer_event(&peer.uri, "link.up", format!("linked, dialled by {side}"))
        }
        Event::LinkEnded { peer, reason, .. } => peer_event(&peer.uri, "link.down", reason),
        Event::DialFailed { address, failures, error, .. } => {
            own_event("dial.failed", format!("{address}: {error} (failure {failures} in a row)"))
        }
        Event::PunchEnded { peer, is_linked: true } => {
            peer_event(peer, "punch.succeeded", "linked through the NATs")
        }
        Event::PunchEnded { peer, is_linked: false } => {
            peer_event(peer, "punch.failed", "the NATs let no direct link through")
        }
        Event::PeerJoined { uri, .. } => peer_event(uri, "peer.joined", "became known"),
        Event::PeerLeft { uri, reason, .. } => peer_event(uri, "peer.left", reason),
        Event::Readdressed { addresses } if addresses.is_empty() => {
            own_event("addresses", "other peers cannot dial this peer any more")
        }
        Event::Readdressed { addresses } => {
            let addresses = addresses.iter().map(Address::as_str).collect::<Vec<_>>().join(", ");
            own_event("addresses", format!("other peers can dial this peer at {addresses}"))
        }
        Event::DuplicateIdentity { uri, detail, .. } => peer_event(uri, "identity.duplicate", detail),
        Event::RowsChanged { from, to } => {
            own_event("grid.rows", format!("the peers now form {to} relay groups instead of {from}"))
        }
        Event::Accepted { id, body_bytes } => {
            own_event("transaction.accepted", format!("{id} with {body_bytes} bytes is durable at this peer"))
        }
        Event::PublishedAgain { id } => {
            let why = "this peer was offline so long that others would refuse it as too old";
            own_event(
                "transaction.published_again",
                format!("{id} was published again with the current time: {why}"),
            )
        }
        Event::Received { id, from, hops, body_bytes, age_ms } => {
            let how = format!("arrived over {hops} hops, {age_ms} ms after publication");
            peer_event(from, "transaction.received", format!("{id} with {body_bytes} bytes {how}"))
        }
        Event::Duplicate { from } => {
            peer_event(from, "transaction.duplicate", "sent a transaction that this peer already has")
        }
        Event::StoreFault { fault: Some(fault) } => own_event("store.fault", fault.to_string()),
        Event::StoreFault { fault: None } => own_event("store.recovered", "the store accepts again"),
        Event::ClockFault { fault: Some(fault) } => own_event("clock.fault", fault),
        Event::ClockFault { fault: None } => {
            own_event("clock.recovered", "this clock agrees with those of other peers again")
        }
        Event::TooOld { from } => {
            peer_event(from, "transaction.too_old", "sent a transaction that retention would remove")
        }
        Event::Unresolved { from } => {
            let message = "sent a transaction with an unknown certificate: requested in full";
            peer_event(from, "transaction.unresolved", message)
        }
        Event::Expired { removed, floor } => {
            let floor = time(floor.as_unix_ms());
            let message =
                format!("retention removed {removed} transactions, which were published before {floor}");
            own_event("store.expired", message)
        }
        Event::StateChanged { from, to } => {
            own_event("state", format!("{} instead of {}", to.as_str(), from.as_str()))
        }
        Event::Drained => own_event("drained", "other peers hold all transactions of this peer"),
        Event::Quarantined { id, origin, reason } => {
            let message = format!("{id} is in quarantine, because its signer is not trusted here: {reason}");
            peer_event(origin, "transaction.quarantined", message)
        }
        Event::QuarantineReleased { count } => {
            own_event("quarantine.released", format!("{count} transactions in quarantine are checked again"))
        }
        Event::QuarantineDropped { origin, count } => {
            let message = format!(
                "{count} transactions with an invalid certificate have left the quarantine: they are lost unless their signer still has them"
            );
            peer_event(origin, "quarantine.dropped", message)
        }
        Event::Equivocation { origin, incarnation, sequence, first, second } => {
            let message = format!(
                "transactions {first} and {second} both have sequence number {sequence} in run {incarnation} of the publishing peer; this peer keeps both"
            );
            peer_event(origin, "origin.equivocation", message)
        }
        Event::SyncEnded { peer, received, sent } => peer_event(
            peer,
            "sync.ended",
            format!("reconciled: received {received} transactions, sent {sent}"),
        ),
        Event::Banned(ban) => {
            let until =
                ban.until.map_or_else(|| "it is taken back".to_owned(), |until| time(until.as_unix_ms()));
            let reason = if ban.reason.is_empty() { String::new() } else { format!(": {}", ban.reason) };
            peer_event(&ban.name, "ban.began", format!("banned by {} until {until}{reason}", ban.by.as_str()))
        }
        Event::Unbanned(ban) => {
            peer_event(&ban.name, "ban.ended", format!("the ban by {} has ended", ban.by.as_str()))
        }
        Event::RegisterChanged { register, number, is_member, .. } => {
            let member = if *is_member { "a member" } else { "not a member" };
            own_event(
                "register.changed",
                format!("register {register} is now at version {number}; this peer is {member}"),
            )
        }
        Event::RemovalReported { register } => own_event(
            "register.reported",
            format!("a member of register {register} has reported what it holds of a removed writer"),
        ),
        Event::DeclarationRefused { register, from, reason } => peer_event(
            from,
            "register.refused",
            format!("sent a change to register {register} that was refused: {reason}"),
        ),
        Event::ParticipationChanged { register, participation } => {
            let withdrawal = participation.describe_withdrawal(register);
            let state = withdrawal.as_deref().unwrap_or("this peer has rejoined it");
            own_event("register.changed", format!("register {register}: {state}"))
        }
        Event::Erased { register, signer, count } => own_event(
            "register.erased",
            format!("{signer} has erased {count} transactions of register {register}"),
        ),
        Event::ErasureRefused { register, from, reason } => peer_event(
            from,
            "register.refused",
            format!("sent an erasure in register {register} that is refused: {reason}"),
        ),
        Event::Evidence { peer, kind, detail } => {
            peer_event(peer, "evidence", format!("{}: {detail}", kind.as_str()))
        }
    }
}
