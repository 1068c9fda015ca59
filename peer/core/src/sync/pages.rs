//! Serves a remote peer that downloads a backlog. Each request is answered by a page: the next transactions
//! in the store, except those that the remote peer has. `downloads.rs` is the other side.
//!
//! `receive_request` asks the store for the ids, and `queue_page` puts them into the link's send queue.

use std::collections::{BTreeSet, VecDeque};

use super::scope;
use crate::context::{Context, Operations};
use crate::data::register::{RegisterId, Scope};
use crate::event::{Output, RangeDetail, RangeQuery, RangeView};
use crate::links::Links;
use crate::links::backlog_queue::{PAGE_IDS_MAX, QueuedPage};
use crate::message::{BacklogPage, BacklogRequest, SyncBound};
use crate::types::{LinkId, OpId, TxId};

/// The store is asked for at least this many transactions for a page. Pages are kept short because each new
/// request can exclude what the remote peer has received from other peers meanwhile. Guess.
const PAGE_IDS_MIN: usize = 1024;
/// A page is long enough to keep the link busy for this many round trips. Guess.
const ROUND_TRIPS_PER_PAGE: usize = 4;

/// A request that waits for the store.
#[derive(Debug)]
pub(crate) struct PendingPage {
    link: LinkId,
    request: Box<BacklogRequest>,
    /// The private registers that the page covers. Empty for open registers.
    private: Vec<RegisterId>,
    /// The id prefixes of the transactions that the remote peer has, or that were on their way to it when it
    /// asked.
    held: BTreeSet<u64>,
}

#[derive(Debug, Default)]
pub(crate) struct PageServer {
    pub(crate) operations: Operations<PendingPage>,
}

impl PageServer {
    /// Asks the store for the ids of a page. A request that cannot be served gets no answer.
    pub(super) fn receive_request(
        &mut self,
        link: LinkId,
        request: Box<BacklogRequest>,
        links: &mut Links,
        ctx: &mut Context,
    ) {
        let BacklogRequest { scope, mut lower, upper, .. } = *request;
        let kind = scope.kind();
        let Some(session) = links.get_mut(link) else { return };
        let Some((_, registers)) =
            scope::shared_with(session, kind, ctx).filter(|(shared, _)| *shared == scope)
        else {
            return;
        };
        if !session.bulk.backlog.has_room_for_page(kind)
            || self.operations.has_any(|pending| pending.link == link && pending.request.scope == scope)
        {
            return;
        }
        // Note that the remote peer is still fetching. Once it stops, this peer may open a round to confirm
        // what that peer holds.
        session.note_fetches(true);
        let floor = request.floor.max(scope::floor(scope, ctx));
        if scope == Scope::Open {
            lower = lower.max(super::floor::bound(floor)).min(upper);
        }
        let wanted = (ROUND_TRIPS_PER_PAGE * session.bulk.count_in_flight()).max(PAGE_IDS_MIN);
        let ids_max = (wanted + request.held.len()).min(PAGE_IDS_MAX) as u32;
        // The first query lists the ids of the page (`parts: 0`: the first `ids_max`, without splitting). The
        // second counts the transactions after the requested range.
        let queries = vec![
            RangeQuery { lower, upper, ids_max, parts: 0, unless: None },
            super::ranges::opening_query(upper, SyncBound::MAX),
        ];
        let selection = scope::selection(scope, &registers, floor, scope::age_max(session, ctx), ctx);
        let under_way = session.contents_under_way().into_iter().map(|(id, _)| id.prefix());
        let held = request.held.iter().copied().chain(under_way).collect();
        let private = if scope == Scope::Private { registers } else { Vec::new() };
        let op = self.operations.begin(PendingPage { link, request, private, held }, ctx);
        ctx.output(Output::SummarizeRanges { op, queries, selection });
    }

    /// Queues the page that the store has listed. Returns its link.
    pub(crate) fn queue_page(
        &mut self,
        op: OpId,
        views: Vec<RangeView>,
        links: &mut Links,
    ) -> Option<LinkId> {
        let PendingPage { link, request, private, held } = self.operations.end(op)?;
        let [range, rest] = <[RangeView; 2]>::try_from(views).ok()?;
        let (listed, until) = match range.detail {
            RangeDetail::First { ids, until } => (ids, until),
            RangeDetail::Ids(ids) => (ids, request.upper),
            RangeDetail::Parts(_) => return None,
        };
        // An estimate of how many transactions the remote peer lacks after this page.
        let later = range.fingerprint.count.saturating_sub(listed.len() as u64)
            + rest.fingerprint.count.saturating_sub(request.held_later);
        let ids: VecDeque<TxId> = listed.into_iter().filter(|id| !held.contains(&id.prefix())).collect();
        let start = Some(BacklogPage { download: request.download, until, count: ids.len() as u32 });
        links.get_mut(link)?.bulk.backlog.add_page(QueuedPage { start, ids, private, later });
        Some(link)
    }
}
