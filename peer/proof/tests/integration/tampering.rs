//! Changes, drops, reorders and doubles random parts of an export, and compares the verdict with a model.

use std::collections::{BTreeMap, BTreeSet};

use rand::rngs::StdRng;
use rand::seq::{IndexedRandom as _, SliceRandom as _};
use rand::{RngExt as _, SeedableRng as _};
use serde_json::{Map, Value};
use sorcha_peer_core::headers::Headers;
use sorcha_peer_core::types::WallTime;

use crate::support::{DAY_MS, Origin, SALES, SHOP, START_MS, Verdict, create_authority, edit, judge};

const SEEDS: u64 = 500;
/// Numbers of each start in each register.
const NUMBERS: u64 = 8;

/// The index of an origin, one of its starts, and a register.
type Series = (usize, u64, &'static str);

/// A line, and what the model knows of it.
#[derive(Clone)]
struct Line {
    text: String,
    series: Series,
    number: u64,
    has_body: bool,
    is_changed: bool,
}

/// An export of two starts of two origins, in an open and a private register.
fn write_export(origins: &[Origin], rng: &mut StdRng) -> Vec<Line> {
    let mut lines = Vec::new();
    for (index, origin) in origins.iter().enumerate() {
        for (start, register) in [(0, SALES), (0, "news"), (1, SALES), (1, "news")] {
            let draft = |number| {
                let length = *[0, 9, 9, 200, 200, 200, 200, 17_000].choose(rng).expect("lengths");
                let letters = if rng.random() { b' '..=b'~' } else { 0..=255 };
                let body: Vec<u8> = (0..length).map(|_| rng.random_range(letters.clone())).collect();
                let mut draft = origin.draft(register, number, body);
                draft.header.incarnation += start;
                if rng.random() {
                    draft.header.headers =
                        Headers::new([("till", format!("Zo\u{eb} {number}"))]).expect("valid");
                }
                draft.again =
                    rng.random_ratio(1, 5).then(|| WallTime::from_unix_ms(START_MS + DAY_MS + number));
                draft.body.take_if(|_| register == SALES && rng.random_ratio(1, 5));
                draft
            };
            let drafts: Vec<_> = (1..=NUMBERS).map(draft).collect();
            let texts = drafts.chunks(rng.random_range(1..=7)).flat_map(|batch| origin.sign(batch));
            lines.extend(texts.zip(&drafts).zip(1..).map(|((text, draft), number)| Line {
                text,
                series: (index, start, register),
                number,
                has_body: draft.body.is_some(),
                is_changed: false,
            }));
        }
    }
    lines
}

/// Changes one character or one field of a line. `other` is another line, whose fields it may get.
fn change(text: &str, other: &str, rng: &mut StdRng) -> String {
    let other: Map<String, Value> = serde_json::from_str(other).expect("an object");
    let (name, value) = other.into_iter().collect::<Vec<_>>().choose(rng).expect("fields").clone();
    // Most of a long line is its body, so half of the changes go to the other fields.
    let end = if rng.random() { text.len() } else { text.len().min(1500) };
    let at = rng.random_range(0..end);
    let letter = char::from(rng.random_range(b' '..=b'~'));
    match rng.random_range(0..9) {
        0..3 => format!("{}{letter}{}", &text[..at], &text[at + 1..]),
        3 => format!("{}{}", &text[..at], &text[at + 1..]),
        4 => text[..=at].to_owned(),
        5 => edit(text, |fields| drop(fields.remove(&name))),
        6 => format!("{{\"{name}\":{value},{}", &text[1..]),
        _ => edit(text, |fields| drop(fields.insert(name, value))),
    }
}

fn tamper(export: &[Line], rng: &mut StdRng) -> Vec<Line> {
    let mut lines = export.to_vec();
    for _ in 0..rng.random_range(1..=4) {
        let at = rng.random_range(0..lines.len());
        let part = at..lines.len().min(at + rng.random_range(1..=5));
        match rng.random_range(0..6) {
            0 => drop(lines.drain(part)),
            1 => lines.shuffle(rng),
            2 => {
                let doubled = lines[part].to_vec();
                let to = rng.random_range(0..=lines.len());
                lines.splice(to..to, doubled);
            }
            _ if lines[at].is_changed => {}
            _ => {
                let line = &mut lines[at];
                let text = change(&line.text, &export.choose(rng).expect("lines").text, rng);
                // Another spelling of the same values is no change, but a repeated field is.
                let parse = |text: &str| serde_json::from_str::<Value>(text).ok();
                line.is_changed = parse(&text) != parse(&line.text)
                    || text.ends_with(&line.text[1..]) && text.len() > line.text.len();
                if line.is_changed {
                    line.text = text;
                }
            }
        }
    }
    lines
}

fn predict(lines: &[Line]) -> Verdict {
    let mut verdict = Verdict::default();
    let mut numbers = BTreeMap::<Series, BTreeSet<u64>>::new();
    for (place, line) in (1..).zip(lines) {
        if line.is_changed || !numbers.entry(line.series).or_default().insert(line.number) {
            verdict.invalid_lines.push(place);
        } else if !line.has_body {
            verdict.lines_without_body.push(place);
        }
    }
    for ((.., register), held) in &numbers {
        let between = *held.first().expect("a number")..*held.last().expect("a number");
        let missing = between.filter(|number| !held.contains(number));
        verdict.missing_numbers.extend(missing.map(|number| ((*register).to_owned(), number)));
    }
    verdict.missing_numbers.sort();
    verdict.accepted = verdict.invalid_lines.is_empty() && verdict.missing_numbers.is_empty();
    verdict
}

#[test]
fn every_change_and_every_drop_between_two_numbers_is_named() {
    let authority = create_authority("acme");
    let origins = [SHOP, "spiffe://acme/acme/shop-3"].map(|uri| Origin::certify(&authority, uri, 0));
    let export = write_export(&origins, &mut StdRng::seed_from_u64(0));
    let check = |lines: &[Line], case: &str| {
        let texts: Vec<String> = lines.iter().map(|line| line.text.clone()).collect();
        let verdict = judge(&texts, authority.certificate_pem(), &[]);
        let changed: Vec<_> = lines.iter().filter(|line| line.is_changed).map(|line| &line.text).collect();
        assert_eq!(verdict, predict(lines), "{case}: {changed:?}");
        verdict
    };
    assert!(check(&export, "unchanged").accepted);
    let seeds = sorcha_test_size::scale(SEEDS);
    let verdicts: Vec<Verdict> = (1..=seeds)
        .map(|seed| check(&tamper(&export, &mut StdRng::seed_from_u64(seed)), &format!("seed {seed}")))
        .collect();
    assert!(verdicts.iter().any(|verdict| verdict.accepted));
    assert!(verdicts.iter().any(|verdict| !verdict.accepted && verdict.invalid_lines.is_empty()));
    assert!(verdicts.iter().any(|verdict| !verdict.accepted && verdict.missing_numbers.is_empty()));
}
