//! A shop's orders in JSON, as in the benchmark of slow lines. Ids are random, and some of the 5,000 articles
//! sell more often.

use jiff::Timestamp;
use sorcha_peer_core::tree;

const WORDS: &str = "organic whole milk bread rye sourdough butter salted cheese gouda cheddar apple juice orange coffee beans ground \
    tea green black pasta penne rice basmati tomato sauce olive oil chicken breast salmon smoked yoghurt plain vanilla chocolate dark \
    water sparkling beer lager wine red white soap hand paper towels eggs large flour sugar honey oats frozen peas pizza";

/// Returns a function that draws a number below its argument. The same seed gives the same numbers.
fn seeded(seed: &str) -> impl FnMut(u64) -> u64 + use<> {
    let mut state = tree::leaf(seed.as_bytes());
    move |bound| {
        state = tree::leaf(state.as_bytes());
        u64::from_le_bytes(*state.as_bytes().first_chunk().unwrap()) % bound
    }
}

/// An order has about 289 bytes with one item, and 1,913 with 21.
pub(super) fn order(number: u64, items: usize) -> Vec<u8> {
    let words: Vec<&str> = WORDS.split(' ').collect();
    let mut draw = seeded(&format!("order {number}"));
    let mut total = 0;
    let item = |_| {
        let mut article = seeded(&format!("article {}", draw(100_000).pow(3) / 200_000_000_000));
        let ean = 4_000_000_000_000 + article(1_000_000_000_000);
        let name = [(); 3].map(|()| words[article(words.len() as u64) as usize]).join(" ");
        let price = 49 + article(2950);
        let vat = 7 + 12 * article(2);
        let count = [1, 1, 1, 2, 3][draw(5) as usize];
        total += count * price;
        format!(r#"{{"ean":"{ean}","name":"{name}","qty":{count},"price":{price},"vat":{vat}}}"#)
    };
    let items = (0..items).map(item).collect::<Vec<_>>().join(",");
    let id = format!(
        "{:08x}-{:04x}-4{:03x}-{:04x}-{:012x}",
        draw(1 << 32),
        draw(1 << 16),
        draw(1 << 12),
        0x8000 + draw(1 << 14),
        draw(1 << 48)
    );
    let receipt = 1_000_000 + number;
    let till = 1 + draw(4);
    let at = Timestamp::from_second((1_790_000_000 + 5 * number + draw(5)) as i64).unwrap();
    let method = ["card", "cash", "wallet"][draw(3) as usize];
    let payment = format!(r#"{{"method":"{method}","ref":"{:012x}"}}"#, draw(1 << 48));
    let head = format!(r#""id":"{id}","receipt":{receipt},"shop":"berlin-07","till":{till},"at":"{at}""#);
    format!(r#"{{{head},"currency":"EUR","total":{total},"payment":{payment},"items":[{items}]}}"#)
        .into_bytes()
}
