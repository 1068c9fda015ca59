//! Seeded orders of a supermarket, as JSON. Their ids are random, and some articles of the catalogue sell
//! more often than others, so that they compress as real receipts do.

use sorcha_e2e::random::{Random, noise};

const WORDS: &str = "organic whole milk bread rye sourdough butter salted cheese gouda cheddar apple juice orange coffee \
    beans ground tea green black pasta penne rice basmati tomato sauce olive oil chicken breast salmon smoked yoghurt \
    plain vanilla chocolate dark water sparkling beer lager wine red white soap hand paper towels eggs large flour \
    sugar honey oats frozen peas pizza";
const ARTICLES: usize = 5_000;
/// Measured: the size of an order without items, and what each item adds.
const EMPTY_ORDER_BYTES: u32 = 208;
const ITEM_BYTES: u32 = 81;

/// A kind of body.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Body {
    /// An order of about this size.
    Json(u32),
    /// This many bytes that do not compress.
    Noise(u32),
}

impl Body {
    /// An order with one item.
    pub(crate) const SMALL: Self = Self::Json(289);
    /// An order with 21 items.
    pub(crate) const BIG: Self = Self::Json(1_913);

    pub(crate) fn bytes(self) -> u32 {
        let (Self::Json(bytes) | Self::Noise(bytes)) = self;
        bytes
    }

    /// About the least that the body takes on a line: its signature, and a quarter of JSON (measured with
    /// deflate).
    pub(crate) fn estimate_wire_bytes(self) -> u32 {
        64 + match self {
            Self::Json(bytes) => bytes / 4,
            Self::Noise(bytes) => bytes,
        }
    }
}

pub(crate) struct Order {
    /// The idempotency key.
    pub(crate) key: String,
    pub(crate) body: Vec<u8>,
}

/// An item's JSON is formatted once, around its quantity.
struct Article {
    before_quantity: String,
    after_quantity: String,
    price: u64,
}

impl Article {
    fn draw(random: &mut Random, mut words: Vec<&str>) -> Self {
        let ean = 4_000_000_000_000 + random.below(1_000_000) * 1_000_000 + random.below(1_000_000);
        let name = [(); 3].map(|()| words.swap_remove(random.below(words.len() as u64) as usize)).join(" ");
        let price = 49 + random.below(2_950);
        let vat = choose(random, &[7, 19]);
        Self {
            before_quantity: format!(r#"{{"ean":"{ean}","name":"{name}","qty":"#),
            after_quantity: format!(r#","price":{price},"vat":{vat}}}"#),
            price,
        }
    }
}

/// An endless source of orders.
pub(crate) struct Orders {
    catalogue: Vec<Article>,
    random: Random,
    receipt: u64,
    unix_seconds: i64,
}

impl Orders {
    pub(crate) fn new(seed: u64) -> Self {
        let words: Vec<&str> = WORDS.split_whitespace().collect();
        let mut random = Random(u64::MAX);
        let catalogue = (0..ARTICLES).map(|_| Article::draw(&mut random, words.clone())).collect();
        Self { catalogue, random: Random(seed), receipt: seed * 1_000_000, unix_seconds: 1_790_000_000 }
    }

    pub(crate) fn draw(&mut self, body: Body) -> Order {
        self.receipt += 1;
        let body = match body {
            Body::Json(bytes) => self.draw_json(bytes).into_bytes(),
            Body::Noise(bytes) => noise(self.random.below(1 << 31) as usize, bytes as usize),
        };
        Order { key: format!("berlin-{}", self.receipt), body }
    }

    fn draw_json(&mut self, bytes: u32) -> String {
        let random = &mut self.random;
        let mut items = Vec::new();
        let mut total = 0;
        for _ in 0..(bytes.saturating_sub(EMPTY_ORDER_BYTES) / ITEM_BYTES).max(1) {
            let uniform = random.below(1 << 30) as f64 / f64::from(1 << 30);
            let article = &self.catalogue[(ARTICLES as f64 * uniform.powi(3)) as usize];
            let quantity = choose(random, &[1, 1, 1, 2, 3]);
            total += quantity * article.price;
            items.push(format!("{}{quantity}{}", article.before_quantity, article.after_quantity));
        }
        self.unix_seconds += 1 + random.below(8) as i64;
        format!(
            concat!(
                r#"{{"id":"{id}","receipt":{receipt},"shop":"berlin-07","till":{till},"at":"{at}","currency":"EUR","#,
                r#""total":{total},"payment":{{"method":"{method}","ref":"{reference}"}},"items":[{items}]}}"#
            ),
            id = draw_uuid(random),
            receipt = self.receipt,
            till = 1 + random.below(4),
            at = jiff::Timestamp::constant(self.unix_seconds, 0),
            total = total,
            method = choose(random, &["card", "cash", "wallet"]),
            reference = draw_hex(random, 12),
            items = items.join(","),
        )
    }
}

fn choose<T: Copy>(random: &mut Random, choices: &[T]) -> T {
    choices[random.below(choices.len() as u64) as usize]
}

fn draw_hex(random: &mut Random, digits: usize) -> String {
    (0..digits).map(|_| char::from(choose(random, b"0123456789abcdef"))).collect()
}

/// A UUID of version 4 (RFC 9562).
fn draw_uuid(random: &mut Random) -> String {
    let [first, second, third, fourth, fifth] = [8, 4, 3, 3, 12].map(|digits| draw_hex(random, digits));
    format!("{first}-{second}-4{third}-{:x}{fourth}-{fifth}", 8 + random.below(4))
}
