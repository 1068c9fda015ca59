//! Tests which stream of a cursor `CursorService` lets read and acknowledge.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use sorcha_peer_core::event::StoreFault;
use sorcha_peer_core::register::RegisterId;
use sorcha_peer_core::types::{Now, PeerId, Time, TxId, WallTime};
use sorcha_peer_cursors::delivery::{CursorState, StoredErasure};
use sorcha_peer_cursors::failover::{
    CursorReplica, Replicas, ReplicatedCursor, Selection, TrackId, TrackPositions,
};
use sorcha_peer_cursors::{
    ClientKind, CursorError, CursorService, CursorWrite, Filter, Input, Mark, Members, Output, RegisterRule,
    RemovedRanges, Reply, Request, RequestId, SUBSCRIPTIONS_MAX, Start, StoreView, Subscription,
};

const NOW: Now = Now { time: Time::ZERO, wall: WallTime::CLOCK_SET_MIN };

/// A store in which every local cursor exists.
#[derive(Default)]
struct Cursors {
    states: BTreeMap<Arc<str>, CursorState>,
}

impl StoreView for Cursors {
    fn head(&self) -> u64 {
        2
    }
    fn is_partial(&self) -> bool {
        false
    }
    fn cursors_max(&self) -> usize {
        0
    }
    fn cursor_names(&self) -> Result<Vec<String>, StoreFault> {
        Ok(Vec::new())
    }
    fn cursor_positions(&self, name: &str) -> Result<Option<TrackPositions>, StoreFault> {
        let first = self.states.get(name).cloned().unwrap_or_default();
        Ok(Some(TrackPositions { first, ..TrackPositions::default() }))
    }
    fn cursor_filter(&self, _: &str) -> Option<(Selection, Bytes)> {
        None
    }
    fn replica(&self, _: &str) -> Option<Arc<CursorReplica>> {
        None
    }
    fn replicas(&self) -> Replicas {
        Replicas::new()
    }
    fn replicated_cursor(&self, _: &str) -> Option<ReplicatedCursor> {
        None
    }
    fn is_repeat_for(&self, _: &str, _: TrackId, _: u64) -> bool {
        false
    }
    fn may_have_removed(&self, _: u64, _: &Selection, _: &[&Selection]) -> bool {
        false
    }
    fn removed_ranges(&self) -> Arc<RemovedRanges> {
        Arc::default()
    }
    fn last_unnumbered(&self) -> u64 {
        0
    }
    fn kept_from(&self) -> BTreeMap<Option<RegisterId>, WallTime> {
        BTreeMap::new()
    }
    fn oldest_open(&self) -> Option<WallTime> {
        None
    }
    fn private_id(&self, _: &str) -> Option<RegisterId> {
        None
    }
    fn is_erased(&self, _: RegisterId, _: &TxId) -> bool {
        false
    }
    fn erasures_after(&self, _: usize, _: usize) -> Vec<StoredErasure> {
        Vec::new()
    }
}

#[derive(Debug)]
struct AnyRegister;

impl RegisterRule for AnyRegister {
    fn matches(&self, _: &str, _: bool, _: WallTime) -> bool {
        true
    }
    fn matches_gap(&self, _: Option<&str>) -> bool {
        true
    }
}

struct Peer {
    service: CursorService,
    store: Cursors,
    last_request: u64,
    ended: Vec<(RequestId, CursorError)>,
}

impl Peer {
    fn start(incarnation: u64) -> Self {
        let service = CursorService::new(PeerId::of_uri("peer"), incarnation);
        Self { service, store: Cursors::default(), last_request: 0, ended: Vec::new() }
    }

    fn handle(&mut self, input: Input) {
        self.service.handle(NOW, input, &self.store);
    }

    fn ask(&mut self, cursor: &str, request: Request) -> Result<Reply, CursorError> {
        self.last_request += 1;
        self.handle(Input::Request { id: RequestId(self.last_request), cursor: cursor.into(), request });
        loop {
            match self.service.poll_output().expect("a reply") {
                Output::Reply(_, result) => return result,
                Output::EndStream(id, error) => self.ended.push((id, error)),
                Output::Write(operation, name, write) => {
                    if let CursorWrite::Acknowledge(state) = write {
                        self.store.states.insert(name, state);
                    }
                    self.handle(Input::Written(operation, Ok(true)));
                }
                other => panic!("unexpected {other:?}"),
            }
        }
    }

    /// Returns the request and the generation of the new stream.
    fn open(&mut self, cursor: &str) -> (RequestId, u64) {
        let filter = Arc::new(Filter {
            selection: Selection::default(),
            requested: BTreeSet::new(),
            encoded: Bytes::new(),
            registers: Box::new(AnyRegister),
            body_bytes_max: 0,
        });
        let subscription = Subscription {
            filter,
            start: Start::Earliest,
            takes_over: false,
            members: Members::All,
            wants_erasures: false,
        };
        match self.ask(cursor, Request::OpenStream(subscription, ClientKind::Program)) {
            Ok(Reply::Stream { generation, .. }) => (RequestId(self.last_request), generation),
            other => panic!("unexpected {other:?}"),
        }
    }

    fn close(&mut self, cursor: &str, id: RequestId) {
        self.handle(Input::Cancel { id, cursor: cursor.into() });
    }

    /// Returns the stored position.
    fn acknowledge(&mut self, cursor: &str, generation: u64, position: u64) -> Result<u64, CursorError> {
        self.ask(cursor, Request::Acknowledge { generation, positions: vec![position] })?;
        Ok(self.store.states[cursor].position)
    }

    fn reader(&self, cursor: &str) -> (bool, u64) {
        let status = self.service.status(cursor, NOW.time, &self.store);
        (status.is_subscribed, status.generation)
    }
}

#[test]
fn a_new_stream_ends_the_previous_one() {
    let mut peer = Peer::start(1);
    let (first, _) = peer.open("a");
    let (second, generation) = peer.open("a");
    assert_eq!(peer.ended, [(first, CursorError::TakenOver("a".into()))]);
    peer.close("a", first);
    assert_eq!(peer.reader("a"), (true, generation), "the newer stream keeps its cursor");
    peer.close("a", second);
    assert_eq!(peer.reader("a"), (false, generation));
}

#[test]
fn generations_grow_with_each_start_and_fit_a_json_number() {
    let [earlier, later] = [0, 1].map(|ms| Peer::start(1_800_000_000_000 + ms).open("a").1);
    assert!(earlier < later && later < 1 << 53);
}

#[test]
fn only_the_last_reader_acknowledges_also_after_its_end() {
    let mut peer = Peer::start(1);
    let (first, old) = peer.open("a");
    peer.handle(Input::Streamed { cursor: "a".into(), generation: old, mark: Mark::Delivered(1) });
    peer.close("a", first);
    assert_eq!(peer.acknowledge("a", old, 1), Ok(1));
    assert_eq!(peer.acknowledge("a", old, 2), Err(CursorError::NotDelivered { position: 2, last: 1 }));
    let (_, new) = peer.open("a");
    assert!(new > old);
    assert_eq!(
        peer.acknowledge("a", old, 1),
        Err(CursorError::GenerationEnded { cursor: "a".into(), ended: old, current: new })
    );
    assert_eq!(peer.acknowledge("a", new, 1), Ok(1));
    assert_eq!(
        peer.acknowledge("b", 1, 1),
        Err(CursorError::GenerationUnknown { cursor: "b".into(), generation: 1 })
    );
}

#[test]
fn the_oldest_ended_readers_are_evicted_at_the_limit() {
    let mut peer = Peer::start(1);
    let excess = 100;
    let (_, open) = peer.open("open");
    let names: Vec<String> = (0..8 * SUBSCRIPTIONS_MAX + excess).map(|number| number.to_string()).collect();
    for name in &names {
        let (id, _) = peer.open(name);
        peer.close(name, id);
    }
    let is_known = |name: &String| peer.reader(name).1 > 0;
    assert!(!names[..excess].iter().any(is_known) && names[excess..].iter().all(is_known));
    assert_eq!(peer.reader("open"), (true, open));
}
