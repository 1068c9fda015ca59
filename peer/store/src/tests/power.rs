//! The power fails before each call that changes the disk, also while the store recovers from that. The store
//! then has all that it has acknowledged, has each unanswered change as a whole or not at all, and reports no
//! loss.

use std::collections::BTreeMap;
use std::sync::Arc;

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use sorcha_peer_core::event::{RetentionLimits, StoreFault};
use sorcha_peer_core::types::WallTime;
use sorcha_peer_core::types::bounds::{CHUNK_BYTES, PUSH_BODY_BYTES_MAX};

use super::faulty_disk::{FaultyDisk, Image, seeds, settings};
use super::{
    ALL, OTHER, TIMEOUT, Transaction, erase, id_of, private, submit, transaction, update, wait, with_header,
};
use crate::folder::Call;
use crate::log::register_record::RegisterRecord;
use crate::operation::WriteOperation;
use crate::{CursorState, Store, check};

const SEGMENT_ENTRIES: usize = 8;
const REGISTER: &str = "test/orders";
const ERASED_REGISTER: &str = "example.org/erased";
/// The recovery from one in so many images is interrupted too.
const RECOVERY_INTERVAL: usize = 60;

/// What readers see of each transaction, cursor and register.
type Facts = BTreeMap<String, String>;

enum Step {
    /// One group of transactions, each with its idempotency key.
    Submit(Vec<(Transaction, String)>),
    Acknowledge,
    /// The last valid sequence of the other origin in the private register.
    Declare(u64),
    EmptyOutbox,
    ExpireBefore(u64),
    Erase(Transaction),
    Seal,
    Compact,
}

fn plan_steps(seed: u64) -> Vec<Step> {
    let mut rng = StdRng::seed_from_u64(seed);
    let mut number = 0;
    let mut group = |count: usize| {
        let sizes = [10, 10, 900, 3000, PUSH_BODY_BYTES_MAX + 1];
        let next = |_| {
            number += 1;
            let size = if number == 6 { CHUNK_BYTES + 1 } else { sizes[rng.random_range(0..sizes.len())] };
            let key = if rng.random_bool(0.5) { format!("key {number}") } else { String::new() };
            (transaction(number, number, vec![number as u8; size]), key)
        };
        Step::Submit((0..count).map(next).collect())
    };
    let members = [1, 2, 4].map(|number| (private(REGISTER, OTHER, number, 100 + number), String::new()));
    let erased = with_header(transaction(100, 100, vec![100; 5000]), |header| {
        header.register = ERASED_REGISTER.to_owned();
        header.private = Some(id_of(ERASED_REGISTER));
    });
    vec![
        group(1),
        group(3),
        Step::Declare(ALL),
        Step::Submit(members.into()),
        Step::Acknowledge,
        group(4),
        Step::Declare(1),
        Step::EmptyOutbox,
        Step::Submit(vec![(erased.clone(), String::new())]),
        group(3),
        Step::Seal,
        Step::ExpireBefore(7),
        Step::Compact,
        Step::Declare(ALL),
        Step::Erase(erased),
        group(3),
        Step::Acknowledge,
        Step::ExpireBefore(11),
        Step::Compact,
        group(2),
    ]
}

fn run_step(store: &Store, step: &Step) {
    match step {
        Step::Submit(group) => {
            let gathering = store.gather();
            let answers: Vec<_> = group.iter().map(|(one, key)| submit(store, one.clone(), key)).collect();
            drop(gathering);
            for answer in answers {
                answer.recv_timeout(TIMEOUT).expect("an answer comes").expect("durable");
            }
        }
        Step::Acknowledge => {
            let head = *store.head().borrow();
            let state = CursorState { position: head - 3, ahead: [(head, head)].into() };
            let operation = WriteOperation::Acknowledge { name: "billing".to_owned(), state, filter: None };
            store.shared.write(operation).expect("durable");
        }
        Step::Declare(last) => {
            wait(|reply| store.save_register(Arc::new(update(REGISTER, &[(OTHER, *last)])), reply));
        }
        Step::EmptyOutbox => {
            let outbox = wait(|reply| store.list_outbox(100, reply));
            store.remove_from_outbox(outbox.oldest.iter().map(|item| item.key).collect());
            assert_eq!(wait(|reply| store.list_outbox(100, reply)).len, 0);
        }
        Step::ExpireBefore(ms) => {
            let before = WallTime::from_unix_ms(*ms);
            let keep_from = WallTime::from_unix_ms(u64::MAX);
            let limits =
                RetentionLimits { before, bytes_max: u64::MAX, keep_from, ..RetentionLimits::default() };
            assert!(wait(|reply| store.apply_retention(limits, Vec::new(), reply)).removed > 0);
        }
        Step::Erase((envelope, _)) => {
            assert!(wait(|reply| erase(store, id_of(ERASED_REGISTER), envelope.id(), reply)));
        }
        Step::Seal => drop(store.shared.write(WriteOperation::Seal).expect("sealed")),
        Step::Compact => store.compact().expect("compacted"),
    }
}

fn observe(store: &Store, steps: &[Step]) -> Result<Facts, StoreFault> {
    let mut facts = Facts::new();
    let outbox = wait(|reply| store.list_outbox(100, reply));
    let groups =
        steps.iter().filter_map(|step| if let Step::Submit(group) = step { Some(group) } else { None });
    for ((envelope, body), key) in groups.flatten() {
        let id = envelope.id();
        let header = envelope.header();
        let stored = store.transaction(&id)?;
        let found = store.body(&id)?;
        assert!(stored.as_ref().is_none_or(|stored| stored.envelope == *envelope), "a wrong envelope");
        assert!(found.as_ref().is_none_or(|found| found == body.bytes()), "a wrong body");
        let position = stored.map(|stored| stored.position);
        let has_body = found.is_some();
        let has_key = store.find_idempotency_keys(&[key])? == [Some(id)];
        let is_in_outbox = outbox.oldest.iter().any(|item| item.key.id == id);
        let fact = format!("position {position:?}, body {has_body}, key {has_key}, outbox {is_in_outbox}");
        facts.insert(format!("transaction {} of {}", header.sequence, header.register), fact);
    }
    facts.insert("the cursor".to_owned(), format!("{:?}", store.cursor_state("billing")?));
    let contents = store.shared.contents.lock();
    let registers = contents.state.registers.records().filter_map(RegisterRecord::to_update);
    let last_valid: Vec<_> = registers.map(|register| register.last_valid).collect();
    facts.insert("the register".to_owned(), format!("{last_valid:?}"));
    Ok(facts)
}

/// A workload that has run.
struct History {
    steps: Vec<Step>,
    /// Before each step, and twice after the last.
    facts: Vec<Facts>,
    /// Each with the number of steps that were answered before the power failed.
    images: Vec<(usize, Image)>,
}

impl History {
    fn record(steps: Vec<Step>, seed: u64, omitted_sync: Option<(Call, &'static str)>) -> Self {
        let disk = FaultyDisk::empty(seed);
        disk.control(|controls| (controls.image_label, controls.omitted_sync) = (Some(0), omitted_sync));
        let store = disk.open(&settings(SEGMENT_ENTRIES)).expect("the store opens");
        let mut facts = vec![observe(&store, &steps).expect("readable")];
        for step in &steps {
            run_step(&store, step);
            disk.control(|controls| controls.image_label = Some(facts.len()));
            facts.push(observe(&store, &steps).expect("readable"));
        }
        store.close();
        facts.extend(facts.last().cloned());
        Self { steps, facts, images: disk.control(|controls| std::mem::take(&mut controls.images)) }
    }

    /// Starts a store on an image, and says what is wrong with it. Returns the images of that start if it
    /// `is_interrupted`.
    fn recover(
        &self,
        (step, image): &(usize, Image),
        is_interrupted: bool,
    ) -> Result<Vec<(usize, Image)>, String> {
        let disk = FaultyDisk::over(image.restore(), *step as u64);
        disk.control(|controls| controls.image_label = is_interrupted.then_some(*step));
        let store = disk.open(&settings(SEGMENT_ENTRIES)).map_err(|error| error.to_string())?;
        let found = store.compact().and_then(|()| observe(&store, &self.steps));
        store.close();
        let found = found.map_err(|fault| fault.to_string())?;
        for (subject, fact) in &found {
            let before = &self.facts[*step][subject];
            let after = &self.facts[step + 1][subject];
            if fact != before && fact != after {
                return Err(format!("{subject} has ({fact}), neither ({before}) nor ({after})"));
            }
        }
        if found["the register"] != self.facts[*step]["the register"] && found != self.facts[step + 1] {
            return Err("the declarations are stored without all that they change".to_owned());
        }
        if store.stats().damaged > 0 {
            return Err(format!("{} transactions are reported as lost", store.stats().damaged));
        }
        match check(disk.path()).map_err(|error| error.to_string())?.faults.first() {
            Some(fault) => Err(format!("the check finds that {}", fault.message)),
            None => Ok(disk.control(|controls| std::mem::take(&mut controls.images))),
        }
    }
}

fn describe((step, image): &(usize, Image)) -> String {
    let files: Vec<_> = image.0.iter().map(|(name, bytes)| format!("{name} {}", bytes.len())).collect();
    format!("step {step}, files {files:#?}")
}

#[test]
fn no_power_failure_loses_what_was_acknowledged_or_is_reported_as_damage() {
    for seed in seeds(2) {
        let history = History::record(plan_steps(seed), seed, None);
        assert!(history.images.len() > 100, "only {} calls were seen", history.images.len());
        for (number, first) in (seed as usize * 7..).zip(&history.images) {
            let recovered = history.recover(first, number % RECOVERY_INTERVAL == RECOVERY_INTERVAL / 2);
            for second in
                recovered.unwrap_or_else(|fault| panic!("seed {seed}: {fault}; {}", describe(first)))
            {
                if let Err(fault) = history.recover(&second, false) {
                    panic!("seed {seed}: {fault}; first {}; then {}", describe(first), describe(&second));
                }
            }
        }
    }
}

#[test]
fn transactions_that_become_valid_again_outlast_a_power_failure() {
    for seed in seeds(12) {
        let members = (1..=4).map(|number| (private(REGISTER, OTHER, number, number), String::new()));
        let steps =
            vec![Step::Declare(ALL), Step::Submit(members.collect()), Step::Declare(1), Step::Declare(ALL)];
        let history = History::record(steps, seed, None);
        for image in history.images.iter().filter(|(step, _)| *step == 3) {
            history.recover(image, false).unwrap_or_else(|fault| panic!("seed {seed}: {fault}"));
            let disk = FaultyDisk::over(image.1.restore(), seed);
            let store = disk.open(&settings(SEGMENT_ENTRIES)).expect("the store opens");
            run_step(&store, &Step::Declare(ALL));
            assert_eq!(store.stats().transactions, 4, "seed {seed}");
            store.close();
        }
    }
}

#[test]
fn the_power_failures_catch_an_omitted_sync() {
    for omitted in [(Call::Sync, ".log"), (Call::Sync, ".snapshot"), (Call::SyncFolder, "")] {
        let history = History::record(plan_steps(0), 0, Some(omitted));
        let is_caught = history.images.iter().rev().any(|image| history.recover(image, false).is_err());
        assert!(is_caught, "no power failure has noticed that {omitted:?} does nothing");
    }
}
