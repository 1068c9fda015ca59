//! A few peers in memory: virtual time, effects answered at once, a delay on the wire, disks that survive restarts.
//!
//! Size: one model of peers, wire and disk, which several test programs share.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use sorcha_peer_core::envelope::{Envelope, SignedRecord, SyncKey};
use sorcha_peer_core::event::{
    Accepted, DialError, Event, LinkOrigin, LinkUp, LoadWhat, Loaded, OutboxItem, OutboxList, RangeDetail,
    RangeQuery, RangeView, RetentionLimits, RetentionStep, StoreFault, Submit, SubmitRefused, TransportKind,
    Verdict, Verifiable,
};
use sorcha_peer_core::message::{Fingerprint, Frame, LinkPeer, Message, SyncBound};
use sorcha_peer_core::payload::Payload;
use sorcha_peer_core::register::StoredAs;
use sorcha_peer_core::tree::{Body, proof};
use sorcha_peer_core::types::bounds::{CHUNK_BYTES, PUSH_BODY_BYTES_MAX};
use sorcha_peer_core::types::{Address, LinkId, Now, OpId, PeerId, Time, TxId, WallTime};
use sorcha_peer_core::{Identity, Input, Output, Peer, ProtocolConfig, Start};

/// Wall clock at the start of every test.
pub(crate) const WALL_MS: u64 = 1_800_000_000_000;

/// What survives a restart.
#[derive(Default)]
pub(crate) struct Disk {
    pub(crate) held: BTreeMap<SyncKey, (Arc<Envelope>, Arc<Body>)>,
    pub(crate) outbox: BTreeSet<SyncKey>,
    pub(crate) keys: BTreeMap<String, TxId>,
    pub(crate) records: BTreeMap<PeerId, Arc<SignedRecord>>,
    pub(crate) incarnation: u64,
    pub(crate) floor: WallTime,
    pub(crate) full: bool,
    /// Answers to Persist wait until this is false.
    pub(crate) slow: bool,
    waiting: Vec<Output>,
    /// Number of ids that its peer has looked up.
    pub(crate) looked_up: usize,
}

impl Disk {
    pub(crate) fn holds(&self, id: &TxId) -> bool {
        self.held.keys().any(|key| key.id == *id)
    }

    /// Whether the transaction is on the disk or waits to be written.
    pub(crate) fn has_come(&self, id: &TxId) -> bool {
        let is_it =
            |waits: &Output| matches!(waits, Output::Persist { envelope, .. } if envelope.id() == *id);
        self.holds(id) || self.waiting.iter().any(is_it)
    }

    pub(crate) fn body(&self, id: &TxId) -> Option<Bytes> {
        self.find(id).map(|(_, body)| body.bytes().clone())
    }

    fn find(&self, id: &TxId) -> Option<&(Arc<Envelope>, Arc<Body>)> {
        self.held.iter().find(|(key, _)| key.id == *id).map(|(_, held)| held)
    }

    fn expire(&mut self, limits: &RetentionLimits) -> RetentionStep {
        let mut bytes: u64 = self.held.values().map(|(_, body)| body.bytes().len() as u64).sum();
        let mut removed = 0;
        self.floor = limits.floor(self.floor);
        for key in self.held.keys().copied().collect::<Vec<_>>() {
            if !limits.removes(key.published, self.floor, bytes) {
                break;
            }
            if !self.outbox.contains(&key) {
                self.floor = self.floor.max(WallTime::from_unix_ms(key.published.as_unix_ms() + 1));
                bytes -= self.held.remove(&key).map_or(0, |(_, body)| body.bytes().len() as u64);
                removed += 1;
            }
        }
        RetentionStep { floor: self.floor, removed, more: false }
    }

    /// Replaces the envelope of a stored transaction by its republished one.
    fn replace(&mut self, envelope: Arc<Envelope>) {
        let old = self.held.keys().find(|key| key.id == envelope.id()).copied();
        if let Some((old, (_, body))) = old.and_then(|old| Some((old, self.held.remove(&old)?))) {
            if self.outbox.remove(&old) {
                self.outbox.insert(envelope.key());
            }
            self.held.insert(envelope.key(), (envelope, body));
        }
    }

    pub(crate) fn inspect(&self, query: &RangeQuery) -> RangeView {
        let bound = |key: &SyncKey| SyncBound::open(key.published, *key.id.as_bytes());
        let keys: Vec<&SyncKey> =
            self.held.keys().filter(|key| bound(key) >= query.lower && bound(key) < query.upper).collect();
        let sum = |keys: &[&SyncKey]| {
            let mut fingerprint = Fingerprint::default();
            for key in keys {
                fingerprint.add(&key.id);
            }
            fingerprint
        };
        let ids = |keys: &[&SyncKey]| keys.iter().map(|key| key.id).collect();
        let ids_max = query.ids_max as usize;
        let detail = if query.unless == Some(sum(&keys)) {
            RangeDetail::Parts(Vec::new())
        } else if keys.len() <= ids_max {
            RangeDetail::Ids(ids(&keys))
        } else if query.parts == 0 {
            RangeDetail::First { ids: ids(&keys[..ids_max]), until: bound(keys[ids_max]) }
        } else {
            let parts: Vec<_> = keys.chunks(keys.len().div_ceil(query.parts as usize)).collect();
            let upper = |at: usize| parts.get(at + 1).map_or(query.upper, |next| bound(next[0]));
            RangeDetail::Parts(parts.iter().enumerate().map(|(at, keys)| (upper(at), sum(keys))).collect())
        };
        RangeView { fingerprint: sum(&keys), detail }
    }
}

/// One peer with its disk.
pub(crate) struct Node {
    pub(crate) name: String,
    pub(crate) uri: String,
    pub(crate) peer: Option<Peer>,
    pub(crate) disk: Disk,
    pub(crate) events: Vec<Event>,
    pub(crate) replies: Vec<(u64, Result<Accepted, SubmitRefused>)>,
    /// Answers to `AwaitHolders`: the token and the number of holders.
    pub(crate) holders_replies: Vec<(u64, u32)>,
    pub(crate) ping_replies: Vec<(u64, Option<Duration>)>,
    pub(crate) config: ProtocolConfig,
    /// The certificate that it signs with.
    pub(crate) certificate: Bytes,
    /// How far its wall clock is ahead of the right time, in ms.
    pub(crate) clock_offset_ms: i64,
}

impl Node {
    pub(crate) fn id(&self) -> PeerId {
        PeerId::of_uri(&self.uri)
    }

    pub(crate) fn peer(&self) -> &Peer {
        self.peer.as_ref().expect("the peer runs")
    }

    pub(crate) fn count(&self, matches: impl Fn(&Event) -> bool) -> usize {
        self.events.iter().filter(|event| matches(event)).count()
    }
}

enum Arrival {
    Frame(LinkId, Frame),
    Up(LinkUp),
    Down(LinkId, String),
    Failed(OpId, Address),
}

type Tamper = Box<dyn FnMut(usize, usize, &mut Frame) -> bool>;

/// The network: nodes, links between them and what is under way.
pub(crate) struct Network {
    pub(crate) nodes: Vec<Node>,
    pub(crate) time: Time,
    /// How far all wall clocks are ahead.
    pub(crate) ahead: Duration,
    pub(crate) delay: Duration,
    /// Every frame that was sent, as (from, to, message), for the tests to inspect.
    pub(crate) trace: Vec<(usize, usize, Message)>,
    /// Changes a frame on the wire; `false` drops it.
    pub(crate) tamper: Option<Tamper>,
    /// The result of verifying a signature.
    pub(crate) verdict: fn(&Verifiable) -> Verdict,
    /// How bodies are compressed when they are submitted or loaded.
    pub(crate) packs: fn(Bytes) -> Payload,
    /// Pairs that cannot reach each other.
    pub(crate) cut: BTreeSet<(usize, usize)>,
    links: BTreeMap<(usize, LinkId), (usize, LinkId)>,
    arrivals: BTreeMap<(Time, u64), (usize, Arrival)>,
    counter: u64,
    last_link: u64,
}

impl Network {
    /// `count` peers that all bootstrap from the first and from themselves.
    pub(crate) fn new(count: usize) -> Self {
        Self::with(count, |_, _| {})
    }

    pub(crate) fn with(count: usize, adjust: impl Fn(usize, &mut ProtocolConfig)) -> Self {
        let mut network = Self {
            nodes: Vec::new(),
            time: Time::ZERO,
            ahead: Duration::ZERO,
            delay: Duration::from_millis(5),
            trace: Vec::new(),
            tamper: None,
            verdict: |_| Verdict::Valid,
            packs: Payload::from,
            cut: BTreeSet::new(),
            links: BTreeMap::new(),
            arrivals: BTreeMap::new(),
            counter: 0,
            last_link: 0,
        };
        for at in 0..count {
            let name = format!("p{at}");
            let mut config = ProtocolConfig {
                network: "test".into(),
                advertise: vec![Address::new(format!("{name}:7450"))],
                bootstrap: vec![Address::new("p0:7450")],
                ..ProtocolConfig::default()
            };
            adjust(at, &mut config);
            network.nodes.push(Node {
                uri: format!("spiffe://test/test/{name}"),
                name,
                peer: None,
                disk: Disk::default(),
                events: Vec::new(),
                replies: Vec::new(),
                holders_replies: Vec::new(),
                ping_replies: Vec::new(),
                config,
                certificate: Bytes::from_static(b"c"),
                clock_offset_ms: 0,
            });
        }
        (0..count).for_each(|at| network.start(at));
        network
    }

    pub(crate) fn now(&self) -> Now {
        let ahead = self.ahead.as_millis() as u64;
        Now { time: self.time, wall: WallTime::from_unix_ms(WALL_MS + ahead + self.time.as_micros() / 1000) }
    }

    /// The time according to this node's clocks.
    fn now_at(&self, at: usize) -> Now {
        let Now { time, wall } = self.now();
        let wall = wall.as_unix_ms().saturating_add_signed(self.nodes[at].clock_offset_ms);
        Now { time, wall: WallTime::from_unix_ms(wall) }
    }

    pub(crate) fn start(&mut self, at: usize) {
        let now = self.now_at(at);
        let node = &mut self.nodes[at];
        node.disk.incarnation += 1;
        let start = Start {
            incarnation: node.disk.incarnation,
            seed: at as u64,
            known: node.disk.records.values().cloned().collect::<Vec<_>>().into(),
            held: node.disk.held.len() as u64,
            outbox: node.disk.outbox.len() as u64,
            floor: node.disk.floor,
            ..Start::default()
        };
        node.peer = Some(Peer::new(node.config.clone(), Identity { uri: node.uri.clone() }, start, now));
        self.drain(at);
    }

    /// Crashes a node without a goodbye: its links break and its pending effects are lost.
    pub(crate) fn kill(&mut self, at: usize) {
        self.nodes[at].peer = None;
        self.nodes[at].disk.waiting.clear();
        let links: Vec<LinkId> =
            self.links.keys().filter(|(node, _)| *node == at).map(|(_, link)| *link).collect();
        for link in links {
            self.break_link(at, link, "the connection was lost");
        }
    }

    pub(crate) fn submit(&mut self, at: usize, token: u64, body: Vec<u8>) {
        self.submit_with(at, token, body, "");
    }

    pub(crate) fn submit_with(&mut self, at: usize, token: u64, body: Vec<u8>, key: &str) {
        let body = Arc::new(Body::of((self.packs)(Bytes::from(body))));
        let submit = Submit {
            token,
            register: "r".into(),
            body,
            idempotency_key: key.into(),
            holders_wanted: 0,
            shared_key: None,
        };
        self.input(at, Input::Submit(submit));
    }

    /// The id that a submission was answered with.
    pub(crate) fn accepted(&self, at: usize, token: u64) -> TxId {
        let reply = self.nodes[at].replies.iter().find(|(of, _)| *of == token).expect("it was answered");
        reply.1.as_ref().expect("it was accepted").id
    }

    /// Nodes that hold a transaction.
    pub(crate) fn holders(&self, id: &TxId) -> usize {
        self.nodes.iter().filter(|node| node.disk.holds(id)).count()
    }

    pub(crate) fn linked(&self) -> Vec<usize> {
        self.nodes
            .iter()
            .map(|node| node.peer.as_ref().map_or(0, |peer| peer.view().status().peers_linked))
            .collect()
    }

    /// Number of links that are open at both ends.
    pub(crate) fn open_links(&self) -> usize {
        self.links.len() / 2
    }

    pub(crate) fn run_for(&mut self, duration: Duration) {
        let end = self.time + duration;
        self.run(end, |_| false);
    }

    /// Runs until `holds` is true, or panics at the deadline.
    pub(crate) fn run_until(
        &mut self,
        deadline: Duration,
        condition: &str,
        holds: impl Fn(&Self) -> bool,
    ) -> Duration {
        let (start, end) = (self.time, self.time + deadline);
        self.run(end, &holds);
        assert!(holds(self), "not within {deadline:?}: {condition}");
        self.time.since(start)
    }

    fn run(&mut self, end: Time, stop: impl Fn(&Self) -> bool) {
        loop {
            if stop(self) {
                return;
            }
            let arrival = self.arrivals.keys().next().map(|(at, _)| *at);
            let deadlines = self.nodes.iter().enumerate().filter_map(|(at, node)| {
                node.peer.as_ref().and_then(Peer::poll_deadline).map(|(time, _)| (time.max(self.time), at))
            });
            let tick = deadlines.min();
            let next = arrival.into_iter().chain(tick.map(|(time, _)| time)).min();
            let Some(next) = next.filter(|next| *next <= end) else {
                self.time = end;
                return;
            };
            self.time = next;
            if arrival == Some(next) {
                let (_, (at, arrival)) = self.arrivals.pop_first().expect("it is the next");
                self.arrive(at, arrival);
            } else if let Some((_, at)) = tick {
                self.input(at, Input::Tick);
            }
        }
    }

    fn arrive(&mut self, at: usize, arrival: Arrival) {
        match arrival {
            Arrival::Frame(link, frame) if self.links.contains_key(&(at, link)) => {
                self.input(at, Input::Frame { link, frame, bytes: 100 });
            }
            Arrival::Frame(..) => {}
            Arrival::Up(up) => self.input(at, Input::LinkUp(up)),
            Arrival::Down(link, reason) => {
                self.links.remove(&(at, link));
                self.input(at, Input::LinkDown { link, reason });
            }
            Arrival::Failed(op, address) => {
                let error = DialError::Unreachable(format!("{address} refused the connection"));
                self.input(at, Input::DialFailed { op, error });
            }
        }
    }

    pub(crate) fn input(&mut self, at: usize, input: Input) {
        let now = self.now_at(at);
        let Some(peer) = self.nodes[at].peer.as_mut() else { return };
        peer.handle(now, input);
        self.drain(at);
    }

    fn drain(&mut self, at: usize) {
        let mut answers = VecDeque::new();
        loop {
            let Some(peer) = self.nodes[at].peer.as_mut() else { return };
            if let Some(output) = peer.poll_output() {
                answers.extend(self.effect(at, output));
            } else if let Some(answer) = answers.pop_front() {
                let now = self.now_at(at);
                self.nodes[at].peer.as_mut().expect("it runs").handle(now, answer);
            } else {
                return;
            }
        }
    }

    fn later(&mut self, at: usize, arrival: Arrival) {
        self.counter += 1;
        self.arrivals.insert((self.time + self.delay, self.counter), (at, arrival));
    }

    fn break_link(&mut self, at: usize, link: LinkId, reason: &str) {
        if let Some((other, far)) = self.links.remove(&(at, link)) {
            self.links.remove(&(other, far));
            self.later(at, Arrival::Down(link, reason.to_owned()));
            self.later(other, Arrival::Down(far, reason.to_owned()));
        }
    }

    /// Breaks the connections between two nodes.
    pub(crate) fn reset(&mut self, at: usize, other: usize) {
        let between = self.links.iter().filter(|((one, _), (far, _))| (*one, *far) == (at, other));
        for link in between.map(|((_, link), _)| *link).collect::<Vec<_>>() {
            self.break_link(at, link, "the connection was reset");
        }
    }

    /// Breaks every connection at once.
    pub(crate) fn break_all(&mut self) {
        while let Some((at, link)) = self.links.keys().next().copied() {
            self.break_link(at, link, "the connection was lost");
        }
    }

    /// Answers all Persist effects that a slow disk has delayed.
    pub(crate) fn flush(&mut self, at: usize) {
        self.nodes[at].disk.slow = false;
        for output in std::mem::take(&mut self.nodes[at].disk.waiting) {
            if let Some(answer) = self.effect(at, output) {
                self.input(at, answer);
            }
        }
    }

    fn persist(
        &mut self,
        at: usize,
        op: OpId,
        envelope: &Arc<Envelope>,
        body: &Arc<Body>,
        key: Option<String>,
    ) -> Input {
        let disk = &mut self.nodes[at].disk;
        if disk.full {
            return Input::Persisted { op, result: Err(StoreFault::Full("no space left on device".into())) };
        }
        if disk.holds(&envelope.id()) {
            disk.replace(envelope.clone());
        } else {
            disk.held.insert(envelope.key(), (envelope.clone(), body.clone()));
        }
        if let Some(key) = key {
            disk.outbox.insert(envelope.key());
            if !key.is_empty() {
                disk.keys.insert(key, envelope.id());
            }
        }
        Input::Persisted { op, result: Ok(()) }
    }

    fn effect(&mut self, at: usize, output: Output) -> Option<Input> {
        let certificate = self.nodes[at].certificate.clone();
        let disk = &mut self.nodes[at].disk;
        match output {
            Output::Send { link, mut frame, .. } => {
                let (other, far) = *self.links.get(&(at, link))?;
                if let Some(tamper) = &mut self.tamper
                    && !tamper(at, other, &mut frame)
                {
                    return None;
                }
                self.trace.push((at, other, frame.message.clone()));
                self.later(other, Arrival::Frame(far, frame));
                None
            }
            Output::Dial { op, address, .. } => {
                let name = address.as_str().split(':').next().unwrap_or_default();
                let found = self.nodes.iter().position(|node| node.name == name);
                let cut = found.is_some_and(|to| self.cut.contains(&(at.min(to), at.max(to))));
                match found.filter(|to| self.nodes[*to].peer.is_some() && !cut) {
                    Some(to) => self.connect(at, to, op, address),
                    None => self.later(at, Arrival::Failed(op, address)),
                }
                None
            }
            Output::Close { link, reason } => {
                // What was sent before arrives before the end does: both take the same delay.
                self.later_break(at, link, reason);
                None
            }
            Output::Sign { op, header } => {
                let signed = Bytes::from(format!("{header:?}"));
                let envelope = Envelope::new(header, signed, Bytes::from_static(b"s"), certificate);
                Some(Input::Signed { op, result: Ok(Arc::new(envelope)) })
            }
            Output::SignAgain { op, envelope, at } => {
                let (header, signed) = (envelope.header().clone(), envelope.signed().clone());
                let signature = Bytes::from_static(b"again");
                let envelope = Envelope::published_again(header, signed, Some(at), signature, certificate);
                Some(Input::Signed { op, result: Ok(Arc::new(envelope)) })
            }
            Output::SignRecord { op, record } => {
                let sealed = SignedRecord {
                    peer: record.peer(),
                    signed: Bytes::from(format!("{record:?}")),
                    record,
                    signature: Bytes::from_static(b"s"),
                    certificate,
                };
                Some(Input::RecordSigned { op, result: Ok(Arc::new(sealed)) })
            }
            Output::LookupIdempotencyKey { op, idempotency_key } => Some(Input::IdempotencyKeyLookedUp {
                op,
                result: Ok(disk.keys.get(&idempotency_key).copied()),
            }),
            Output::Verify { op, item } => Some(Input::Verified { op, verdict: (self.verdict)(&item) }),
            output @ Output::Persist { .. } if disk.slow => {
                disk.waiting.push(output);
                None
            }
            Output::Persist { op, envelope, body, submitted } => {
                Some(self.persist(at, op, &envelope, &body, submitted))
            }
            Output::Replace { op, .. } if disk.full => {
                Some(Input::Persisted { op, result: Err(StoreFault::Full("no space left on device".into())) })
            }
            Output::Replace { op, envelope } => {
                disk.replace(envelope);
                Some(Input::Persisted { op, result: Ok(()) })
            }
            Output::RemoveFromOutbox(keys) => {
                disk.outbox.retain(|key| !keys.contains(key));
                None
            }
            Output::ListOutbox { op, limit } => {
                let oldest = disk.outbox.iter().take(limit);
                let oldest =
                    oldest.map(|key| OutboxItem { key: *key, private: None, is_returned: false }).collect();
                let list = OutboxList { oldest, len: disk.outbox.len() as u64 };
                Some(Input::OutboxListed { op, list: Some(list) })
            }
            Output::Load { op, id, what } => {
                let found = disk.find(&id).and_then(|(envelope, body)| match what {
                    LoadWhat::Envelope => Some(Loaded::Envelope {
                        envelope: envelope.clone(),
                        body: (body.bytes().len() <= PUSH_BODY_BYTES_MAX).then(|| body.payload().clone()),
                    }),
                    LoadWhat::Chunk { index } => {
                        let start = index as usize * CHUNK_BYTES;
                        let end = (start + CHUNK_BYTES).min(body.bytes().len());
                        let proof = proof(body.leaves(), index as usize)?;
                        Some(Loaded::Chunk {
                            data: (self.packs)(body.bytes().slice(start..end)),
                            proof,
                            private: None,
                        })
                    }
                });
                Some(Input::Loaded { op, found })
            }
            Output::Lookup { op, ids } => {
                disk.looked_up += ids.len();
                let presence = |id| if disk.holds(id) { StoredAs::Open } else { StoredAs::Absent };
                Some(Input::LookedUp { op, held: ids.iter().map(presence).collect() })
            }
            Output::SummarizeRanges { op, queries, .. } => Some(Input::RangesSummarized {
                op,
                views: queries.iter().map(|query| disk.inspect(query)).collect(),
            }),
            Output::Expire { op, limits, .. } => {
                Some(Input::Expired { op, result: Some(disk.expire(&limits)) })
            }
            Output::DialThrough { .. }
            | Output::SaveRegister { .. }
            | Output::ReadLastNumbers { .. }
            | Output::DeclareReply { .. }
            | Output::PersistHeader { .. }
            | Output::SaveErasure { .. }
            | Output::SaveConfirmations(_)
            | Output::Purge { .. }
            | Output::AcceptExpired { .. }
            | Output::RestoreReply { .. } => {
                unreachable!("registers are tested in the simulator")
            }
            Output::SaveBans(_) | Output::RenewLink { .. } => None,
            Output::SaveRecord { record } => {
                disk.records.insert(record.peer, record);
                None
            }
            Output::DeleteRecord { peer } => {
                disk.records.remove(&peer);
                None
            }
            Output::HoldersReply { token, holders } => {
                self.nodes[at].holders_replies.push((token, holders));
                None
            }
            Output::PingReply { token, rtt } => {
                self.nodes[at].ping_replies.push((token, rtt));
                None
            }
            Output::SubmitReply { token, result } => {
                self.nodes[at].replies.push((token, result));
                None
            }
            Output::Event(event) => {
                self.nodes[at].events.push(event);
                None
            }
        }
    }

    fn later_break(&mut self, at: usize, link: LinkId, reason: String) {
        if let Some((other, far)) = self.links.remove(&(at, link)) {
            self.later(at, Arrival::Down(link, reason));
            // The far end stays open until the end of the stream reaches it.
            self.later(other, Arrival::Down(far, "the other side closed".to_owned()));
            self.links.remove(&(other, far));
            self.links.insert((other, far), (at, link));
        }
    }

    fn connect(&mut self, from: usize, to: usize, op: OpId, address: Address) {
        self.last_link += 2;
        let (near, far) = (LinkId(self.last_link), LinkId(self.last_link + 1));
        self.links.insert((from, near), (to, far));
        self.links.insert((to, far), (from, near));
        let link_peer =
            |at: usize, nodes: &[Node]| LinkPeer { id: nodes[at].id(), uri: nodes[at].uri.clone() };
        let (theirs, ours) = (link_peer(to, &self.nodes), link_peer(from, &self.nodes));
        let transport = TransportKind::Stream;
        let source = Address::new(format!("{}:50000", self.nodes[from].name));
        let up = LinkUp { link: near, opened: LinkOrigin::Dialled(op), peer: theirs, address, transport };
        self.later(from, Arrival::Up(up));
        self.later(
            to,
            Arrival::Up(LinkUp {
                link: far,
                opened: LinkOrigin::Accepted,
                peer: ours,
                address: source,
                transport,
            }),
        );
    }
}
