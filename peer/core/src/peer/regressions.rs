//! Regression tests: one for each fixed fault of the core.
//! Size: a list of independent tests that share a few helpers.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::Peer;
use super::rounds::Rounds;
use crate::config::{Identity, LimitsSection, ProtocolConfig};
use crate::data::envelope::{Envelope, Header, SignedRecord};
use crate::data::keeping::Keeping;
use crate::data::payload::Codings;
use crate::data::register::{RegisterKind, Scope};
use crate::durability::DurabilityOperation;
use crate::event::{
    Event, Input, LinkOrigin, LinkUp, Loaded, Output, RangeDetail, RangeView, TransportKind, Verdict,
};
use crate::message::{
    Fingerprint, Frame, GoodbyeReason, Hello, LinkPeer, Message, Missing, Push, Sync, SyncBound, SyncContent,
    SyncRange,
};
use crate::network::grid;
use crate::network::path::LinkPath;
use crate::peer::Start;
use crate::testing;
use crate::types::bounds::KNOWN_MEMBERS_MAX;
use crate::types::{Address, LinkId, Now, OpId, PeerId, Time, TxId, WallTime};

/// A moment after the publication of the transactions of `testing`.
fn now_at(ms: u64) -> Now {
    Now { time: Time::from_micros(ms * 1000), wall: WallTime::from_unix_ms(1_000_500 + ms) }
}

fn outputs(peer: &mut Peer) -> Vec<Output> {
    std::iter::from_fn(|| peer.poll_output()).collect()
}

fn peer(config: ProtocolConfig) -> Peer {
    let config = ProtocolConfig { network: "test".into(), ..config };
    let identity = Identity { uri: "spiffe://test/test/me".into() };
    let start = Start { incarnation: 1, seed: 1, ..Start::default() };
    Peer::new(config, identity, start, Now { time: Time::ZERO, wall: WallTime::from_unix_ms(900_000) })
}

fn link_up(peer: &mut Peer, link: u64, name: &str, dial: Option<OpId>, now: Now) {
    let uri = format!("spiffe://test/test/{name}");
    let up = LinkUp {
        link: LinkId(link),
        opened: dial.map_or(LinkOrigin::Accepted, LinkOrigin::Dialled),
        peer: LinkPeer { id: PeerId::of_uri(&uri), uri },
        address: Address::new(format!("{name}:1")),
        transport: TransportKind::Stream,
        path: LinkPath::Direct,
        ends: None,
    };
    peer.handle(now, Input::LinkUp(up));
}

fn receive(peer: &mut Peer, link: u64, sequence: u64, message: Message, now: Now) {
    let frame = Frame { sequence, ack: 0, ack_bits: 0, message };
    peer.handle(now, Input::Frame { link: LinkId(link), frame, bytes: 1 });
}

fn hello(network: &str) -> Message {
    Message::Hello(Hello {
        version: 1,
        version_min: 1,
        network: network.into(),
        incarnation: 1,
        session: [0; 16],
        rows: 4,
        record: None,
        keeps_nothing: false,
        codings: Codings::NONE,
        references: false,
        offers: false,
        traversal: false,
        holds: ProtocolConfig::default().holds,
        is_too_old: false,
        is_hub: false,
    })
}

/// A peer with a single link, number 0, on which it has received a hello.
fn linked_to(name: &str, config: ProtocolConfig, now: Now) -> Peer {
    let mut peer = peer(config);
    link_up(&mut peer, 0, name, None, now);
    receive(&mut peer, 0, 1, hello("test"), now);
    outputs(&mut peer);
    peer
}

/// The first dial that a peer requests after its start.
fn first_dial(peer: &mut Peer) -> Option<OpId> {
    outputs(peer).into_iter().find_map(|output| match output {
        Output::Dial { op, .. } => Some(op),
        _ => None,
    })
}

/// A `Sync` message of a reconciliation round.
fn sync(round: u64, ranges: Vec<SyncRange>, want: Vec<TxId>, opening: bool) -> Message {
    let floor = WallTime::default();
    Message::Sync(Sync { round, scope: Scope::Open, ranges, floor, want, opening, partial: false })
}

/// A peer that is linked to `names` other peers and has received a hello from each; effects are not answered.
fn in_grid(names: u64, now: Now) -> Peer {
    let mut peer = peer(ProtocolConfig::default());
    let records = (0..names).map(|number| testing::record(&format!("n{number}"), 1, 1));
    peer.membership.insert_unverified(records, &PeerId::of_uri("another"), &mut peer.context);
    for number in 0..names {
        link_up(&mut peer, number, &format!("n{number}"), None, now);
        receive(&mut peer, number, 1, hello("test"), now);
    }
    outputs(&mut peer);
    peer
}

/// The goodbyes sent on a link, with their detail texts.
fn goodbyes(peer: &mut Peer, link: u64) -> Vec<(GoodbyeReason, String)> {
    let goodbyes = outputs(peer).into_iter().filter_map(|output| match output {
        Output::Send { link: on, frame, .. } if on == LinkId(link) => match frame.message {
            Message::Goodbye { reason, detail } => Some((reason, detail)),
            _ => None,
        },
        _ => None,
    });
    goodbyes.collect()
}

#[test]
fn a_protocol_error_gets_one_goodbye_with_the_logged_detail() {
    let bad = |error: &str| Input::BadFrame { link: LinkId(1), error: error.into() };
    let frame = |sequence, message| Input::Frame {
        link: LinkId(1),
        frame: Frame { sequence, ack: 0, ack_bits: 0, message },
        bytes: 1,
    };
    let in_seconds = Header {
        origin: PeerId::of_uri("spiffe://test/test/other"),
        published: WallTime::from_unix_ms(1_766_392_000),
        ..testing::envelope(1, 10).header().clone()
    };
    let signed = Bytes::from_static(b"seconds");
    let envelope = Envelope::new(in_seconds, signed.clone(), signed.clone(), signed);
    let seconds = Message::from(Push { envelope: Arc::new(envelope), ..testing::push(1, 10) });
    let too_long = "record.software is 200, more than 128";
    let too_large = "70000 bytes, at most 65536 may be";
    for (sends_hello, input, message) in [
        (false, bad(too_long), too_long),
        (false, frame(1, Message::Ping { nonce: 1, members: 0, notice: None }), "a frame came before hello"),
        (true, bad(too_large), too_large),
        (true, frame(2, hello("test")), "a second hello came"),
        (true, frame(2, seconds), "that is in seconds"),
    ] {
        let now = Now { time: Time::ZERO, wall: WallTime::from_unix_ms(1_766_392_100_000) };
        let mut peer = peer(ProtocolConfig::default());
        link_up(&mut peer, 1, "other", None, now);
        if sends_hello {
            receive(&mut peer, 1, 1, hello("test"), now);
        }
        assert_eq!(goodbyes(&mut peer, 1), []);
        for _ in 0..20 {
            peer.handle(now, input.clone());
        }
        let goodbyes_sent = goodbyes(&mut peer, 1);
        assert!(
            goodbyes_sent.len() == 1 && goodbyes_sent[0].1.contains(message),
            "{message}: {goodbyes_sent:?}"
        );
        assert!(peer.view().bans().is_empty(), "what was on its way counts once");
    }
}

#[test]
fn a_ban_names_the_last_evidence() {
    let mut peer = peer(ProtocolConfig::default());
    for link in 1..=10 {
        link_up(&mut peer, link, "other", None, now_at(0));
        peer.handle(now_at(0), Input::BadFrame { link: LinkId(link), error: "hello.rows is 9".into() });
    }
    let reasons: Vec<String> = peer.view().bans().iter().map(|ban| ban.reason.clone()).collect();
    assert!(reasons.len() == 1 && reasons[0].contains("hello.rows is 9"), "{reasons:?}");
}

#[test]
fn a_peer_that_sends_no_hello_gets_a_goodbye_with_that_reason() {
    let mut peer = peer(ProtocolConfig::default());
    link_up(&mut peer, 1, "other", None, now_at(0));
    for second in 1..=20 {
        peer.handle(now_at(second * 1000), Input::Tick);
    }
    let goodbyes_sent = goodbyes(&mut peer, 1);
    assert!(
        goodbyes_sent.len() == 1 && goodbyes_sent[0].1.starts_with("no hello came within "),
        "{goodbyes_sent:?}"
    );
}

#[test]
fn a_goodbye_is_the_reason_though_the_stream_ended_before_it_was_read() {
    for (reason, detail) in [
        (GoodbyeReason::Full, "too many links"),
        (GoodbyeReason::Unspecified, "hello.rows is 9"),
        (GoodbyeReason::Shutdown, ""),
    ] {
        let mut peer = peer(ProtocolConfig::default());
        link_up(&mut peer, 1, "other", None, now_at(0));
        receive(&mut peer, 1, 1, hello("test"), now_at(0));
        receive(&mut peer, 1, 2, Message::Goodbye { reason, detail: detail.into() }, now_at(1));
        // The link ends before the transport has seen the core's reaction to the goodbye.
        peer.handle(
            now_at(1),
            Input::LinkDown { link: LinkId(1), reason: "the other side closed the link".into() },
        );
        let ended = outputs(&mut peer).into_iter().find_map(|output| match output {
            Output::Event(Event::LinkEnded { reason, .. }) => Some(reason),
            _ => None,
        });
        assert_eq!(ended, Some(format!("the other side said goodbye ({reason:?}): {detail}")));
    }
}

#[test]
fn a_peer_that_is_too_old_is_refused_and_reported_until_it_is_upgraded_or_gone() {
    let mut peer = peer(ProtocolConfig::default());
    let Message::Hello(current) = hello("test") else { unreachable!() };
    let greet = |peer: &mut Peer, link: u64, name: &str, is_too_old: bool| {
        link_up(peer, link, name, None, now_at(0));
        receive(peer, link, 1, Message::Hello(Hello { is_too_old, ..current.clone() }), now_at(0));
        let status = peer.view().status();
        (status.peers_linked, status.too_old.len())
    };
    assert_eq!(greet(&mut peer, 0, "a", true), (0, 1));
    let goodbye = outputs(&mut peer).into_iter().find_map(|output| match output {
        Output::Send { frame: Frame { message: Message::Goodbye { detail, .. }, .. }, .. } => Some(detail),
        _ => None,
    });
    assert!(goodbye.is_some_and(|detail| detail.ends_with("upgrade it to 0.4.0 first")));
    assert_eq!(greet(&mut peer, 1, "b", true), (0, 2));
    assert_eq!(greet(&mut peer, 2, "a", false), (1, 1));
    peer.handle(now_at(600_000), Input::Tick);
    assert_eq!(peer.view().status().too_old, []);
}

#[test]
fn a_bootstrap_address_whose_peer_takes_no_link_says_why() {
    for (reason, detail) in [
        (GoodbyeReason::Full, "this peer has as many links as it takes"),
        (GoodbyeReason::Incompatible, "this is network 'other', the other side is of 'test'"),
        (GoodbyeReason::Unspecified, "hello.rows is 9, more than 8"),
    ] {
        let mut peer =
            peer(ProtocolConfig { bootstrap: vec![Address::new("boot:1")], ..ProtocolConfig::default() });
        let dial = first_dial(&mut peer);
        link_up(&mut peer, 0, "boot", dial, now_at(0));
        receive(&mut peer, 0, 1, Message::Goodbye { reason, detail: detail.into() }, now_at(1));
        peer.handle(now_at(2), Input::LinkDown { link: LinkId(0), reason: "closed".into() });
        let error = outputs(&mut peer).into_iter().find_map(|output| match output {
            Output::Event(Event::DialFailed { peer: None, error, .. }) => Some(error.to_string()),
            _ => None,
        });
        let error = error.expect("a dial that came to nothing");
        assert!(error.contains("boot:1") && error.ends_with(detail), "{error}");
        let seen = &peer.view().status().bootstrap[0];
        assert_eq!((seen.peer, seen.failures, &seen.last_error), (None, 1, &error));
        assert_no_dial_for(&mut peer, 10_000);
    }
}

fn pushes(outputs: &[Output]) -> usize {
    let push = |output: &&Output| {
        matches!(output, Output::Send { frame: Frame { message: Message::Push(_), .. }, .. })
    };
    outputs.iter().filter(push).count()
}

/// Answers verifications, writes and loads until there are no more; returns all outputs.
fn settle(peer: &mut Peer, now: Now) -> Vec<Output> {
    let mut all = Vec::new();
    loop {
        let new = outputs(peer);
        if new.is_empty() {
            return all;
        }
        for output in &new {
            match output {
                Output::Verify { op, .. } => {
                    peer.handle(now, Input::Verified { op: *op, verdict: Verdict::Valid });
                }
                Output::Persist { op, .. } => peer.handle(now, Input::Persisted { op: *op, result: Ok(()) }),
                Output::Load { op, .. } => {
                    let envelope = testing::envelope(1, 10);
                    let body = testing::push(1, 10).body;
                    let found = Some(Loaded::Envelope { envelope, body });
                    peer.handle(now, Input::Loaded { op: *op, found });
                }
                _ => {}
            }
        }
        all.extend(new);
    }
}

#[test]
fn a_head_serves_its_row_though_another_copy_came_first_and_only_once() {
    for held in [false, true] {
        let now = now_at(0);
        let mut peer = in_grid(60, now);
        let rows = peer.view().status().rows;
        assert!(rows > 1);
        let repaired = Push { hops: 0, ..testing::push(1, 10) };
        let as_head = Push { rows, head: true, hops: 1, ..testing::push(1, 10) };
        receive(&mut peer, 1, 2, repaired.into(), now);
        if held {
            assert_eq!(pushes(&settle(&mut peer, now)), 0);
        }
        receive(&mut peer, 2, 2, as_head.clone().into(), now);
        let sent = pushes(&settle(&mut peer, now));
        let own = grid::row(&peer.context.me, rows);
        let mates = peer.links.active().filter(|session| grid::row(&session.peer.id, rows) == own);
        let holders = [1, 2].map(|link| peer.links.get(LinkId(link)).map(|session| session.peer.id));
        let open = mates.filter(|session| !holders.contains(&Some(session.peer.id))).count();
        assert!(
            open > 0 && sent >= open && sent <= open + 1,
            "held: {held}, {sent} pushes to {open} of the row"
        );
        receive(&mut peer, 3, 2, as_head.into(), now);
        assert_eq!(pushes(&settle(&mut peer, now)), 0, "held: {held}");
    }
}

#[test]
fn a_round_that_only_sent_is_not_opened_again_at_once() {
    let now = now_at(0);
    let mut peer = linked_to("other", ProtocolConfig::default(), now);
    let id = PeerId::of_uri("spiffe://test/test/other");
    peer.sync.schedule.enqueue_first(id, RegisterKind::Open);
    Rounds::of(&mut peer).advance();
    let round = inspect(&mut peer, now).expect("the round opens").round;
    let wanted = vec![testing::envelope(1, 10).id()];
    receive(&mut peer, 0, 2, sync(round, Vec::new(), wanted, false), now);
    settle(&mut peer, now);
    peer.handle(now, Input::Tick);
    assert_eq!(inspect(&mut peer, now), None, "the other side may be unable to keep what it asked for");
}

fn summarize_empty_store(peer: &mut Peer, now: Now) {
    for output in outputs(peer) {
        if let Output::SummarizeRanges { op, queries, .. } = output {
            let detail = RangeDetail::Ids(Vec::<TxId>::new());
            let view = RangeView { fingerprint: Fingerprint::default(), detail };
            peer.handle(now, Input::RangesSummarized { op, views: vec![view; queries.len()] });
        }
    }
}

/// Answers the store queries of a round as an empty store; returns the `Sync` message that the peer then
/// sends.
fn inspect(peer: &mut Peer, now: Now) -> Option<Sync> {
    summarize_empty_store(peer, now);
    outputs(peer).into_iter().find_map(|output| match output {
        Output::Send { frame: Frame { message: Message::Sync(sync), .. }, .. } => Some(sync),
        _ => None,
    })
}

/// Answers the ping that a timeout has sent at this time, which shows that nothing is queued. Returns the
/// time afterwards.
fn answer_ping(peer: &mut Peer, sent_ms: u64) -> Now {
    let nonce = now_at(sent_ms).time.as_micros();
    receive(
        peer,
        0,
        0,
        Message::Pong { nonce, members: 0, clock: None, transactions: 0 },
        now_at(sent_ms + 10),
    );
    let later = now_at(sent_ms + 100);
    peer.handle(later, Input::Tick);
    later
}

#[test]
fn a_round_whose_frame_was_lost_is_retried_soon() {
    let now = now_at(0);
    let config = ProtocolConfig { sync_interval: Duration::from_secs(3600), ..ProtocolConfig::default() };
    let mut peer = linked_to("other", config, now);
    peer.sync.schedule.enqueue_first(PeerId::of_uri("spiffe://test/test/other"), RegisterKind::Open);
    Rounds::of(&mut peer).advance();
    let first = inspect(&mut peer, now).expect("the round opens").round;
    peer.handle(now_at(2_000), Input::Tick);
    let later = answer_ping(&mut peer, 2_000);
    let second = inspect(&mut peer, later).expect("another round opens").round;
    assert_ne!(first, second);
}

#[test]
fn a_peer_at_its_link_limit_does_not_dial() {
    let now = now_at(0);
    let bootstrap = vec![Address::new("boot:1")];
    let limits = LimitsSection { links_max: 1, ..LimitsSection::default() };
    let mut peer = peer(ProtocolConfig { bootstrap, limits, ..ProtocolConfig::default() });
    let dial = first_dial(&mut peer);
    link_up(&mut peer, 0, "other", None, now);
    link_up(&mut peer, 1, "boot", dial, now);
    peer.handle(now, Input::LinkDown { link: LinkId(1), reason: "full".into() });
    assert_no_dial_for(&mut peer, 1_000);
}

#[test]
fn a_peer_of_another_network_is_not_dialled_again_at_once() {
    let now = now_at(0);
    let mut peer =
        peer(ProtocolConfig { bootstrap: vec![Address::new("boot:1")], ..ProtocolConfig::default() });
    let dial = first_dial(&mut peer);
    link_up(&mut peer, 0, "boot", dial, now);
    receive(&mut peer, 0, 1, hello("other"), now);
    peer.handle(now, Input::LinkDown { link: LinkId(0), reason: "closed".into() });
    assert_no_dial_for(&mut peer, 10_000);
}

fn assert_no_dial_for(peer: &mut Peer, ms: u64) {
    for at in (0..ms).step_by(50) {
        peer.handle(now_at(at), Input::Tick);
        let dials = outputs(peer).into_iter().filter(|output| matches!(output, Output::Dial { .. })).count();
        assert_eq!(dials, 0, "after {at} ms");
    }
}

#[test]
fn a_held_back_transaction_is_not_requested_in_every_round() {
    let now = Now { time: Time::ZERO, wall: WallTime::from_unix_ms(1_000) };
    let mut peer = linked_to("other", ProtocolConfig::default(), now);
    receive(&mut peer, 0, 2, Push { hops: 0, ..testing::push(1, 10) }.into(), now);
    assert_eq!(
        peer.dissemination.intake.held_back.keys().map(|(_, id)| *id).collect::<Vec<_>>(),
        [testing::envelope(1, 10).id()]
    );
    outputs(&mut peer);
    assert_eq!(wanted_of(&mut peer, 3, testing::envelope(1, 10).id(), now), Some(Vec::new()));
}

#[test]
fn a_new_signature_has_a_later_date_also_if_the_transaction_is_dated_ahead() {
    let mut peer = peer(ProtocolConfig::default());
    let envelope = testing::envelope(1, 10);
    let key = envelope.key();
    let op = peer.durability.operations.begin(DurabilityOperation::Read(key.id), &mut peer.context);
    peer.durability.loaded(op, Some(Loaded::Untrusted { envelope, body: None }), &mut peer.context);
    let is_later = |output: &Output| matches!(output, Output::SignAgain { at, .. } if *at > key.published);
    assert!(outputs(&mut peer).iter().any(is_later));
}

/// The remote peer opens a round and lists this id. Returns the ids that the peer requests.
fn wanted_of(peer: &mut Peer, sequence: u64, id: TxId, now: Now) -> Option<Vec<TxId>> {
    let lower = SyncBound::MIN;
    let upper = SyncBound::MAX;
    let ranges = vec![SyncRange { lower, upper, content: SyncContent::Ids(vec![id]) }];
    receive(peer, 0, sequence, sync(7, ranges, Vec::new(), true), now);
    inspect(peer, now).map(|sync| sync.want)
}

#[test]
fn a_transaction_that_a_round_found_but_did_not_deliver_is_requested_by_id() {
    let now = now_at(0);
    let mut peer = linked_to("other", ProtocolConfig::default(), now);
    let id = testing::envelope(1, 10).id();
    assert_eq!(wanted_of(&mut peer, 2, id, now), Some(vec![id]));
    peer.handle(now_at(5_000), Input::Tick);
    answer_ping(&mut peer, 5_000);
    let asked = outputs(&mut peer).into_iter().find_map(|output| match output {
        Output::Send { frame: Frame { message: Message::Fetch { ids, .. }, .. }, .. } => Some(ids),
        _ => None,
    });
    assert_eq!(asked, Some(vec![id]));
}

#[test]
fn a_forged_record_is_evidence_against_its_sender() {
    let now = now_at(0);
    let mut peer = linked_to("liar", ProtocolConfig::default(), now);
    let records = vec![testing::record("victim", 1, 1)];
    receive(&mut peer, 0, 2, Message::Records { records, news: true, routed: false }, now);
    for output in outputs(&mut peer) {
        if let Output::Verify { op, .. } = output {
            peer.handle(now, Input::Verified { op, verdict: Verdict::Forged("no".into()) });
        }
    }
    let accused: Vec<PeerId> = outputs(&mut peer)
        .into_iter()
        .filter_map(|output| match output {
            Output::Event(Event::Evidence { peer, .. }) => Some(peer),
            _ => None,
        })
        .collect();
    assert_eq!(accused, [PeerId::of_uri("spiffe://test/test/liar")]);
}

/// How often a peer with 60 links requests records in the `watched` seconds after an hour without changes. At
/// the start of these seconds `lost` links end, and all others report a membership checksum that differs by
/// `more`.
fn requests_after_an_hour(watched: u64, lost: u64, more: u64) -> usize {
    let mut peer = in_grid(60, now_at(0));
    let mut asked = 0;
    for second in 1..3600 + watched {
        let now = now_at(second * 1000);
        let begins = second == 3600;
        if begins {
            for link in 0..lost {
                peer.handle(now, Input::LinkDown { link: LinkId(link), reason: "cut".into() });
            }
        }
        let members = peer.membership.directory.checksum().wrapping_add(if begins { more } else { 0 });
        for link in lost..60 {
            receive(
                &mut peer,
                link,
                0,
                Message::Pong { nonce: 0, members, clock: None, transactions: 0 },
                now,
            );
        }
        peer.handle(now, Input::Tick);
        let request = |output: &&Output| {
            matches!(
                output,
                Output::Send { frame: Frame { message: Message::RecordsRequest { .. }, .. }, .. }
            )
        };
        let new = outputs(&mut peer).iter().filter(request).count();
        asked += if second >= 3600 { new } else { 0 };
    }
    asked
}

#[test]
fn records_are_exchanged_at_once_when_links_become_few() {
    assert_eq!([5, 50].map(|lost| requests_after_an_hour(3, lost, 0)), [0, 2]);
}

#[test]
fn a_different_member_checksum_causes_an_exchange_within_seconds() {
    assert_eq!([0, 1].map(|more| requests_after_an_hour(15, 0, more)), [0, 1]);
}

#[test]
fn a_report_about_an_unknown_peer_is_echoed_once() {
    let now = now_at(0);
    let mut peer = in_grid(3, now);
    let missing = |name: &str| Missing { peer: PeerId::of_uri(name), incarnation: 1, sequence: 1 };
    let mut answers = |link| {
        let known = "spiffe://test/test/n2";
        receive(&mut peer, link, 0, Message::Missed { peers: vec![missing("unknown"), missing(known)] }, now);
        let mut answers = Vec::new();
        for output in outputs(&mut peer) {
            if let Output::Send { link, frame: Frame { message: Message::Missed { peers }, .. }, .. } = output
            {
                answers.push((link, peers));
            }
        }
        answers
    };
    assert_eq!(answers(0), [(LinkId(0), vec![missing("unknown")])]);
    assert_eq!(answers(1), [], "two that do not know it do not answer each other for ever");
}

#[test]
fn a_report_about_a_linked_peer_counts_when_the_link_is_closed_as_unused() {
    let is_suspected = |answers: bool| {
        let mut peer = in_grid(3, now_at(0));
        let missing = Missing::from(&*testing::record("n2", 1, 1));
        receive(&mut peer, 0, 0, Message::Missed { peers: vec![missing] }, now_at(100));
        if answers {
            let nothing = Message::Records { records: Vec::new(), news: false, routed: false };
            receive(&mut peer, 2, 0, nothing, now_at(200));
        }
        peer.links.retire(LinkId(2), GoodbyeReason::Unused, &mut peer.context);
        peer.handle(now_at(300), Input::LinkDown { link: LinkId(2), reason: "closed".into() });
        peer.membership.connector.dial_scheduler.contacts.is_suspected(&missing.peer)
    };
    assert_eq!([false, true].map(is_suspected), [true, false]);
}

#[test]
fn a_full_member_table_evicts_an_unlinked_member_and_reports_it() {
    let now = now_at(0);
    let mut peer = in_grid(3, now);
    let liar = PeerId::of_uri("liar");
    let records = (0..KNOWN_MEMBERS_MAX).map(|number| testing::record(&format!("s{number}"), 1, 1));
    peer.membership.insert_unverified(records, &liar, &mut peer.context);
    let full = peer.view().peers(now).len();
    let records = (0..20).map(|number| testing::record(&format!("new{number}"), 1, 1)).collect();
    receive(&mut peer, 1, 0, Message::Records { records, news: true, routed: false }, now);
    let outputs = settle(&mut peer, now);
    let left_out = |output: &&Output| matches!(output, Output::Event(Event::PeerLeft { uri, reason, .. }) if uri.contains("/s") && reason.contains("full"));
    assert_eq!((outputs.iter().filter(left_out).count(), peer.view().peers(now).len()), (20, full));
    let linked = (0..3)
        .filter(|number| peer.view().uri_of(&testing::record(&format!("n{number}"), 1, 1).peer).is_some());
    assert_eq!(linked.count(), 3);
}

#[test]
fn a_link_is_renewed_if_the_certificate_of_its_peer_changed_while_it_was_dialled() {
    let renewals = |ready_ms: u64| {
        let mut peer = peer(ProtocolConfig::default());
        let first = testing::record("other", 1, 1);
        let certificate = Bytes::from_static(b"renewed");
        let renewed = SignedRecord { certificate, ..SignedRecord::clone(&testing::record("other", 1, 2)) };
        let records = [first, Arc::new(renewed)].into_iter();
        peer.membership.insert_unverified(records, &PeerId::of_uri("another"), &mut peer.context);
        link_up(&mut peer, 1, "other", Some(OpId(99)), now_at(ready_ms));
        receive(&mut peer, 1, 1, hello("test"), now_at(ready_ms));
        let is_renewal = |output: &Output| matches!(output, Output::RenewLink { link: LinkId(1), certificate } if certificate == "renewed");
        outputs(&mut peer).into_iter().filter(is_renewal).count()
    };
    assert_eq!((renewals(500), renewals(60_000)), (1, 0));
}

#[test]
fn the_announcement_of_a_drain_is_ignored_if_gossip_has_brought_its_end_already() {
    let record = |sequence: u64, is_draining: bool| {
        let mut signed = SignedRecord::clone(&testing::record("other", 1, sequence));
        signed.record.keeping = Some(Keeping { is_draining, ..Keeping::default() });
        Arc::new(signed)
    };
    let is_draining_after = |sequence: u64| {
        let mut peer = linked_to("other", ProtocolConfig::default(), now_at(0));
        let resumed = std::iter::once(record(3, false));
        peer.membership.insert_unverified(resumed, &PeerId::of_uri("another"), &mut peer.context);
        let records = vec![record(sequence, true)];
        receive(&mut peer, 0, 2, Message::Records { records, news: true, routed: false }, now_at(0));
        peer.links.get(LinkId(0)).unwrap().holder.is_draining()
    };
    assert_eq!([2, 4].map(is_draining_after), [false, true]);
}

#[test]
fn a_backlog_is_downloaded_although_the_next_round_overtakes_its_first_transactions() {
    let now = now_at(0);
    let mut peer = peer(ProtocolConfig::default());
    link_up(&mut peer, 0, "shop", None, now);
    receive(&mut peer, 0, 1, hello("test"), now);
    outputs(&mut peer);
    let opening = |round, scope, content| {
        Message::Sync(Sync {
            round,
            ranges: vec![SyncRange { lower: SyncBound::MIN, upper: SyncBound::MAX, content }],
            scope,
            floor: WallTime::default(),
            want: Vec::new(),
            opening: true,
            partial: true,
        })
    };
    let ids: Vec<TxId> = (0..64).map(|number| TxId::from_bytes([number; 32])).collect();
    receive(&mut peer, 0, 2, opening(1, Scope::Open, SyncContent::Ids(ids.clone())), now);
    assert_eq!(inspect(&mut peer, now).expect("it answers").want, ids);

    receive(
        &mut peer,
        0,
        3,
        opening(2, Scope::Private, SyncContent::Fingerprint(Fingerprint::default())),
        now,
    );
    summarize_empty_store(&mut peer, now);
    let requests_page = |output: &Output| {
        matches!(output, Output::Send { frame: Frame { message: Message::Backlog(_), .. }, .. })
    };
    assert!(outputs(&mut peer).iter().any(requests_page));
}
