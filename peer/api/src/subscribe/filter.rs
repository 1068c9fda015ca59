//! Checks what a subscriber asks for, and combines it with the subscriber's rights into a filter for the
//! cursor service.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use prost::Message as _;
use sorcha_peer_core::ban::Subject;
use sorcha_peer_core::event::StoreFault;
use sorcha_peer_core::register::Role;
use sorcha_peer_core::types::{PeerId, WallTime};
use sorcha_peer_cursors::failover::RegisterLabel;
use sorcha_peer_cursors::{Filter, Members, Start, Subscription};
use sorcha_peer_node::bans::parse_subject;
use sorcha_peer_node::handle::NodeHandle;
use sorcha_peer_store::{CursorFilter, Store};
use sorcha_peer_system::clock::wall_now;
use sorcha_pki::SpiffeId;
use sorcha_proto::v1::{SubscribeOpen, subscribe_open};
use sorcha_text::{excerpt, origin_refusal};

use crate::context::{RequestContext, own_identity};
use crate::error::ApiError;
use crate::store_reads::read_store;
use crate::subscribe::token_change::check_keeps_progress;
use crate::transactions::register_filter::{FILTER_MAX, RegisterFilter};

/// Characters of a cursor's name.
pub(crate) const CURSOR_CHARS_MAX: usize = 63;
/// Transactions that `START_LAST` goes back, and how many of them are read at a time (guesses: more than a
/// person reads).
const LAST_MAX: u32 = 10_000;
const LAST_PAGE_MAX: usize = 256;
/// How far ahead of this peer's clock a cursor may start: a day, which covers every time zone.
const START_AHEAD_MS_MAX: u64 = 24 * 3600 * 1000;

/// Larger bodies than `body_bytes_max` are left out.
pub(super) async fn read_subscription(
    context: &RequestContext,
    open: &SubscribeOpen,
    body_bytes_max: u64,
) -> Result<Subscription, ApiError> {
    check_open(open)?;
    let own = own_identity(&context.node)?;
    let id = |text: &String| Ok(Bytes::copy_from_slice(parse_origin(&own, text)?.as_bytes()));
    let origins = open.origins.iter().map(id).collect::<Result<_, ApiError>>()?;
    // The filter may serve later requests too, each of which brings its own token.
    let access = context.access.without_expiry();
    let registers =
        RegisterFilter::new(&context.node, &access, open.registers.clone(), &open.register_patterns)?;
    registers.check_subscription()?;
    check_keeps_progress(context, open).await?;
    refuse_future_start(context, open).await?;
    let stored = CursorFilter { origins, ..registers.for_store() };
    let start = if open.start() == subscribe_open::Start::Last && open.last > 0 {
        let count = open.last as usize;
        let stored = stored.clone();
        let registers = registers.clone();
        read_store(context.node.store(), move |store| find_start_of_last(store, count, &stored, &registers))
            .await?
    } else {
        read_start(open)
    };
    let members = if context.access.is_on_application_port() {
        find_members(&context.node, registers.names()).await?
    } else {
        Members::All
    };
    let names = open.registers.iter().cloned().map(RegisterLabel::Name);
    let patterns = open.register_patterns.iter().cloned().map(RegisterLabel::Pattern);
    let filter = Arc::new(Filter {
        selection: context.cursors.storage.to_selection(&stored),
        requested: names.chain(patterns).collect(),
        encoded: stored.encode_to_vec().into(),
        registers: Box::new(registers),
        body_bytes_max: if open.headers_only { 0 } else { body_bytes_max },
    });
    Ok(Subscription { filter, start, takes_over: open.take_over, members, wants_erasures: open.erasures })
}

/// Fails if a new cursor would start on a later day, and so skip all that is stored. A user who means 9
/// January may write `2027-09-01`.
async fn refuse_future_start(context: &RequestContext, open: &SubscribeOpen) -> Result<(), ApiError> {
    if open.cursor.is_empty()
        || open.start() != subscribe_open::Start::Time
        || open.from_unix_ms <= wall_now().as_unix_ms() + START_AHEAD_MS_MAX
    {
        return Ok(());
    }
    let name = context.access.stored_cursor(&open.cursor);
    if read_store(context.node.store(), move |store| store.cursor(&name)).await?.is_some() {
        return Ok(());
    }
    let message = format!(
        "the start {} is in the future, so the new cursor would skip all stored transactions: write a past time as YEAR-MONTH-DAY, or `latest`",
        sorcha_cli::text::time(open.from_unix_ms)
    );
    Err(ApiError::invalid("from", message))
}

pub(super) fn read_start(open: &SubscribeOpen) -> Start {
    match open.start() {
        subscribe_open::Start::Unspecified | subscribe_open::Start::Earliest => Start::Earliest,
        subscribe_open::Start::Latest | subscribe_open::Start::Last => Start::Latest,
        subscribe_open::Start::Position => Start::Position(open.position),
        subscribe_open::Start::Time => Start::Time(WallTime::from_unix_ms(open.from_unix_ms)),
    }
}

/// The start before the last `count` transactions that match. Blocks the thread.
fn find_start_of_last(
    store: &Store,
    mut count: usize,
    filter: &CursorFilter,
    registers: &RegisterFilter,
) -> Result<Start, StoreFault> {
    let mut end = *store.head().borrow();
    while count > 0 {
        let candidates = store.last_matching(end, count.min(LAST_PAGE_MAX), filter)?;
        let Some(first) = candidates.first() else { return Ok(Start::Earliest) };
        end = first.position - 1;
        count -= candidates.iter().filter(|stored| registers.matches_stored(stored)).count();
    }
    Ok(Start::Position(end))
}

/// The peers that take part in all private ones among these registers.
async fn find_members(node: &NodeHandle, registers: &[String]) -> Result<Members, ApiError> {
    let private: BTreeSet<Arc<str>> = registers
        .iter()
        .filter(|it| node.registers().is_private_name(it))
        .map(|it| it.as_str().into())
        .collect();
    if private.is_empty() {
        return Ok(Members::All);
    }
    let private = Vec::from_iter(private);
    let me = PeerId::of_uri(&node.identity().uri);
    let views = node.registers().find_all(&private).await?;
    let of_each = views.iter().map(|view| {
        let declared = view.declaration.with_role(Role::Member).map(PeerId::of_uri);
        declared
            .filter(|peer| if *peer == me { view.is_member } else { !view.refusing.contains(peer) })
            .collect::<BTreeSet<_>>()
    });
    let members = of_each.reduce(|all, next| &all & &next);
    Ok(members
        .filter(|it| views.len() == private.len() && it.contains(&me))
        .map_or(Members::Unknown, Members::These))
}

fn check_open(open: &SubscribeOpen) -> Result<(), ApiError> {
    let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || "._-".contains(c);
    if open.cursor.len() > CURSOR_CHARS_MAX || !open.cursor.chars().all(is_allowed) {
        let shown = excerpt(&open.cursor);
        let message = format!(
            "cursor '{shown}' is not a name: use at most {CURSOR_CHARS_MAX} characters of a-z 0-9 . _ -"
        );
        return Err(ApiError::invalid("cursor", message));
    }
    for (field, given) in [
        ("registers", open.registers.len()),
        ("register_patterns", open.register_patterns.len()),
        ("origins", open.origins.len()),
    ] {
        if given > FILTER_MAX {
            let message = format!("{given} {field} are named; a filter takes at most {FILTER_MAX}");
            return Err(ApiError::invalid(field, message));
        }
    }
    if open.start() == subscribe_open::Start::Last && (open.last > LAST_MAX || !open.cursor.is_empty()) {
        let message = format!(
            "cannot start at the last {} transactions: ask for at most {LAST_MAX}, and without a cursor",
            open.last
        );
        return Err(ApiError::invalid("last", message));
    }
    if open.signed && !open.cursor.is_empty() {
        let message =
            "a cursor skips erased transactions, so it cannot be signed: subscribe without a cursor";
        return Err(ApiError::invalid("signed", message));
    }
    if subscribe_open::Start::try_from(open.start).is_err() {
        let message = format!("start {} is not known: use EARLIEST, LATEST, POSITION or TIME", open.start);
        return Err(ApiError::invalid("start", message));
    }
    Ok(())
}

/// Parses the URI, name or id of a peer.
fn parse_origin(own: &SpiffeId, text: &str) -> Result<PeerId, ApiError> {
    match parse_subject(text, own) {
        Ok((Subject::Peer(id), _)) => {
            origin_refusal(text).map_or(Ok(id), |doubt| Err(ApiError::invalid("origin", doubt)))
        }
        Ok((Subject::Network(network), _)) => {
            let message = format!(
                "origin '{network}' is an address: write the peer's SPIFFE URI, its name, or its id of 64 hexadecimal digits"
            );
            Err(ApiError::invalid("origin", message))
        }
        Err(wrong) => Err(ApiError::invalid(
            "origin",
            format!("origin '{}' is not a valid peer: {wrong}", excerpt(text)),
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_origin_is_a_uri_a_name_or_an_id() {
        let own = "spiffe://test.local/net/me".parse().expect("a URI");
        let other = PeerId::of_uri("spiffe://test.local/net/other");
        for text in ["spiffe://test.local/net/other", "other", "Other", &other.to_string()] {
            assert_eq!(parse_origin(&own, text).expect(text), other);
        }
        for wrong in ["", "a b", "x/y", "10.0.0.0/8", "10.0.0", "peer_1", "-peer", "spiffe://test.local/net"]
        {
            assert_eq!(parse_origin(&own, wrong).expect_err("no peer").field, Some("origin"), "{wrong}");
        }
    }
}
