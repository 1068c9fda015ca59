//! Writes and checks proto/vectors/export.json, the test vectors of docs/reference/signed-export.md.

#[path = "../../../../proto/vectors/support.rs"]
mod stored;

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use sorcha_peer_core::headers::Headers;
use sorcha_peer_core::register::RegisterId;
use sorcha_peer_core::shared_key::SharedKey;
use sorcha_peer_core::types::bounds::CHUNK_BYTES;
use sorcha_peer_core::types::{PeerId, WallTime};

use crate::support::{DAY_MS, Draft, Origin, SALES, SHOP, START_MS, Verdict, create_authority, edit, judge};

const ABOUT: &str = "Signed exports, as docs/reference/signed-export.md specifies them. A case names the `lines` of its file, the \
    `roots` that the verifier trusts, and the `keys` that it pins for a peer. Lines are counted from 1.";

/// The parts that differ in each run, by their names.
#[derive(Default, Serialize, Deserialize)]
struct Material {
    roots: BTreeMap<String, String>,
    keys: BTreeMap<String, String>,
    lines: BTreeMap<String, String>,
}

impl Material {
    fn add(&mut self, name: &str, line: String) {
        self.lines.insert(name.to_owned(), line);
    }

    /// Adds a copy of the line `original` with another value in one field; `None` removes the field.
    fn add_edited(&mut self, name: &str, original: &str, field: &str, value: Option<Value>) {
        let line = edit(&self.lines[original], |fields| {
            fields.remove(field);
            fields.extend(value.map(|value| (field.to_owned(), value)));
        });
        self.add(name, line);
    }

    fn field(&self, line: &str, field: &str) -> Value {
        serde_json::from_str::<Value>(&self.lines[line]).expect("JSON")[field].clone()
    }

    fn names(&self) -> Vec<&String> {
        self.roots.keys().chain(self.keys.keys()).chain(self.lines.keys()).collect()
    }
}

fn make_material() -> Material {
    let mut made = Material::default();
    let [acme, next, bank, stranger] = ["acme", "acme", "bank", "acme"].map(create_authority);
    for (name, authority) in [("acme", &acme), ("acme-next", &next), ("bank", &bank)] {
        made.roots.insert(name.to_owned(), authority.certificate_pem().to_owned());
    }
    let shop = Origin::certify(&acme, SHOP, 0);
    let renewed = Origin::certify(&acme, SHOP, 40);
    made.keys = [("first".to_owned(), shop.key()), ("renewed".to_owned(), renewed.key())].into();
    let sale =
        |origin: &Origin, number: u64| origin.draft(SALES, number, format!("{{\"cents\":{number}00}}"));
    let changed = |mut draft: Draft, change: &dyn Fn(&mut Draft)| {
        change(&mut draft);
        draft
    };

    let mut batch = Vec::from_iter((1..=5).map(|number| sale(&shop, number)));
    batch[1].header.headers =
        Headers::new([("content-type", "application/json"), ("till", "Zo\u{eb}: 1")]).expect("valid");
    batch[2].body = None;
    batch[3].header.shared_key =
        Some(SharedKey { hash: [9; 16], peers: "shop-2,shop-3".into(), submitted: None });
    for (number, line) in (1..).zip(shop.sign(&batch)) {
        made.add(&format!("sale-{number}"), line);
    }
    let large = Vec::from_iter((0..=2 * CHUNK_BYTES).map(|at| (at % 251) as u8));
    made.add("large-6", shop.sign_one(shop.draft(SALES, 6, large)));
    made.add("empty-7", shop.sign_one(shop.draft(SALES, 7, "")));
    let again =
        |number| Draft { again: Some(WallTime::from_unix_ms(START_MS + 41 * DAY_MS)), ..sale(&shop, number) };
    made.add("again-8", renewed.sign_one(again(8)));
    made.add("again-9", renewed.sign(&[again(9), sale(&renewed, 10)]).remove(0));
    made.add("renewed-10", renewed.sign_one(sale(&renewed, 10)));
    let under_next = Origin::certify(&next, SHOP, 80);
    made.add("next-root-11", under_next.sign_one(sale(&under_next, 11)));
    made.add("restarted-3", shop.sign_one(changed(sale(&shop, 3), &|draft| draft.header.incarnation += 1)));
    let namesake = changed(sale(&shop, 3), &|draft| draft.header.private = Some(RegisterId([1; 16])));
    made.add("namesake-3", shop.sign_one(namesake));
    made.add("second-1", shop.sign_one(shop.draft(SALES, 1, "another sale")));
    for number in 1..=3 {
        made.add(
            &format!("news-{number}"),
            shop.sign_one(shop.draft("news", number, "Gr\u{fc}\u{df}e \u{1f600}\n")),
        );
    }
    for number in [4, 6] {
        let draft = changed(shop.draft("notes", number, "note"), &|draft| draft.header.register_sequence = 0);
        made.add(&format!("unnumbered-{number}"), shop.sign_one(draft));
    }
    let partner = Origin::certify(&bank, "spiffe://bank/acme/shop-2", 0);
    made.add("partner-3", partner.sign_one(sale(&partner, 3)));

    let forger = Origin::certify(&stranger, SHOP, 0);
    made.add("unknown-root", forger.sign_one(sale(&forger, 1)));
    made.add("not-yet-valid", renewed.sign_one(sale(&shop, 1)));
    let last_valid_ms = START_MS + 30 * DAY_MS + 999;
    for (name, at) in [("last-moment", last_valid_ms), ("expired", last_valid_ms + 1)] {
        made.add(
            name,
            shop.sign_one(changed(sale(&shop, 1), &|draft| {
                draft.header.published = WallTime::from_unix_ms(at);
            })),
        );
    }
    let other_origin = PeerId::of_uri("spiffe://acme/acme/shop-3");
    made.add(
        "other-origin",
        shop.sign_one(changed(sale(&shop, 1), &|draft| draft.header.origin = other_origin)),
    );
    made.add(
        "other-network",
        shop.sign_one(changed(sale(&shop, 1), &|draft| draft.header.network = "test".into())),
    );
    made.add("open-erased", shop.sign_one(Draft { body: None, ..shop.draft("news", 1, "news") }));
    add_edited_lines(&mut made);
    made
}

fn add_edited_lines(made: &mut Material) {
    let mut moved =
        STANDARD.decode(made.field("sale-1", "signature").as_str().expect("text")).expect("base64");
    // The low byte of the index.
    moved[4] = 1;
    for (name, original, field, value) in [
        ("changed-text", "sale-2", "text", Some(json!("{\"cents\":900}"))),
        ("changed-id", "sale-1", "id", Some(made.field("sale-2", "id"))),
        ("changed-register", "sale-1", "register", Some(json!("acme/refunds"))),
        ("changed-origin", "sale-1", "origin", Some(json!("spiffe://acme/acme/shop-3"))),
        ("changed-incarnation", "sale-1", "incarnation", Some(json!(1))),
        ("changed-sequence", "sale-1", "sequence", Some(json!(2))),
        ("changed-time", "sale-1", "publishedUnixMs", Some(json!(START_MS))),
        ("changed-length", "sale-3", "bodyBytes", Some(json!(0))),
        ("changed-private", "sale-1", "private", Some(json!(false))),
        ("changed-headers", "sale-2", "headers", None),
        ("changed-again", "again-8", "againUnixMs", Some(json!(START_MS + 42 * DAY_MS))),
        ("changed-index", "sale-1", "signature", Some(json!(STANDARD.encode(moved)))),
        ("changed-signature", "news-1", "signature", Some(made.field("news-2", "signature"))),
        ("unknown-field", "sale-1", "approved", Some(json!(true))),
        ("null-field", "sale-1", "body", Some(Value::Null)),
        ("wrong-type", "sale-1", "sequence", Some(json!(true))),
        ("no-signature", "sale-1", "signature", None),
        ("no-body", "sale-1", "text", None),
        ("erased-with-body", "sale-1", "erased", Some(json!(true))),
    ] {
        made.add_edited(name, original, field, value);
    }
    made.add("repeated-field", made.lines["sale-1"].replacen('{', r#"{"text":"other","#, 1));
    made.add(
        "repeated-header",
        made.lines["sale-2"].replacen(r#""headers":{"#, r#""headers":{"till":"2","#, 1),
    );
    made.add("cut-off", made.lines["sale-1"][..100].to_owned());
    let as_base64 = edit(&made.lines["sale-1"], |fields| {
        let text = fields.remove("text").expect("a text");
        fields.insert("body".to_owned(), STANDARD.encode(text.as_str().expect("a text")).into());
    });
    // The last letter of this body has four bits that belong to no byte.
    made.add("loose-base64", as_base64.replace("fQ==\"", "fR==\""));
    made.add("respelt-1", as_base64);
}

#[derive(Serialize)]
struct Case {
    about: &'static str,
    lines: Vec<&'static str>,
    roots: Vec<&'static str>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pins: BTreeMap<&'static str, &'static str>,
    #[serde(flatten)]
    verdict: Verdict,
}

impl Case {
    /// An accepted file. `lines` are names with blanks between them.
    fn new(about: &'static str, lines: &'static str) -> Self {
        let verdict = Verdict { accepted: true, ..Verdict::default() };
        Self {
            about,
            lines: lines.split_whitespace().collect(),
            roots: vec!["acme"],
            pins: BTreeMap::new(),
            verdict,
        }
    }

    fn trusting(mut self, root: &'static str) -> Self {
        self.roots.push(root);
        self
    }

    fn pinning(mut self, peer: &'static str, key: &'static str) -> Self {
        self.pins.insert(peer, key);
        self
    }

    fn without_body(mut self, line: u64) -> Self {
        self.verdict.lines_without_body.push(line);
        self
    }

    fn invalid(mut self, lines: impl IntoIterator<Item = u64>) -> Self {
        self.verdict.invalid_lines.extend(lines);
        self.verdict.accepted = false;
        self
    }

    fn missing(mut self, register: &str, number: u64) -> Self {
        self.verdict.missing_numbers.push((register.to_owned(), number));
        self.verdict.accepted = false;
        self
    }

    fn all_invalid(self) -> Self {
        let count = self.lines.len() as u64;
        self.invalid(1..=count)
    }

    fn check(&self, material: &Material) {
        let lines: Vec<String> = self.lines.iter().map(|name| material.lines[*name].clone()).collect();
        let roots: String = self.roots.iter().map(|name| material.roots[*name].as_str()).collect();
        let pins = Vec::from_iter(
            self.pins.iter().map(|(peer, key)| format!("--pin={peer}={}", material.keys[*key])),
        );
        assert_eq!(judge(&lines, &roots, &pins), self.verdict, "{}", self.about);
    }
}

fn list_cases() -> Vec<Case> {
    vec![
        Case::new("a batch with headers and an erased body", "sale-1 sale-2 sale-3 sale-4 sale-5").without_body(3),
        Case::new("one transaction of a batch", "sale-5"),
        Case::new("single signatures over a body of three chunks and an empty one", "large-6 empty-7"),
        Case::new("republished alone and in a batch, under a renewed certificate", "empty-7 again-8 again-9 renewed-10"),
        Case::new("a replaced root", "renewed-10 next-root-11").trusting("acme-next"),
        Case::new("a replaced root that is not trusted", "renewed-10 next-root-11").invalid([2]),
        Case::new("the last millisecond of a certificate", "last-moment"),
        Case::new("another order of fields, and a text in base64", "respelt-1"),
        Case::new("any order of lines", "sale-5 sale-1 sale-4 sale-2 sale-3").without_body(5),
        Case::new("an open register is numbered by register_sequence", "news-1 news-2 news-3"),
        Case::new("each start, origin and register id is numbered by itself", "sale-1 restarted-3 partner-3 namesake-3 news-3")
            .trusting("bank"),
        Case::new("transactions without a number in their register", "unnumbered-4 unnumbered-6"),
        Case::new("a pinned key", "sale-1").pinning(SHOP, "first"),
        Case::new("a certified key that is not pinned", "empty-7 again-8").pinning(SHOP, "first").invalid([2]),
        Case::new("a peer without a pin", "sale-1 partner-3").trusting("bank").pinning(SHOP, "first").invalid([2]),
        Case::new("no lines", "").invalid([]),
        Case::new("dropped lines", "sale-1 sale-4 news-1 news-3").missing(SALES, 2).missing(SALES, 3).missing("news", 2),
        Case::new("a changed body leaves its number missing", "sale-1 changed-text sale-3")
            .invalid([2])
            .missing(SALES, 2)
            .without_body(3),
        Case::new("a doubled line, and two transactions with one number", "sale-1 sale-1 second-1").invalid([2, 3]),
        Case::new("a doubled line without a number in its register", "unnumbered-4 unnumbered-4").invalid([2]),
        Case::new("certificates that do not hold", "unknown-root partner-3 not-yet-valid expired").all_invalid(),
        Case::new("headers that name another signer", "other-origin other-network").all_invalid(),
        Case::new("signatures that do not match", "changed-again changed-index changed-signature").all_invalid(),
        Case::new(
            "fields that differ from the signed header",
            "changed-id changed-register changed-origin changed-incarnation changed-sequence changed-time \
             changed-length changed-private changed-headers",
        )
        .all_invalid(),
        Case::new("bodies that must not be absent or present", "open-erased no-body erased-with-body").all_invalid(),
        Case::new(
            "malformed lines",
            "unknown-field repeated-field repeated-header null-field wrong-type loose-base64 no-signature cut-off",
        )
        .all_invalid(),
    ]
}

#[test]
fn new_and_stored_exports_get_the_specified_verdicts() {
    let cases = list_cases();
    let new = make_material();
    // Keys and signatures differ in each run, so the stored ones stay until a line is added or removed.
    let kept = stored::read("export").and_then(|file| serde_json::from_value::<Material>(file).ok());
    let kept = kept.filter(|kept| kept.names() == new.names());
    let material = kept.as_ref().unwrap_or(&new);
    for case in &cases {
        case.check(&new);
        case.check(material);
    }
    let Material { roots, keys, lines } = material;
    stored::check(
        "export",
        &json!({ "about": ABOUT, "cases": cases, "keys": keys, "lines": lines, "roots": roots }),
    );
}
