//! Tests the failover of a cursor with a pattern, between two real cursor services on simulated disks. Only
//! the first keeper is a member of all registers that the pattern matches. The later tests cover takeovers,
//! parked transactions and a keeper with a new disk.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use sorcha_peer_core::envelope::Header;
use sorcha_peer_core::event::RetentionLimits;
use sorcha_peer_core::headers::Headers;
use sorcha_peer_core::register::RegisterId;
use sorcha_peer_core::tree::Body;
use sorcha_peer_core::types::{Now, PeerId, Time, WallTime};
use sorcha_peer_cursors::failover::{ParkedEntry, ParkedState};
use sorcha_peer_cursors::{
    AfterResults, Batch, BatchResults, CursorError, CursorService, Event, Filter, Input, Members, Output,
    PeerHealth, RegisterRule, Reply, Request, RequestId, RetryPolicy, Start, Subscription, Take,
    WorkerReport,
};
use sorcha_peer_sim::cursor_host::CursorStorage;
use sorcha_peer_sim::disk::{Disk, Write, read_log};
use sorcha_peer_sim::register_set::decode_selection;
use sorcha_peer_sim::seal;
use sorcha_peer_wire::exchange_to_proto;
use sorcha_registers::wildcard::matches_pattern;

const CURSOR: &str = "office/sales";
const PATTERN: &str = "a.test/sales.*";
const BERLIN: (&str, RegisterId) = ("a.test/sales.berlin", RegisterId([7; 16]));
/// The outsider is no member of this register.
const PARIS: (&str, RegisterId) = ("a.test/sales.paris", RegisterId([8; 16]));
const WAGES: (&str, RegisterId) = ("a.test/wages", RegisterId([9; 16]));
const TILL: &str = "spiffe://a.test/sim/till";
const MEMBER: usize = 0;
const OUTSIDER: usize = 1;
const IDS: [PeerId; 2] = [PeerId::from_bytes([1; 32]), PeerId::from_bytes([2; 32])];
const TICK_MS: u64 = 100;

#[derive(Debug)]
struct SalesRule;

impl RegisterRule for SalesRule {
    fn matches(&self, register: &str, _: bool, _: WallTime) -> bool {
        matches_pattern(PATTERN, register)
    }

    fn matches_gap(&self, _: Option<&str>) -> bool {
        true
    }
}

struct Keepers {
    /// `None`: the keeper has crashed.
    services: [Option<CursorService>; 2],
    disks: [Disk; 2],
    now: Now,
    last_request: u64,
    reply: Option<Result<Reply, CursorError>>,
    /// All encoded messages to the outsider.
    sent_to_outsider: Vec<u8>,
}

impl Keepers {
    fn serving() -> Self {
        let mut keepers = Self {
            services: [None, None],
            disks: [Disk::default(), Disk::default()],
            now: Now { time: Time::ZERO, wall: WallTime::CLOCK_SET_MIN },
            last_request: 0,
            reply: None,
            sent_to_outsider: Vec::new(),
        };
        keepers.start(MEMBER);
        keepers.start(OUTSIDER);
        keepers.run(5);
        keepers
    }

    fn start(&mut self, keeper: usize) {
        self.services[keeper] = Some(CursorService::new(IDS[keeper], self.now.wall.as_unix_ms()));
        let health =
            PeerHealth { is_caught_up: true, knows_keeper: true, has_links: true, has_store_fault: false };
        self.handle(keeper, Input::Keepers(IDS.to_vec()));
        self.handle(keeper, Input::Health(health));
    }

    /// Passes an input to a keeper, and carries out all that follows from it without delay.
    fn handle(&mut self, keeper: usize, input: Input) {
        let now = self.now;
        let mut inputs = VecDeque::from([(keeper, input)]);
        while let Some((at, input)) = inputs.pop_front() {
            let Some(service) = &mut self.services[at] else { continue };
            let disk = &mut self.disks[at];
            service.handle(now, input, &CursorStorage { disk: &*disk, core: None, now });
            while let Some(output) = service.poll_output() {
                match output {
                    Output::Reply(_, reply) => self.reply = Some(reply),
                    Output::Read(operation, read) => {
                        inputs.push_back((at, Input::Read(operation, Ok(read_log(&disk.store, &read)))));
                    }
                    Output::Write(operation, name, write) => {
                        disk.write(Write::Cursor { operation: Some(operation), name, write });
                        disk.begin();
                        let (_, has_effect) = disk.commit().cursor_writes[0];
                        inputs.push_back((at, Input::Written(operation, Ok(has_effect))));
                    }
                    Output::Send(_, message) => {
                        if at == MEMBER {
                            self.sent_to_outsider.extend(exchange_to_proto(&message).encode_to_vec());
                        }
                        inputs.push_back((1 - at, Input::Message(IDS[at], message)));
                    }
                    Output::CheckDisclosure(_, mut registers) => {
                        registers.remove(&PARIS.1);
                        inputs.push_back((at, Input::Disclosable(vec![registers])));
                    }
                    Output::EndStream(..) | Output::HandedOver | Output::Notice(_) => {}
                }
            }
        }
    }

    fn tick(&mut self) {
        self.now.time = self.now.time + Duration::from_millis(TICK_MS);
        self.now.wall = WallTime::from_unix_ms(self.now.wall.as_unix_ms() + TICK_MS);
        self.handle(MEMBER, Input::Timeout);
        self.handle(OUTSIDER, Input::Timeout);
    }

    fn run(&mut self, seconds: u64) {
        for _ in 0..seconds * 1_000 / TICK_MS {
            self.tick();
        }
    }

    /// Stores a transaction of the till at the members of its register.
    fn publish(&mut self, (register, id): (&str, RegisterId), sequence: u64) {
        let body = Arc::new(Body::new(Bytes::new()));
        let header = Header {
            network: "sim".into(),
            origin: PeerId::of_uri(TILL),
            incarnation: WallTime::CLOCK_SET_MIN.as_unix_ms(),
            sequence,
            register: register.into(),
            private: Some(id),
            register_sequence: 0,
            published: self.now.wall,
            body_bytes: 0,
            body_root: body.root(),
            shared_key: None,
            headers: Headers::default(),
        };
        let envelope = seal::envelope(header, &seal::certificate(1, 2, TILL));
        for keeper in [MEMBER, OUTSIDER].into_iter().filter(|keeper| *keeper == MEMBER || id != PARIS.1) {
            let store = &mut self.disks[keeper].store;
            store.now = self.now.wall;
            store.insert((Arc::clone(&envelope), Some(Arc::clone(&body))));
            self.handle(keeper, Input::LogGrew);
        }
    }

    fn ask(&mut self, keeper: usize, request: Request) -> Result<Reply, CursorError> {
        self.last_request += 1;
        self.handle(
            keeper,
            Input::Request { id: RequestId(self.last_request), cursor: CURSOR.into(), request },
        );
        for _ in 0..60_000 / TICK_MS {
            if let Some(reply) = self.reply.take() {
                return reply;
            }
            self.tick();
        }
        panic!("keeper {keeper} does not reply");
    }

    fn take(&mut self, keeper: usize, takes_over: bool) -> Result<Batch, CursorError> {
        self.take_with(keeper, |subscription, _| subscription.takes_over = takes_over)
    }

    /// Asks for a batch, with a request that `adjust` has changed.
    fn take_with(
        &mut self,
        keeper: usize,
        adjust: impl FnOnce(&mut Subscription, &mut Take),
    ) -> Result<Batch, CursorError> {
        let selection = decode_selection(PATTERN.as_bytes(), &self.disks[keeper].store);
        let filter = Arc::new(Filter {
            requested: selection.labels.keys().cloned().collect(),
            selection,
            encoded: Bytes::from_static(PATTERN.as_bytes()),
            registers: Box::new(SalesRule),
            body_bytes_max: 0,
        });
        let mut subscription = Subscription {
            filter,
            start: Start::Earliest,
            takes_over: false,
            members: Members::All,
            wants_erasures: false,
        };
        let mut take = Take {
            max: 100,
            wait: Duration::from_secs(15),
            lease: Duration::from_secs(60),
            policy: RetryPolicy { park_after: 0, backoff: Duration::from_secs(1) },
            is_ordered: false,
            worker: None,
        };
        adjust(&mut subscription, &mut take);
        match self.ask(keeper, Request::Take(subscription, take))? {
            Reply::Batch(batch) => Ok(batch),
            other => panic!("unexpected {other:?}"),
        }
    }

    /// Acknowledges all that a keeper delivers, and returns each transaction's register and number.
    fn process(&mut self, keeper: usize, takes_over: bool) -> BTreeSet<String> {
        let mut delivered = BTreeSet::new();
        loop {
            let Batch { id, events, .. } = self.take(keeper, takes_over).expect("the keeper serves");
            let Some(batch) = id else { return delivered };
            for event in &events {
                let Event::Transaction { stored, .. } = event else { panic!("unexpected {event:?}") };
                let header = stored.envelope.header();
                assert!(
                    delivered.insert(describe(&header.register, header.sequence)),
                    "repeated: {header:?}"
                );
            }
            let results = BatchResults::Counts { processed: events.len(), failed: 0 };
            let settle =
                Request::Settle { batch, results, reason: String::new(), then: AfterResults::Continue };
            assert!(matches!(self.ask(keeper, settle), Ok(Reply::Settled(true))));
        }
    }

    /// For some seconds, tells the member's service that the outsider cannot serve all transactions.
    fn report_unserved(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.handle(MEMBER, Input::Unserved(vec![(CURSOR.into(), IDS[OUTSIDER])]));
            self.run(1);
        }
    }

    fn is_redirected(&mut self, from: usize) -> bool {
        matches!(self.take(from, false), Err(CursorError::ServedElsewhere { keeper, .. }) if keeper == IDS[1 - from])
    }
}

fn describe(register: &str, sequence: u64) -> String {
    format!("{register} {sequence}")
}

#[test]
fn a_pattern_neither_skips_nor_reveals_a_register_that_the_serving_keeper_lacks() {
    let mut keepers = Keepers::serving();
    for register in [PARIS, WAGES, BERLIN] {
        keepers.publish(register, 1);
    }
    assert_eq!(keepers.process(MEMBER, true), BTreeSet::from([describe(BERLIN.0, 1), describe(PARIS.0, 1)]));

    for register in [PARIS, WAGES, BERLIN] {
        keepers.publish(register, 2);
    }
    keepers.services[MEMBER] = None;
    keepers.run(5);
    assert_eq!(keepers.process(OUTSIDER, false), BTreeSet::from([describe(BERLIN.0, 2)]));

    keepers.start(MEMBER);
    keepers.run(5);
    keepers.report_unserved(5);
    assert!(keepers.is_redirected(MEMBER), "the outsider keeps the cursor for a while");
    keepers.report_unserved(7);
    assert!(keepers.is_redirected(OUTSIDER), "the member has claimed the cursor");
    assert_eq!(keepers.process(MEMBER, false), BTreeSet::from([describe(PARIS.0, 2)]));

    let was_sent = |part: &[u8]| keepers.sent_to_outsider.windows(part.len()).any(|window| window == part);
    assert!(was_sent(BERLIN.1.0.as_slice()));
    assert!(!was_sent(PARIS.1.0.as_slice()) && !was_sent(PARIS.0.as_bytes()));
}

#[test]
fn a_keeper_that_has_read_ahead_skips_what_the_previous_keeper_reports_later() {
    let mut keepers = Keepers::serving();
    for sequence in 1..=150 {
        keepers.publish(BERLIN, sequence);
    }
    assert_eq!(keepers.take(MEMBER, true).expect("the keeper serves").events.len(), 100);
    let rest = keepers.take(MEMBER, false).expect("the keeper serves");
    assert_eq!(rest.events.len(), 50);
    let settle = Request::Settle {
        batch: rest.id.expect("the batch has events"),
        results: BatchResults::Counts { processed: 50, failed: 0 },
        reason: String::new(),
        then: AfterResults::Continue,
    };
    assert!(matches!(keepers.ask(MEMBER, settle), Ok(Reply::Settled(true))));

    // No time has passed, so the outsider reads ahead before it learns of the acknowledgement.
    assert_eq!(keepers.take(OUTSIDER, true).expect("the keeper serves").events.len(), 100);
    keepers.run(1);
    assert_eq!(keepers.process(OUTSIDER, false), BTreeSet::new());
}

#[test]
fn a_takeover_from_a_running_keeper_does_not_repeat_what_is_acknowledged_there_afterwards() {
    let mut keepers = Keepers::serving();
    keepers.publish(BERLIN, 1);
    let held = keepers.take(OUTSIDER, true).expect("the keeper serves");
    keepers.publish(PARIS, 1);
    keepers.report_unserved(15);
    assert!(keepers.is_redirected(OUTSIDER), "the member has claimed the cursor");

    let settle = Request::Settle {
        batch: held.id.expect("the batch has events"),
        results: BatchResults::Counts { processed: 1, failed: 0 },
        reason: String::new(),
        then: AfterResults::Continue,
    };
    assert!(matches!(keepers.ask(OUTSIDER, settle), Ok(Reply::Settled(true))));
    assert_eq!(keepers.process(MEMBER, false), BTreeSet::from([describe(PARIS.0, 1)]));
}

#[test]
fn a_member_that_replaces_an_outsider_does_not_repeat_what_was_just_acknowledged_there() {
    let mut keepers = Keepers::serving();
    keepers.publish(BERLIN, 1);
    let held = keepers.take(OUTSIDER, true).expect("the keeper serves");
    let settle = Request::Settle {
        batch: held.id.expect("the batch has events"),
        results: BatchResults::Counts { processed: 1, failed: 0 },
        reason: String::new(),
        then: AfterResults::Continue,
    };
    assert!(matches!(keepers.ask(OUTSIDER, settle), Ok(Reply::Settled(true))));

    let members = Members::These(BTreeSet::from([IDS[MEMBER]]));
    let batch = keepers.take_with(MEMBER, |subscription, _| subscription.members = members);
    assert_eq!(batch.expect("the member serves").events.len(), 0);
}

#[test]
fn a_cursor_that_returns_waits_for_a_worker_whose_lease_ran_out_meanwhile() {
    let mut keepers = Keepers::serving();
    keepers.publish(BERLIN, 1);
    let running = keepers.take_with(MEMBER, |subscription, take| {
        subscription.takes_over = true;
        take.lease = Duration::from_secs(1);
        take.worker = Some(WorkerReport { name: "a".into(), slots: 1, free: 1, held: 0, problem: None });
    });
    assert_eq!(running.expect("the keeper serves").events.len(), 1);
    for keeper in [OUTSIDER, MEMBER] {
        let batch = keepers.take_with(keeper, |subscription, take| {
            subscription.takes_over = true;
            take.wait = Duration::from_millis(1500);
        });
        assert_eq!(batch.expect("the keeper serves").events.len(), 0, "keeper {keeper}");
    }
    assert_eq!(keepers.take(MEMBER, false).expect("the keeper serves").events.len(), 1, "the wait ends");
}

#[test]
fn a_retry_that_wins_against_a_drop_stays_with_the_worker_that_runs_it() {
    let mut keepers = Keepers::serving();
    let take_as = |keepers: &mut Keepers, name: &str| {
        let batch = keepers.take_with(MEMBER, |subscription, take| {
            subscription.takes_over = true;
            take.policy.park_after = 1;
            take.worker = Some(WorkerReport { name: name.into(), slots: 1, free: 1, held: 0, problem: None });
        });
        batch.expect("the keeper serves")
    };
    let fail = |keepers: &mut Keepers, batch: &Batch| {
        let settle = Request::Settle {
            batch: batch.id.expect("the batch has events"),
            results: BatchResults::Counts { processed: 0, failed: 1 },
            reason: String::new(),
            then: AfterResults::Continue,
        };
        assert!(matches!(keepers.ask(MEMBER, settle), Ok(Reply::Settled(true))));
    };
    keepers.publish(BERLIN, 1);
    let first = take_as(&mut keepers, "a");
    fail(&mut keepers, &first);
    let replica = keepers.disks[MEMBER].store.cursors.replica(CURSOR).expect("the cursor exists");
    let (id, entry) = replica.parked.present().next().expect("the transaction is parked");
    let set_state = |keepers: &mut Keepers, state: ParkedState| {
        let entries = vec![(*id, ParkedEntry { state, ..entry.clone() })];
        assert!(matches!(keepers.ask(MEMBER, Request::SetParked(entries)), Ok(Reply::Done)));
    };

    set_state(&mut keepers, ParkedState::Retrying);
    let running = take_as(&mut keepers, "a");
    assert_eq!(running.events.len(), 1);
    for state in [ParkedState::Gone, ParkedState::Retrying] {
        set_state(&mut keepers, state);
        assert_eq!(take_as(&mut keepers, "b").events.len(), 0, "{state:?}");
    }
    fail(&mut keepers, &running);
    let replica = keepers.disks[MEMBER].store.cursors.replica(CURSOR).expect("the cursor exists");
    let states: Vec<ParkedState> = replica.parked.present().map(|(_, entry)| entry.state).collect();
    assert_eq!(states, [ParkedState::Parked], "the worker's result counts for the second retry");
}

#[test]
fn a_lease_that_ends_at_the_previous_keeper_parks_nothing() {
    let mut keepers = Keepers::serving();
    keepers.publish(BERLIN, 1);
    let left_behind = keepers.take_with(OUTSIDER, |subscription, take| {
        subscription.takes_over = true;
        take.policy.park_after = 1;
        take.lease = Duration::from_secs(2);
    });
    assert_eq!(left_behind.expect("the keeper serves").events.len(), 1);
    assert_eq!(keepers.take(MEMBER, true).expect("the keeper serves").events.len(), 1);
    keepers.run(30);
    let replica = keepers.disks[MEMBER].store.cursors.replica(CURSOR).expect("the cursor exists");
    assert_eq!(replica.parked.present().count(), 0);
}

#[test]
fn a_gap_is_reported_although_the_serving_keeper_has_got_a_new_disk() {
    let mut keepers = Keepers::serving();
    assert_eq!(keepers.process(OUTSIDER, true), BTreeSet::new());
    keepers.services[OUTSIDER] = None;
    keepers.publish(BERLIN, 1);
    keepers.run(1);
    let expiry = [(BERLIN.1, keepers.now.wall)];
    let (_, removed) = keepers.disks[MEMBER].expire(&RetentionLimits::sparing_open(), &expiry);
    assert_eq!(removed.len(), 1);

    keepers.disks[OUTSIDER] = Disk::default();
    keepers.start(OUTSIDER);
    keepers.run(5);
    assert!(keepers.is_redirected(OUTSIDER), "the keeper that remembers the removal has claimed the cursor");
    let batch = keepers.take(MEMBER, false).expect("the keeper serves");
    assert!(matches!(batch.events[..], [Event::Gap(..)]), "{batch:?}");
}
