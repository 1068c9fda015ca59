//! Says what the user of `search` or `export` may have meant by a text or a header.

use sorcha_cli::Console;
use sorcha_cli::escape::shell_word;

use crate::client::{Client, PeerConnector};
use crate::ids::TypedId;
use crate::name_hints::{is_private, list_open_briefly};
use crate::terms::TermArgs;

/// Warns of the terms that may be the reason why nothing was found.
pub(crate) async fn explain_no_match(
    connector: &impl PeerConnector,
    client: &Client,
    terms: &TermArgs,
    console: &mut Console<'_>,
) {
    for text in &terms.texts {
        if looks_like_id(client, text).await {
            let trace = console.verb(&connector.options(), &format!("trace {}", text.trim()));
            console.warn(&format!(
                "a text is not compared with ids: to find a transaction by its id, run {trace}"
            ));
        }
    }
    for text in terms.texts.iter().filter(|text| text.rsplit_once('.').is_some_and(|(_, end)| end == "jsonl"))
    {
        console.warn(&format!(
            "{0} is taken as a text to search for: to write a file, add > {0}",
            shell_word(text)
        ));
    }
    for hint in list_header_hints(terms) {
        console.warn(&hint);
    }
}

/// Describes the mistake if a text is the name of a register, as in `export orders`.
pub(crate) async fn find_register_name(client: &Client, terms: &TermArgs) -> Option<String> {
    for text in &terms.texts {
        let open = list_open_briefly(client, text).await.unwrap_or_default().open_registers;
        if open.iter().any(|register| &register.name == text) || is_private(client, text).await {
            let name = shell_word(text);
            return Some(format!(
                "{name} is taken as a text to search for: to select the register, write --register {name}"
            ));
        }
    }
    None
}

/// A decimal number is more likely that of an order, unless the peer has a transaction with such an id.
async fn looks_like_id(client: &Client, text: &str) -> bool {
    let Ok(id) = TypedId::parse(text) else { return false };
    text.contains(|letter: char| letter.is_ascii_alphabetic()) || id.whole(client).await.is_ok()
}

fn list_header_hints(terms: &TermArgs) -> Vec<String> {
    let mut hints = Vec::new();
    let mut texts = terms.texts.iter();
    while let Some(text) = texts.next() {
        // Without quotes, the shell splits `name: value` into two texts.
        let value = if text.ends_with(':') { texts.next() } else { None };
        let headers = parse_displayed_headers(&format!("{text}{}", value.map_or("", String::as_str)));
        if !headers.is_empty() {
            let options = to_options(&headers);
            hints.push(format!(
                "a text is not compared with the names of headers: to find a header, write {options}"
            ));
        }
    }
    for header in &terms.headers {
        let headers = parse_displayed_headers(header);
        if headers.len() > 1 {
            let options = to_options(&headers);
            hints
                .push(format!("a comma is part of the value, so repeat --header for each header: {options}"));
        }
    }
    hints
}

/// Turns `[type: refund, batch: b1]`, as commands print headers, into one `NAME:VALUE` for each header. Empty
/// if the text does not begin with a header.
fn parse_displayed_headers(text: &str) -> Vec<String> {
    let mut headers: Vec<String> = Vec::new();
    for part in text.trim().trim_matches(['[', ']', ',']).split(',') {
        let pair = part.split_once(':').map(|(name, value)| (name.trim(), value.trim()));
        // A URL is no header.
        if let Some((name, value)) =
            pair.filter(|(name, value)| looks_like_name(name) && !value.starts_with("//"))
        {
            headers.push(if value.is_empty() { name.to_owned() } else { format!("{name}:{value}") });
        } else if let Some(last) = headers.last_mut() {
            last.push(',');
            last.push_str(part);
        } else {
            break;
        }
    }
    headers
}

fn looks_like_name(name: &str) -> bool {
    name.starts_with(|letter: char| letter.is_ascii_alphabetic())
        && name.chars().all(|letter| letter.is_ascii_alphanumeric() || "-_.".contains(letter))
}

fn to_options(headers: &[String]) -> String {
    headers.iter().map(|header| format!("--header {}", shell_word(header))).collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn headers_are_read_as_commands_print_them() {
        assert_eq!(parse_displayed_headers("[type: refund, to: a, b]"), ["type:refund", "to:a, b"]);
        for text in ["1001", "12:30", "https://example.org", r#""order":1001"#, "tea, price: 3"] {
            assert_eq!(parse_displayed_headers(text), [""; 0], "{text}");
        }
    }
}
