//! One real peer against scripted frames: from implementations that interpret the protocol differently, and
//! from processes that have ended.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use sorcha_peer_core::envelope::{Envelope, Header, Record, SignedRecord};
use sorcha_peer_core::event::{Event, LinkOrigin, LinkUp, TransportKind, Verdict};
use sorcha_peer_core::headers::Headers;
use sorcha_peer_core::message::{
    Fingerprint, Frame, Hello, LinkPeer, Message, Sync, SyncBound, SyncContent, SyncRange,
};
use sorcha_peer_core::path::LinkPath;
use sorcha_peer_core::payload::Codings;
use sorcha_peer_core::register::{OpenRegisters, Scope};
use sorcha_peer_core::tree::Body;
use sorcha_peer_core::types::{Address, LinkId, Now, PeerId, Time, TxId, WallTime};
use sorcha_peer_core::{Identity, Input, Output, Peer, ProtocolConfig, Start};
use sorcha_peer_sim::disk::Store;
use sorcha_peer_sim::peers::WALL_START_MS;

const OTHER: &str = "spiffe://test/test/other";

/// The peer, its disk, and the messages and events that it has emitted.
struct Script {
    peer: Peer,
    store: Store,
    ms: u64,
    sent: Vec<(LinkId, Message)>,
    events: Vec<Event>,
    /// Sequence number of the last frame, shared by all links.
    sequence: u64,
}

impl Script {
    fn new() -> Self {
        let config = ProtocolConfig { network: "test".into(), ..ProtocolConfig::default() };
        let identity = Identity { uri: "spiffe://test/test/me".into() };
        let start = Start { incarnation: WALL_START_MS, seed: 1, ..Start::default() };
        let now = Now { time: Time::ZERO, wall: WallTime::from_unix_ms(WALL_START_MS) };
        let peer = Peer::new(config, identity, start, now);
        Self { peer, store: Store::default(), ms: 0, sent: Vec::new(), events: Vec::new(), sequence: 0 }
    }

    fn input(&mut self, input: Input) {
        let mut inputs = vec![input];
        while let Some(input) = inputs.pop() {
            let wall = WallTime::from_unix_ms(WALL_START_MS + self.ms);
            self.peer.handle(Now { time: Time::from_micros(self.ms * 1000), wall }, input);
            while let Some(output) = self.peer.poll_output() {
                match output {
                    Output::Send { link, frame, .. } => self.sent.push((link, frame.message)),
                    Output::Event(event) => self.events.push(event),
                    Output::Verify { op, .. } => inputs.push(Input::Verified { op, verdict: Verdict::Valid }),
                    Output::SummarizeRanges { op, queries, .. } => {
                        let views = self.store.inspect(&queries, None);
                        inputs.push(Input::RangesSummarized { op, views });
                    }
                    _ => {}
                }
            }
        }
    }

    fn pass(&mut self, time: Duration) {
        for _ in 0..time.as_millis() / 10 {
            self.ms += 10;
            self.input(Input::Tick);
        }
    }

    fn receive(&mut self, link: u64, message: Message) {
        self.sequence += 1;
        let frame = Frame { sequence: self.sequence, ack: 0, ack_bits: 0, message };
        self.input(Input::Frame { link: LinkId(link), frame, bytes: 100 });
    }

    /// The other peer dials and sends a hello with this incarnation.
    fn link(&mut self, link: u64, incarnation: u64) {
        self.input(Input::LinkUp(LinkUp {
            link: LinkId(link),
            opened: LinkOrigin::Accepted,
            peer: LinkPeer { id: PeerId::of_uri(OTHER), uri: OTHER.into() },
            address: Address::new("other:50000"),
            transport: TransportKind::Stream,
            path: LinkPath::Direct,
            ends: None,
        }));
        let record = Record {
            uri: OTHER.into(),
            incarnation,
            sequence: incarnation,
            addresses: vec![Address::new("other:7450")],
            site: String::new(),
            leaving: false,
            software: String::new(),
            is_partial: false,
            is_partly_reachable: false,
            keeping: None,
            zone: String::new(),
            node: None,
        };
        let signed = Bytes::from(format!("{record:?}"));
        let signature = Bytes::from_static(b"s");
        let certificate = Bytes::from_static(b"c");
        let record = SignedRecord { peer: record.peer(), record, signed, signature, certificate };
        self.receive(
            link,
            Message::Hello(Hello {
                version: 1,
                version_min: 1,
                network: "test".into(),
                incarnation,
                session: [0; 16],
                rows: 1,
                record: Some(Arc::new(record)),
                keeps_nothing: false,
                codings: Codings::NONE,
                references: false,
                offers: false,
                traversal: false,
                holds: OpenRegisters::All,
                is_too_old: false,
                is_hub: false,
            }),
        );
    }

    /// Answers all pings that came on a link and were not answered.
    fn pong(&mut self, link: u64) {
        let pings: Vec<u64> = self
            .sent
            .extract_if(.., |(on, message)| *on == LinkId(link) && matches!(message, Message::Ping { .. }))
            .filter_map(
                |(_, message)| if let Message::Ping { nonce, .. } = message { Some(nonce) } else { None },
            )
            .collect();
        for nonce in pings {
            self.receive(link, Message::Pong { nonce, members: 0, clock: None, transactions: 0 });
        }
    }

    fn hold(&mut self, count: u64) {
        for number in 0..count {
            let body = Arc::new(Body::new(Bytes::from(number.to_le_bytes().to_vec())));
            let header = Header {
                network: "test".into(),
                origin: PeerId::of_uri("origin"),
                incarnation: 1,
                sequence: number + 1,
                register: String::new(),
                private: None,
                register_sequence: 0,
                shared_key: None,
                headers: Headers::default(),
                published: WallTime::from_unix_ms(WALL_START_MS - 1000 + number),
                body_bytes: 8,
                body_root: body.root(),
            };
            let signed = Bytes::from(format!("{header:?}"));
            let envelope = Arc::new(Envelope::new(header, signed, Bytes::new(), Bytes::new()));
            self.store.insert((envelope, Some(body)));
        }
    }

    /// Sends 1,000 messages in one round; returns how many of the peer's answers contained ranges.
    fn answers(&mut self, round: u64, content: impl Fn(u64) -> SyncContent) -> usize {
        self.sent.clear();
        for turn in 0..1000 {
            let lower = SyncBound::MIN;
            let upper = SyncBound::MAX;
            let ranges = vec![SyncRange { lower, upper, content: content(turn) }];
            let opening = turn == 0;
            let floor = WallTime::default();
            let want = Vec::new();
            self.receive(
                1,
                Message::Sync(Sync {
                    round,
                    scope: Scope::Open,
                    ranges,
                    floor,
                    want,
                    opening,
                    partial: false,
                }),
            );
        }
        let has_ranges = |message: &Message| matches!(message, Message::Sync(sync) if sync.round == round && !sync.ranges.is_empty());
        self.sent.iter().filter(|(_, message)| has_ranges(message)).count()
    }
}

#[test]
fn a_round_ends_though_the_other_side_answers_without_end() {
    let mut script = Script::new();
    script.hold(40);
    script.link(1, WALL_START_MS);
    let unknown = |from: u64| (from..from + 3).map(|number| TxId::of_header(&number.to_le_bytes())).collect();
    assert_eq!(script.answers(7, |_| SyncContent::Ids(unknown(0))), 1, "the same list again and again");
    assert_eq!(script.answers(8, |turn| SyncContent::Ids(unknown(turn * 10))), 1, "another list each time");
    let another = |turn| SyncContent::Fingerprint(Fingerprint { count: turn + 1, sum: [7; 32] });
    let answers = script.answers(9, another);
    assert!((1..=32).contains(&answers), "{answers} answers to fingerprints that never fit");
    assert_eq!(script.answers(10, |_| SyncContent::Ids(Vec::new())), 1, "the next round is answered as ever");
}

fn reports_duplicate_identity(script: &Script) -> bool {
    script.events.iter().any(|event| matches!(event, Event::DuplicateIdentity { .. }))
}

/// A hello of an earlier incarnation arrives while the later incarnation has a link.
fn earlier_hello(earlier_answers: bool, later_answers: bool) -> Script {
    let mut script = Script::new();
    script.link(1, WALL_START_MS + 500);
    script.pong(1);
    script.pass(Duration::from_secs(1));
    script.link(2, WALL_START_MS - 500);
    for (link, answers) in [(1, later_answers), (2, earlier_answers)] {
        if answers {
            script.pong(link);
        }
    }
    // A frame that was already in flight does not prove that its sender still runs.
    script.receive(1, Message::Announce { salt: 1, short_ids: Vec::new() });
    script.input(Input::LinkDown { link: LinkId(2), reason: "the other side closed".into() });
    script
}

#[test]
fn a_hello_that_outlived_its_process_is_no_second_process() {
    assert!(!reports_duplicate_identity(&earlier_hello(false, true)), "the earlier one has ended");
    assert!(!reports_duplicate_identity(&earlier_hello(true, false)), "the later one has ended");
    assert!(reports_duplicate_identity(&earlier_hello(true, true)), "both run");
}
