//! Recognises labels that were probably meant as the name of a private register, `<trust domain>/<name>`.
//! Callers refuse or warn of such a label, because a typo can put private data into an open register.

/// Stands for a letter or digit outside ASCII, which no private name has.
const FOREIGN_LETTER: char = '?';

/// The trust domain of a label that has the form of a private name, in lower case. Blanks and quotes around
/// it are ignored.
pub fn domain_of(label: &str) -> Option<String> {
    let label = label.trim_matches(|c: char| !c.is_alphanumeric() && c != '/').to_ascii_lowercase();
    label.contains('/').then(|| sorcha_registers::trust_domain_of(&label).trim().to_owned())
}

/// Whether a label could be the name of a private register of any organisation: `partner.example/orders`, but
/// neither `sensors/7` nor `v1.2/events`.
pub fn has_private_form(label: &str) -> bool {
    let label = label.trim_matches(|c: char| !c.is_alphanumeric() && c != '/');
    let suffix = label.split_once('/').and_then(|(domain, _)| domain.rsplit_once('.'));
    suffix.is_some_and(|(_, suffix)| suffix.starts_with(char::is_alphabetic))
        && sorcha_registers::full_name(label, "").is_ok()
}

/// A label without what a shell, an editor or a URL may have done to it, for comparison with private names.
#[derive(Debug)]
pub struct Spelling {
    /// Lower-case letters and digits, `/`, and other ASCII characters as separators.
    text: String,
    /// Only the letters and digits.
    letters: String,
}

impl Spelling {
    /// Decodes percent escapes, and replaces each character by the ASCII character that it stands for.
    pub fn of(label: &str) -> Self {
        let mut text = String::new();
        let mut rest = label;
        // Undo percent-encoding. A character outside ASCII takes several escapes, so a lone `%ac`, as in
        // `%acme`, is not an escape.
        let has_several_escapes = label.matches('%').nth(1).is_some();
        while let Some(first) = rest.chars().next() {
            let escaped =
                rest.strip_prefix('%').and_then(|digits| u8::from_str_radix(digits.get(..2)?, 16).ok());
            let escaped = escaped.filter(|byte| byte.is_ascii() || has_several_escapes);
            rest = &rest[escaped.map_or(first.len_utf8(), |_| "%2f".len())..];
            text.push(to_plain(escaped.map_or(first, char::from)));
        }
        let letters = text.chars().filter(|c| is_letter(*c)).collect();
        Self { text, letters }
    }

    /// Whether the label is probably a mistake for the full name of a private register. For
    /// `acme.example/orders`, that includes `acme.example/ordrs` and `orders/acme.example`, but not the bare
    /// name `orders`.
    pub fn is_near(&self, full_name: &str) -> bool {
        let Some((domain, name)) = full_name.split_once('/') else { return false };
        let own = self.letters.as_bytes();
        let is_bare = !self.text.contains('/') && own.iter().copied().eq(letters(name));
        let is_swapped = own.iter().copied().eq(letters(name).chain(letters(domain)));
        let is_mistyped = own.len().abs_diff(letters(full_name).count()) <= 1
            && is_within_one_edit(own, &letters(full_name).collect::<Vec<u8>>());
        !is_bare && (is_swapped || is_mistyped || self.has_other_parts(domain, name))
    }

    /// Whether the label has the right name and nearly the right domain. For `acme.example/orders`, that is
    /// the full name inside a longer text, a longer or shorter domain (`acme/orders`), or a domain with
    /// another last part (`acme.org/orders`).
    fn has_other_parts(&self, domain: &str, name: &str) -> bool {
        let Some((before, after)) = self.text.rsplit_once('/') else { return false };
        if !words(name).all(|word| self.letters.contains(word)) {
            return false;
        }
        let [label, label_domain, real_domain] =
            [self.text.as_str(), before, domain].map(|text| words(text).collect::<Vec<_>>());
        let full_name: Vec<&str> = words(domain).chain(words(name)).collect();
        let has_same_name = words(after).eq(words(name));
        let is_longer_or_shorter =
            contains(&real_domain, &label_domain) || contains(&label_domain, &real_domain);
        let has_other_suffix = match (&label_domain[..], &real_domain[..]) {
            ([stem @ .., _], [real_stem @ .., _]) => {
                !before.contains('/') && !stem.is_empty() && stem == real_stem
            }
            _ => false,
        };
        contains(&label, &full_name) || (has_same_name && (is_longer_or_shorter || has_other_suffix))
    }
}

/// The ASCII character that a character stands for.
fn to_plain(c: char) -> char {
    // The full-width forms of East Asian keyboards are ASCII shifted by this much.
    let narrow = ('\u{ff01}'..='\u{ff5e}').contains(&c).then(|| char::from_u32(u32::from(c) - 0xfee0));
    match narrow.flatten().unwrap_or(c) {
        '\\' | '\u{2044}' | '\u{2215}' => '/',
        FOREIGN_LETTER => ' ',
        c if c.is_ascii() => c.to_ascii_lowercase(),
        c if c.is_alphanumeric() => FOREIGN_LETTER,
        _ => ' ',
    }
}

fn is_letter(c: char) -> bool {
    c.is_ascii_alphanumeric() || c == FOREIGN_LETTER
}

fn letters(name: &str) -> impl Iterator<Item = u8> {
    name.bytes().filter(u8::is_ascii_alphanumeric)
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c| !is_letter(c)).filter(|word| !word.is_empty())
}

fn contains(whole: &[&str], part: &[&str]) -> bool {
    part.is_empty() || whole.windows(part.len()).any(|window| window == part)
}

/// Whether at most one letter is added, missing or replaced, or two neighbours are swapped. Linear, unlike a
/// general edit distance: a label is compared with thousands of names.
fn is_within_one_edit(one: &[u8], other: &[u8]) -> bool {
    let same = one.iter().zip(other).take_while(|(a, b)| a == b).count();
    let one = &one[same..];
    let other = &other[same..];
    let same = one.iter().rev().zip(other.iter().rev()).take_while(|(a, b)| a == b).count();
    // Compare what is left without the common start and the common end.
    match (&one[..one.len() - same], &other[..other.len() - same]) {
        ([] | [_], [] | [_]) => true,
        ([a, b], [c, d]) => (a, b) == (d, c),
        _ => false,
    }
}
