//! The rules for opening and closing links, and the check of each received frame before a subsystem sees it.
//!
//! The side that dialled sends a hello, and the other side answers with its own. No other message but a
//! goodbye or an acknowledgement may come before the hello, and a second hello is a protocol violation.
//! Numbered frames are acknowledged here, except transactions, which are acknowledged once they are stored.

use std::sync::Arc;

use rand::RngExt;

use super::heartbeats::Heartbeats;
use super::session::{AckTiming, Capabilities, LinkPhase, Session};
use super::table::Links;
use crate::context::timers::Timer;
use crate::context::{self, Context};
use crate::data::envelope::SignedRecord;
use crate::data::register::OpenRegisters;
use crate::event::{EvidenceKind, SendPriority};
use crate::message::{Frame, GoodbyeReason, Hello, Message};
use crate::types::{Address, LinkId, PeerId};

/// Protocol version spoken, and the lowest accepted.
const VERSION: u32 = 1;

/// Builds this peer's hello, with the session id still zero.
pub(crate) fn hello(rows: u32, record: Option<Arc<SignedRecord>>, ctx: &Context) -> Hello {
    Hello {
        version: VERSION,
        version_min: VERSION,
        network: ctx.config.network.clone(),
        incarnation: ctx.incarnation,
        session: [0; 16],
        rows,
        record,
        keeps_nothing: !ctx.config.durable,
        codings: ctx.config.codings,
        references: ctx.config.references_after.is_some(),
        offers: ctx.config.swarm_chunks_min.is_some(),
        traversal: ctx.config.traversal.is_some(),
        holds: ctx.config.holds.clone(),
        is_too_old: false,
        is_hub: ctx.holders.has_own_address(),
    }
}

/// Adapts this peer's hello to one link. A *restricted* peer, with which only private registers are shared,
/// is told that this peer holds no open register, so that it neither sends nor requests any.
fn adapt_hello(hello: Hello, session: &Session) -> Hello {
    if session.is_restricted { Hello { holds: OpenRegisters::chosen([]), ..hello } } else { hello }
}

/// Accepts or refuses a link that the transport has opened, and sends `hello` if this peer dialled. `ban` is
/// the reason of the ban, if the remote peer is banned.
pub(crate) fn open(
    links: &mut Links,
    session: Session,
    ban: Option<String>,
    hello: Hello,
    ctx: &mut Context,
) {
    let link = session.link;
    let dialled = session.dialled;
    if links.get(link).is_some() {
        return;
    }
    let hello = adapt_hello(hello, &session);
    let refusal = refusal(links, &session.peer.id, ban, ctx);
    links.insert(session);
    if let Some((reason, detail)) = refusal {
        links.close(link, reason, &detail, ctx);
        links.remove(link);
        return;
    }
    if dialled {
        // The side that dialled chooses the session id, and the other side repeats it.
        let hello = Hello { session: ctx.rng.random(), ..hello };
        links.send(link, SendPriority::Control, Message::Hello(hello), ctx);
    }
    ctx.wake_in(Timer::Liveness, ctx.config.discovery.heartbeat_interval);
}

/// The goodbye with which to refuse a new link to `peer`; `None` if the link is accepted.
fn refusal(
    links: &Links,
    peer: &PeerId,
    ban: Option<String>,
    ctx: &Context,
) -> Option<(GoodbyeReason, String)> {
    let lifecycle = &ctx.lifecycle;
    let (reason, detail) = if *peer == ctx.me {
        (GoodbyeReason::OneSelf, "this is a link to myself")
    } else if lifecycle.has_left {
        (GoodbyeReason::Unused, "this peer has left the network")
    } else if lifecycle.phase != context::Phase::Running {
        (GoodbyeReason::Shutdown, "this peer is shutting down")
    } else if let Some(ban) = ban {
        return Some((GoodbyeReason::Banned, ban));
    } else if links.len() >= ctx.config.limits.links_max {
        (GoodbyeReason::Full, "this peer has as many links as it takes")
    } else {
        return None;
    };
    Some((reason, detail.to_owned()))
}

/// Handles the remote peer's hello, and replies if that peer dialled. Returns `false` and closes the link if
/// the two are incompatible.
pub(crate) fn receive_hello(
    links: &mut Links,
    heartbeats: &Heartbeats,
    link: LinkId,
    theirs: &Hello,
    ours: Hello,
    ctx: &mut Context,
) -> bool {
    let Some(session) = links.get_mut(link) else { return false };
    let Hello { version, version_min, network, .. } = theirs;
    if *version < VERSION || *version_min > VERSION {
        let detail = format!("this peer speaks version {VERSION}, the other {version_min} to {version}");
        links.close(link, GoodbyeReason::Incompatible, &detail, ctx);
        return false;
    }
    if *network != ours.network {
        let detail = format!("this is network '{}', the other side is of '{network}'", ours.network);
        ctx.report(session.peer.id, EvidenceKind::OtherNetwork, detail.clone());
        links.close(link, GoodbyeReason::Incompatible, &detail, ctx);
        return false;
    }
    let peer = session.peer.id;
    if theirs.is_too_old {
        let uri = session.peer.uri.clone();
        let detail = links.too_old.refuse(&uri, theirs, ctx.now.time).describe(&uri);
        links.close(link, GoodbyeReason::Incompatible, &detail, ctx);
        return false;
    }
    session.phase = LinkPhase::Ready;
    session.liveness.quiet = Some(heartbeats.start_link(&peer, theirs, ctx));
    session.rows = theirs.rows;
    session.incarnation = theirs.incarnation;
    let ours = adapt_hello(ours, session);
    session.capabilities = Capabilities::negotiate(&ours, theirs);
    if session.is_restricted {
        session.capabilities.holds = OpenRegisters::chosen([]);
    }
    // If the remote peer supports it, transactions carry a reference in place of their certificate, once the
    // configured delay has passed.
    let references = ctx.config.references_after.filter(|_| theirs.references);
    session.transactions.refers_from = references.map(|after| ctx.now.time + after);
    if !session.dialled {
        let hello = Hello { session: theirs.session, ..ours };
        links.send(link, SendPriority::Control, Message::Hello(hello), ctx);
    }
    links.too_old.forget(&peer);
    true
}

/// Checks a message against the link's rules and acknowledges it. Returns the message if it needs further
/// handling.
pub(crate) fn check_frame(
    links: &mut Links,
    link: LinkId,
    frame: Frame,
    ctx: &mut Context,
) -> Option<Message> {
    let phase = links.get(link)?.phase;
    let message = frame.message;
    let timing = match &message {
        // The link began to close while this hello was in flight.
        Message::Hello(_) if phase == LinkPhase::Closing => return None,
        Message::Hello(_) if phase == LinkPhase::AwaitingHello => AckTiming::Soon,
        Message::Goodbye { .. } => return Some(message),
        Message::Ack => return None,
        _ if phase == LinkPhase::AwaitingHello => {
            links.fault(link, "a frame came before hello".to_owned(), ctx);
            return None;
        }
        // Not acknowledged here: the acknowledgement of a push means that the transaction is stored.
        Message::Push(_) | Message::Garbled { chunk: None, .. } => return Some(message),
        // Not acknowledged: that would mean that the frame was understood.
        Message::Unknown => return None,
        Message::Announce { .. } => {
            // An announcement without a sequence number went to only a few peers.
            links.get_mut(link)?.transactions.announces_sparsely = frame.sequence == 0;
            AckTiming::Lazily
        }
        _ => AckTiming::Soon,
    };
    links.acknowledge(link, frame.sequence, timing, ctx);
    if matches!(message, Message::Hello(_)) && phase != LinkPhase::AwaitingHello {
        links.fault(link, "a second hello came".to_owned(), ctx);
        return None;
    }
    Some(message)
}

/// Closes every link with a goodbye, because this peer is stopping or has left.
pub(crate) fn close_all(links: &mut Links, ctx: &mut Context) {
    let (reason, detail) = if ctx.lifecycle.has_left && !ctx.lifecycle.is_stopping {
        (GoodbyeReason::Unused, "this peer has left the network")
    } else {
        (GoodbyeReason::Shutdown, "this peer is shutting down")
    };
    for link in links.ids() {
        if links.get(link).is_some_and(|session| session.phase != LinkPhase::Closing) {
            links.close(link, reason, detail, ctx);
        }
    }
}

/// Closes the links whose remote peer has gained or lost the open registers, because only a new hello can
/// tell it so. The transport closes the links of domains that are no longer trusted.
pub(crate) fn close_reshared(links: &mut Links, ctx: &mut Context) {
    for link in links.ids() {
        // A restricted link shares no open registers, so equal values mean that the sharing has changed.
        if let Some(session) = links.get(link)
            && session.phase != LinkPhase::Closing
            && let Some(shares_open_now) = ctx.config.sharing.get(&session.peer.uri)
            && shares_open_now == session.is_restricted
        {
            // `Shutdown` makes the remote peer dial again soon.
            links.close(link, GoodbyeReason::Shutdown, "the sharing of open registers has changed", ctx);
        }
    }
}

/// Closes the links of banned peers. `ban_on` returns the reason if a peer or its address is banned.
pub(crate) fn close_banned(
    links: &mut Links,
    ban_on: impl Fn(&PeerId, &Address) -> Option<String>,
    ctx: &mut Context,
) {
    for link in links.ids() {
        if let Some(session) = links.get_mut(link)
            && session.phase != LinkPhase::Closing
            && let Some(detail) = ban_on(&session.peer.id, &session.address)
        {
            // Closing this link must not count as a failure of the peer.
            session.closure.unused = true;
            links.close(link, GoodbyeReason::Banned, &detail, ctx);
        }
    }
}
