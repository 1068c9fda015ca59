//! Generates inputs from named slots and their values: each value alone, then seeded combinations.

use sha2::{Digest as _, Sha256};

/// The name of a parameter, option or field, and the values to try.
pub(super) type Slot = (&'static str, &'static [&'static str]);
/// A value for some of the slots. An optional slot may occur twice.
pub(super) type Input = Vec<(&'static str, &'static str)>;

/// Combinations for each set of slots.
const COMBINATIONS: usize = 12;

/// The seed of all generators.
pub(super) fn seed() -> String {
    std::env::var("SORCHA_SEED").unwrap_or_else(|_| "1".to_owned())
}

/// Repeats its choices for the same seed.
pub(super) struct Generator {
    state: [u8; 32],
}

impl Generator {
    pub(super) fn new() -> Self {
        Self { state: Sha256::digest(seed()).into() }
    }

    pub(super) fn choose<T: Copy>(&mut self, items: &[T]) -> T {
        self.state = Sha256::digest(self.state).into();
        items[usize::from(u16::from_le_bytes([self.state[0], self.state[1]])) % items.len()]
    }

    /// Every input has all `required` slots; their first values are the plain ones.
    pub(super) fn inputs(&mut self, required: &[Slot], optional: &[Slot]) -> Vec<Input> {
        let plain: Input = required.iter().map(|(name, values)| (*name, values[0])).collect();
        let mut inputs = vec![plain.clone()];
        for (at, (_, values)) in required.iter().enumerate() {
            inputs.extend(values[1..].iter().map(|value| {
                let mut input = plain.clone();
                input[at].1 = value;
                input
            }));
        }
        for (name, values) in optional {
            inputs.extend(values.iter().map(|value| [&plain[..], &[(*name, *value)]].concat()));
        }
        if required.len() + optional.len() > 1 {
            for _ in 0..COMBINATIONS {
                let mut slots = required.to_vec();
                slots.extend((0..optional.len().min(3)).map(|_| self.choose(optional)));
                inputs.push(slots.into_iter().map(|(name, values)| (name, self.choose(values))).collect());
            }
        }
        inputs
    }
}

/// Labels of registers. `{long}` is longer than any label may be.
pub(super) const REGISTERS: &[&str] = &[
    "orders",
    "notes",
    "",
    "Orders",
    " orders",
    "a b",
    "a/b",
    "*",
    "ord*",
    "grüße",
    "a,b",
    "solo.test/payroll",
    "{long}",
];
/// Ways to name a peer or an address, right and mistyped.
pub(super) const PEERS: &[&str] = &[
    "other",
    "stored",
    "Other",
    "absent",
    "my_peer",
    "-peer",
    "spiffe://solo.test/solo/other",
    "spiffe://solo.test/solo",
    "spiffe://far.test/far/my_peer",
    "192.0.2.7",
    "192.0.2.7/24",
    "192.0.2.0/+25",
    "198.51.100",
    "192.0.2.300",
    "192.0.2.x",
    "192.0.2.1-9",
    "1.2",
    "2001:db8::/32",
    "[2001:db8::1]",
    "::ffff:192.0.2.9",
    "abababababababababababababababababababababababababababababababab",
    "",
];
/// Ids of transactions.
pub(super) const IDS: &[&str] = &["{id}", "{large-id}", "{ID}", "{id-start}", "00", "0000000000"];
/// Names of cursors; the store has `billing`.
pub(super) const CURSORS: &[&str] = &["billing", "new", "a.b_c-d", "0", "", "Upper", "a b"];
/// Headers of a transaction.
pub(super) const HEADERS: &[&str] =
    &["a:1", "Content-Type: text/plain", "empty:", "url:http://a.test", "b:grüße", "c:{long}"];
/// Codes of problems.
pub(super) const PROBLEMS: &[&str] = &["CursorParked", "PeerAway", "peeraway", "Unknown"];
/// Columns by which open registers are sorted.
pub(super) const COLUMNS: &[&str] = &["name", "transactions", "bytes", "last"];
/// Starts of a subscription.
pub(super) const STARTS: &[&str] = &[
    "earliest",
    "latest",
    "0",
    "{position}",
    "0{position}",
    "{head}",
    "2020-01-31T12:00:00Z",
    "2020-01-31t12:00:00z",
    "2020-01-31 12:00:00+01:00",
    "20200131T120000Z",
    "2020-01-31T12:00:00+01:00[Europe/Berlin]",
    "2020-01-31",
    "1960-01-01T00:00:00Z",
    "2999-01-01T00:00:00Z",
];
/// Durations of at least a minute.
pub(super) const DURATIONS: &[&str] = &[
    "90m",
    "1h30m",
    "1h 30m",
    "1.5h",
    "1,5h",
    "1,800h",
    "90",
    "2 hours",
    "1H",
    "PT2H",
    "pt2h",
    "+2h",
    "01:30:00",
    "1d",
    "0090m",
    "1h, 30m",
    "3600000ms",
];
