//! For any inputs in any order, the peer does not panic and every collection stays within its bound.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use proptest::prelude::*;

use super::Peer;
use crate::config::{Identity, LimitsSection, ProtocolConfig};
use crate::data::chunk_set::ChunkSet;
use crate::data::envelope::{Carried, Envelope, Header, SignedRecord};
use crate::data::headers::Headers;
use crate::data::payload::Codings;
use crate::data::register::{OpenRegisters, RegisterId, Scope, StoredAs};
use crate::data::tree::Body;
use crate::event::{
    DialError, Input, LinkOrigin, LinkUp, Loaded, Output, RangeDetail, RangeView, StoreFault, Submit,
    TransportKind, Verdict,
};
use crate::message::{
    Fingerprint, Frame, GoodbyeReason, Hello, LinkPeer, Message, Missing, PingNotice, Push, Sync, SyncBound,
    SyncContent, SyncRange,
};
use crate::network::path::LinkPath;
use crate::peer::Start;
use crate::testing;
use crate::types::{Address, Hash, LinkId, Now, OpId, PeerId, Time, TxId, WallTime};

static NOTICES: [PingNotice; 3] = [PingNotice::Watch, PingNotice::Unwatch, PingNotice::Alarm];

const WALL_MS: u64 = 1_800_000_000_000;

fn id() -> impl Strategy<Value = TxId> {
    (0_u8..6).prop_map(|byte| testing::envelope(byte.into(), 10).id())
}

fn bound() -> impl Strategy<Value = SyncBound> {
    any::<([u8; 16], u64, [u8; 32])>().prop_map(|(register, published, id)| SyncBound {
        register: RegisterId(register),
        published: WallTime::from_unix_ms(published),
        id,
    })
}

fn record() -> impl Strategy<Value = Arc<SignedRecord>> {
    (0_u8..5, 0_u64..3, any::<u64>(), any::<bool>()).prop_map(|(name, incarnation, sequence, leaving)| {
        let mut record = (*testing::record(&format!("n{name}"), incarnation, sequence)).clone();
        record.record.leaving = leaving;
        Arc::new(record)
    })
}

fn push() -> impl Strategy<Value = Push> {
    let published = prop_oneof![Just(WALL_MS), Just(0), Just(u64::MAX), any::<u64>()];
    let network = prop_oneof![9 => Just("test"), 1 => Just("other")];
    let length = prop_oneof![Just(3_u64), Just(100_000), any::<u64>()];
    (0_u64..6, published, network, length, any::<bool>(), 0_u32..6, any::<bool>(), any::<u32>()).prop_map(
        |(number, published, network, body_bytes, with_body, rows, head, hops)| {
            let body = Body::new(Bytes::from_static(b"abc"));
            let header = Header {
                network: network.into(),
                origin: PeerId::of_uri("origin"),
                incarnation: 1,
                sequence: number,
                register: String::new(),
                private: None,
                register_sequence: 0,
                shared_key: None,
                headers: Headers::default(),
                published: WallTime::from_unix_ms(published),
                body_bytes,
                body_root: body.root(),
            };
            let signed = Bytes::from(format!("{header:?}"));
            let signature = Bytes::from(vec![hops as u8 % 3]);
            Push {
                envelope: Arc::new(Envelope::new(header, signed, signature, Bytes::new())),
                body: with_body.then(|| body.payload().clone()),
                rows: 1 << rows,
                head,
                hops,
                chunks_follow: !with_body && hops > 1,
                onward: Box::default(),
            }
        },
    )
}

/// The digest of the certificate that the records and envelopes of this test carry, or a random one.
fn hash() -> impl Strategy<Value = Hash> {
    let known = crate::data::envelope::certificate_digest(b"");
    prop_oneof![Just(known), any::<[u8; 32]>().prop_map(Hash::from_bytes)]
}

fn message() -> impl Strategy<Value = Message> {
    let shorts = || proptest::collection::vec(any::<[u8; 8]>(), 0..4);
    let salt = || {
        prop_oneof![Just(crate::dissemination::salt("test", WallTime::from_unix_ms(WALL_MS))), any::<u64>()]
    };
    let content = prop_oneof![
        (any::<u64>(), any::<[u8; 32]>())
            .prop_map(|(count, sum)| SyncContent::Fingerprint(Fingerprint { count, sum })),
        proptest::collection::vec(id(), 0..4).prop_map(SyncContent::Ids),
    ];
    let range =
        (bound(), bound(), content).prop_map(|(lower, upper, content)| SyncRange { lower, upper, content });
    let hello = (0_u32..3, 0_u32..3, any::<bool>(), proptest::option::of(record())).prop_map(
        |(version, version_min, same, record)| {
            let network = if same { "test" } else { "other" }.to_owned();
            let session = [0; 16];
            Message::Hello(Hello {
                version,
                version_min,
                network,
                incarnation: 1,
                session,
                rows: 8,
                record,
                keeps_nothing: false,
                codings: Codings::ALL,
                references: true,
                offers: true,
                traversal: true,
                holds: OpenRegisters::All,
                is_too_old: false,
                is_hub: false,
            })
        },
    );
    prop_oneof![
        hello,
        Just(Message::Ack),
        (any::<(u64, u64)>(), proptest::option::of(proptest::sample::select(&NOTICES[..])))
            .prop_map(|((nonce, members), notice)| Message::Ping { nonce, members, notice }),
        any::<(u64, u64, u64, u64)>().prop_map(|(nonce, members, clock, transactions)| Message::Pong {
            nonce,
            members,
            clock: Some(WallTime::from_unix_ms(clock)),
            transactions,
        }),
        Just(Message::Goodbye { reason: GoodbyeReason::Duplicate, detail: String::new() }),
        push().prop_map(Message::from),
        push().prop_map(Message::from),
        (push(), hash()).prop_map(|(push, digest)| {
            let envelope = Carried::Referring(push.envelope.referring(digest));
            Message::Push(push.with(envelope))
        }),
        (salt(), shorts()).prop_map(|(salt, short_ids)| Message::Announce { salt, short_ids }),
        (proptest::collection::vec(id(), 0..4), salt(), shorts(), any::<bool>())
            .prop_map(|(ids, salt, short_ids, whole)| Message::Fetch { ids, salt, short_ids, whole }),
        (id(), proptest::collection::vec(any::<u8>(), 0..4))
            .prop_map(|(id, chunks)| Message::ChunkOffer { id, chunks: ChunkSet(chunks) }),
        (id(), any::<u32>(), 0_u32..64).prop_map(|(id, first, count)| Message::ChunkRequest {
            id,
            first,
            count
        }),
        (id(), any::<u32>(), any::<[u8; 32]>()).prop_map(|(id, index, hash)| Message::Chunk {
            id,
            index,
            data: Bytes::from_static(b"x").into(),
            proof: vec![Hash::from_bytes(hash)]
        }),
        (id(), proptest::option::of(any::<u32>())).prop_map(|(id, chunk)| Message::Garbled {
            id,
            chunk,
            detail: String::new()
        }),
        proptest::collection::vec(id(), 0..4).prop_map(|ids| Message::Unavailable { ids }),
        any::<u32>().prop_map(|limit| Message::RecordsRequest { limit, digest: Bytes::new(), known: None }),
        (proptest::collection::vec(record(), 0..4), any::<(bool, bool)>())
            .prop_map(|(records, (news, routed))| Message::Records { records, news, routed }),
        proptest::collection::vec((0..9_u8, 0..3_u64, any::<u64>()), 0..4).prop_map(|peers| {
            let missing = |(number, incarnation, sequence)| Missing {
                peer: link_peer(number).id,
                incarnation,
                sequence,
            };
            Message::Missed { peers: peers.into_iter().map(missing).collect() }
        }),
        (
            0_u64..3,
            proptest::collection::vec(range, 0..4),
            proptest::collection::vec(id(), 0..4),
            any::<bool>()
        )
            .prop_map(|(round, ranges, want, opening)| Message::Sync(Sync {
                round,
                scope: Scope::Open,
                ranges,
                floor: WallTime::default(),
                want,
                opening,
                partial: false,
            })),
        Just(Message::Unknown),
    ]
}

/// The number of links that the steps can name at one time.
const SLOTS: usize = 8;

/// What happens next to the peer. The first number is a slot, which stands for the last link that came up in
/// it. That link may have ended, or there may be none.
#[derive(Debug, Clone)]
enum Step {
    Up(usize, u8, bool),
    Down(usize),
    Hello(usize),
    Frame(usize, u64, u64, Message),
    Bad(usize),
    /// Time passes, effects are answered: with success or not.
    Pass(u64, bool),
    Submit(usize),
    Shutdown(bool),
}

fn step() -> impl Strategy<Value = Step> {
    let sequence = prop_oneof![0_u64..100, any::<u64>()];
    prop_oneof![
        2 => (0..SLOTS, 0_u8..5, any::<bool>()).prop_map(|(slot, peer, ours)| Step::Up(slot, peer, ours)),
        1 => (0..SLOTS).prop_map(Step::Down),
        3 => (0..SLOTS).prop_map(Step::Hello),
        20 => (0..SLOTS, sequence, any::<u64>(), message())
            .prop_map(|(slot, sequence, ack, message)| Step::Frame(slot, sequence, ack, message)),
        1 => (0..SLOTS).prop_map(Step::Bad),
        6 => (0_u64..100_000_000, any::<bool>()).prop_map(|(us, good)| Step::Pass(us, good)),
        1 => (0_usize..20_000).prop_map(Step::Submit),
        1 => prop_oneof![19 => Just(None), 1 => Just(Some(true))]
            .prop_map(|leaving| leaving.map_or(Step::Pass(1, true), Step::Shutdown)),
    ]
}

/// Answers an effect with success (`good`) or failure.
fn answer(output: Output, good: bool) -> Option<Input> {
    let failed = || "it failed".to_owned();
    Some(match output {
        Output::Dial { op, .. } | Output::DialThrough { op, .. } => {
            Input::DialFailed { op, error: DialError::unreachable(failed()) }
        }
        Output::Sign { op, header } => {
            let signed = Bytes::from(format!("{header:?}"));
            let envelope = Arc::new(Envelope::new(header, signed, Bytes::new(), Bytes::new()));
            Input::Signed { op, result: good.then_some(envelope).ok_or_else(failed) }
        }
        Output::SignRecord { op, .. } => {
            Input::RecordSigned { op, result: good.then(|| testing::record("me", 1, 1)).ok_or_else(failed) }
        }
        Output::LookupIdempotencyKey { op, .. } => Input::IdempotencyKeyLookedUp {
            op,
            result: good.then_some(None).ok_or_else(|| StoreFault::Failed(failed())),
        },
        Output::Verify { op, .. } if good => Input::Verified { op, verdict: Verdict::Valid },
        Output::Verify { op, .. } if op.0.is_multiple_of(2) => {
            Input::Verified { op, verdict: Verdict::Forged(failed()) }
        }
        Output::Verify { op, .. } => Input::Verified { op, verdict: Verdict::untrusted(failed()) },
        Output::Persist { op, .. } | Output::ProbeStore { op } => {
            Input::Persisted { op, result: good.then_some(()).ok_or_else(|| StoreFault::Failed(failed())) }
        }
        Output::Load { op, .. } => {
            let found = Loaded::Envelope { envelope: testing::envelope(1, 3), body: None };
            Input::Loaded { op, found: good.then_some(found) }
        }
        Output::Lookup { op, ids } => Input::LookedUp {
            op,
            held: vec![if good { StoredAs::Absent } else { StoredAs::Open }; ids.len()],
        },
        Output::SummarizeRanges { op, queries, .. } => {
            let detail = RangeDetail::Ids(vec![testing::envelope(2, 10).id()]);
            let view = RangeView { fingerprint: Fingerprint::default(), detail };
            Input::RangesSummarized { op, views: if good { vec![view; queries.len()] } else { Vec::new() } }
        }
        _ => return None,
    })
}

fn settle(peer: &mut Peer, now: Now, good: bool) {
    for _ in 0..10_000 {
        let mut outputs = Vec::new();
        while let Some(output) = peer.poll_output() {
            outputs.push(output);
        }
        let answers: Vec<Input> = outputs.into_iter().filter_map(|output| answer(output, good)).collect();
        if answers.is_empty() {
            return;
        }
        for input in answers {
            peer.handle(now, input);
        }
    }
    panic!("the peer never comes to rest");
}

fn link_peer(number: u8) -> LinkPeer {
    let uri = testing::record(&format!("n{number}"), 1, 1).record.uri.clone();
    LinkPeer { id: PeerId::of_uri(&uri), uri }
}

fn hello() -> Message {
    Message::Hello(Hello {
        version: 1,
        version_min: 1,
        network: "test".into(),
        incarnation: 1,
        session: [0; 16],
        rows: 1,
        record: None,
        keeps_nothing: false,
        codings: Codings::ALL,
        references: true,
        offers: true,
        traversal: true,
        holds: OpenRegisters::All,
        is_too_old: false,
        is_hub: false,
    })
}

/// A link that the peer of this number has dialled.
fn accepted(number: u8) -> LinkUp {
    LinkUp {
        link: LinkId(number.into()),
        opened: LinkOrigin::Accepted,
        peer: link_peer(number),
        address: Address::new("x:1"),
        transport: TransportKind::Stream,
        path: LinkPath::Direct,
        ends: None,
    }
}

/// Whether the peer has reported evidence against any other peer.
fn blames(peer: &mut Peer) -> bool {
    std::iter::from_fn(|| peer.poll_output())
        .any(|output| matches!(output, Output::Event(crate::event::Event::Evidence { .. })))
}

#[test]
fn a_second_hello_is_a_fault_but_a_hello_on_a_closing_link_is_not() {
    let start = Start { incarnation: 1, ..Start::default() };
    let wall = WallTime::from_unix_ms(WALL_MS);
    let mut seconds = 0;
    let config = ProtocolConfig { network: "test".into(), ..ProtocolConfig::default() };
    let interval = config.discovery.heartbeat_interval;
    let mut peer =
        Peer::new(config, Identity { uri: link_peer(0).uri }, start, Now { time: Time::ZERO, wall });
    let dials_at_once = peer.membership.connector.dial_scheduler.window.width;
    let mut at = |later: Duration| {
        seconds += later.as_secs();
        Now { time: Time::ZERO + Duration::from_secs(seconds), wall }
    };
    let hello_frame = |link, sequence| Input::Frame {
        link: LinkId(link),
        frame: Frame { sequence, ack: 0, ack_bits: 0, message: hello() },
        bytes: 1,
    };
    peer.handle(at(Duration::ZERO), Input::LinkUp(accepted(1)));
    peer.handle(at(Duration::ZERO), hello_frame(1, 1));
    assert!(!blames(&mut peer));
    peer.handle(at(Duration::ZERO), hello_frame(1, 2));
    assert!(blames(&mut peer));

    peer.handle(at(Duration::ZERO), Input::LinkUp(accepted(2)));
    for _ in 0..5 {
        peer.handle(at(interval), Input::Tick);
    }
    let closed = std::iter::from_fn(|| peer.poll_output())
        .any(|output| matches!(output, Output::Close { link: LinkId(2), .. }));
    assert!(closed, "no hello arrives on it");
    assert_eq!(
        peer.membership.connector.dial_scheduler.window.width, dials_at_once,
        "this peer did not dial it"
    );
    peer.handle(at(Duration::ZERO), hello_frame(2, 1));
    assert!(!blames(&mut peer));
}

#[test]
fn a_local_stall_does_not_count_against_linked_peers() {
    let config = ProtocolConfig { network: "test".into(), ..ProtocolConfig::default() };
    let start = Start { incarnation: 1, ..Start::default() };
    let interval = config.discovery.heartbeat_interval;
    let now = |time| Now { time: Time::ZERO + time, wall: WallTime::from_unix_ms(WALL_MS) };
    let mut peer = Peer::new(config, Identity { uri: link_peer(0).uri }, start, now(Duration::ZERO));
    peer.handle(now(Duration::ZERO), Input::LinkUp(accepted(1)));
    let frame = Frame { sequence: 1, ack: 0, ack_bits: 0, message: hello() };
    peer.handle(now(Duration::ZERO), Input::Frame { link: LinkId(1), frame, bytes: 1 });
    let mut is_closed = |at| {
        peer.handle(now(at), Input::Tick);
        std::iter::from_fn(|| peer.poll_output()).any(|output| matches!(output, Output::Close { .. }))
    };
    // The tick is due after one interval but comes after ten: frames that arrived meanwhile may still be
    // unread.
    assert!(!is_closed(interval * 10));
    for more in 1..30 {
        if is_closed(interval * 10 + interval / 10 * more) {
            assert!(more >= 20, "{more} tenths of an interval after it");
            return;
        }
    }
    panic!("a link that stays silent is given up");
}

#[test]
fn an_undialable_peer_refutes_a_missing_report_with_a_newer_record() {
    let now = Now { time: Time::ZERO, wall: WallTime::from_unix_ms(WALL_MS) };
    let identity = Identity { uri: link_peer(0).uri };
    let config = ProtocolConfig { network: "test".into(), ..ProtocolConfig::default() };
    let mut peer = Peer::new(config, identity, Start { incarnation: 1, ..Start::default() }, now);
    // Numbers of the records that it signs.
    let signed = |peer: &mut Peer| {
        let mut numbers = Vec::new();
        while let Some(output) = peer.poll_output() {
            if let Output::SignRecord { op, record } = output {
                numbers.push(record.sequence);
                let result = Ok(testing::record("n0", 1, record.sequence));
                peer.handle(now, Input::RecordSigned { op, result });
            }
        }
        numbers
    };
    assert_eq!(signed(&mut peer), [WALL_MS]);
    peer.handle(now, Input::LinkUp(accepted(1)));
    let receive = |peer: &mut Peer, message| {
        let frame = Frame { sequence: 0, ack: 0, ack_bits: 0, message };
        peer.handle(now, Input::Frame { link: LinkId(1), frame, bytes: 1 });
    };
    let missed = |incarnation, sequence| Message::Missed {
        peers: vec![Missing { peer: link_peer(0).id, incarnation, sequence }],
    };
    let frame = Frame { sequence: 1, ack: 0, ack_bits: 0, message: hello() };
    peer.handle(now, Input::Frame { link: LinkId(1), frame, bytes: 1 });
    signed(&mut peer);

    receive(&mut peer, missed(1, WALL_MS));
    receive(&mut peer, missed(1, WALL_MS));
    assert_eq!(signed(&mut peer), [WALL_MS + 1], "several tell it at the same time");
    receive(&mut peer, missed(1, WALL_MS));
    assert_eq!(signed(&mut peer), [], "it has answered");
    receive(&mut peer, missed(1, WALL_MS + 60_000));
    assert_eq!(signed(&mut peer), [WALL_MS + 60_001], "whatever number an honest peer may have seen");
    receive(&mut peer, missed(1, u64::MAX));
    receive(&mut peer, missed(2, WALL_MS + 90_000));
    assert_eq!(signed(&mut peer), [], "numbers far ahead of the clock and other incarnations are ignored");
}

#[test]
fn a_peer_reported_missing_before_its_record_arrives_is_suspected_at_once() {
    let now = Now { time: Time::ZERO, wall: WallTime::from_unix_ms(WALL_MS) };
    let is_suspected = |reported_missing: &[u8]| {
        let identity = Identity { uri: link_peer(0).uri };
        let config = ProtocolConfig { network: "test".into(), ..ProtocolConfig::default() };
        let mut peer = Peer::new(config, identity, Start { incarnation: 1, ..Start::default() }, now);
        settle(&mut peer, now, true);
        peer.handle(now, Input::LinkUp(accepted(1)));
        let receive = |peer: &mut Peer, sequence, message| {
            let frame = Frame { sequence, ack: 0, ack_bits: 0, message };
            peer.handle(now, Input::Frame { link: LinkId(1), frame, bytes: 1 });
        };
        receive(&mut peer, 1, hello());
        let missing = |number: &u8| Missing { peer: link_peer(*number).id, incarnation: 1, sequence: 1 };
        receive(&mut peer, 2, Message::Missed { peers: reported_missing.iter().map(missing).collect() });
        receive(
            &mut peer,
            3,
            Message::Records { records: vec![testing::record("n2", 1, 1)], news: false, routed: false },
        );
        settle(&mut peer, now, true);
        peer.membership.connector.dial_scheduler.contacts.is_suspected(&link_peer(2).id)
    };
    assert!(!is_suspected(&[3]));
    assert!(is_suspected(&[2, 3]));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(400))]
    #[test]
    fn no_input_panics_or_breaks_a_bound(steps in proptest::collection::vec(step(), 1..80)) {
        let config = ProtocolConfig {
            network: "test".into(),
            bootstrap: vec![Address::new("n0:1")],
            limits: LimitsSection { links_max: 6, ..LimitsSection::default() },
            ..ProtocolConfig::default()
        };
        let mut now = Now { time: Time::ZERO, wall: WallTime::from_unix_ms(WALL_MS) };
        let identity = Identity { uri: link_peer(0).uri };
        let mut peer = Peer::new(config, identity, Start { incarnation: 1, ..Start::default() }, now);
        settle(&mut peer, now, true);
        let mut link_ids = (0..).map(LinkId);
        let mut links = [(); SLOTS].map(|()| link_ids.next().unwrap());
        for step in steps {
            match step {
                Step::Up(slot, number, ours) => {
                    // The transport never uses an id twice, and the core relies on that.
                    links[slot] = link_ids.next().unwrap();
                    peer.handle(now, Input::LinkUp(LinkUp {
                        link: links[slot],
                        opened: if ours { LinkOrigin::Dialled(OpId(u64::from(number))) } else { LinkOrigin::Accepted },
                        peer: link_peer(number),
                        address: Address::new("x:1"),
                        transport: TransportKind::Stream,
                        path: LinkPath::Direct,
                        ends: None,
                    }));
                }
                Step::Down(slot) => {
                    peer.handle(now, Input::LinkDown { link: links[slot], reason: String::new() });
                }
                Step::Hello(slot) => {
                    let frame = Frame { sequence: 1, ack: 0, ack_bits: 0, message: hello() };
                    peer.handle(now, Input::Frame { link: links[slot], frame, bytes: 1 });
                }
                Step::Frame(slot, sequence, ack, message) => {
                    let frame = Frame { sequence, ack, ack_bits: ack.rotate_left(7), message };
                    peer.handle(now, Input::Frame { link: links[slot], frame, bytes: 1 });
                }
                Step::Bad(slot) => {
                    peer.handle(now, Input::BadFrame { link: links[slot], error: String::new() });
                }
                Step::Pass(us, good) => {
                    settle(&mut peer, now, good);
                    now.time = now.time + Duration::from_micros(us);
                    now.wall = WallTime::from_unix_ms(WALL_MS + now.time.as_micros() / 1000);
                    for _ in 0..100 {
                        if peer.poll_deadline().is_none_or(|(at, _)| at > now.time) { break }
                        peer.handle(now, Input::Tick);
                        settle(&mut peer, now, good);
                    }
                    let late = peer.poll_deadline().is_some_and(|(at, _)| at <= now.time);
                    prop_assert!(!late, "a deadline never passes: {:?}", peer.context.timers);
                }
                Step::Submit(bytes) => peer.handle(now, Input::Submit(Submit {
                    token: 1,
                    register: String::new(),
                    body: Arc::new(Body::new(Bytes::from(vec![0; bytes]))),
                    idempotency_key: String::new(),
                    holders_wanted: 0, shared_key: None,
                    headers: Headers::default(),
                    is_ordered: false,
                })),
                Step::Shutdown(leaving) => peer.handle(now, Input::Shutdown { leaving }),
            }
            for size in peer.view().sizes() {
                prop_assert!(size.len <= size.max, "{size:?}");
            }
            prop_assert!(peer.view().peers(now).len() <= 5);
            prop_assert!(peer.dissemination.bodies.len() <= 6);
        }
        settle(&mut peer, now, true);
        prop_assert_eq!(peer.view().effects_under_way(), 0, "every effect was answered: {:?}", peer);
        prop_assert_eq!(peer.submissions.waiting.len(), 0);
    }
}
