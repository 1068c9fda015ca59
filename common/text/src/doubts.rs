//! Recognises values that parse, but probably do not mean what their writer thinks. A `*_refusal` is the
//! message with which callers refuse such a value: it names the value and what to write instead. A
//! `*_warning` is about a permission of an application that matches no register, and so grants nothing.

use std::time::Duration;

use crate::address::{is_dns_label, is_host_name, is_lower_case_name};
use crate::environment::split_list;
use crate::{excerpt, format_duration, looks_like_address, parse_duration, parse_network, plain_letters};

/// Guess: few users want a shorter retention.
const USUAL_RETENTION_MIN: Duration = Duration::from_secs(3600);
/// What people write where `*` is needed.
const WORDS_FOR_ALL: [&str; 6] = ["all", "any", "every", "everything", "true", "yes"];

/// The refusal of a duration without a unit, where people mean hours or days. `None` for zero and for any
/// other text.
pub fn bare_number_refusal(text: &str) -> Option<String> {
    let plain = plain_letters(text);
    let written = plain.trim();
    let is_number = written.bytes().all(|byte| byte.is_ascii_digit());
    let number = written.parse::<u64>().ok().filter(|number| is_number && *number > 0)?;
    Some(format!(
        "'{number}' has no unit: write {number}d for days, {number}h for hours, or {number}s for seconds"
    ))
}

/// The refusal of a retention without a unit, or with only the unit `m`, which may be meant as months.
pub fn retention_refusal(text: &str) -> Option<String> {
    bare_number_refusal(text).or_else(|| {
        let plain = plain_letters(text);
        let number = plain.trim().strip_suffix('m')?.trim_end();
        let age = parse_duration(text).ok().filter(|_| number.parse::<f64>().is_ok())?;
        let in_other_units =
            if age < USUAL_RETENTION_MIN { format!("{}s", age.as_secs()) } else { format_duration(age) };
        Some(format!(
            "'{number}m' may be minutes or months: write {number}mo for months, or {in_other_units} for minutes"
        ))
    })
}

/// Whether a retention is shortened to less than an hour, or to a time that is no whole number of minutes, as
/// `3650` for ten years is. The value decides, because APIs and rendered files do not keep the text.
/// `present_ms` is `None` if data is kept for ever.
pub fn is_doubtful_shortening(present_ms: Option<u64>, next_ms: u64) -> bool {
    let is_doubtful = Duration::from_millis(next_ms) < USUAL_RETENTION_MIN || !next_ms.is_multiple_of(60_000);
    is_doubtful && present_ms.is_none_or(|present_ms| next_ms < present_ms)
}

/// The warning for an item of an application's `read`, `write` or `writePrivate`. A register's name may have
/// any characters, so the item counts exactly as it is written.
pub fn permitted_register_warning(name: &str) -> Option<String> {
    let shown = excerpt(name);
    let plain = plain_letters(name);
    if WORDS_FOR_ALL.contains(&name.to_ascii_lowercase().as_str()) {
        return Some(format!(
            "'{shown}' means the one register named '{shown}': write [\"*\"] for all registers"
        ));
    }
    let meant: Vec<&str> = split_list(&plain).map(|item| item.trim_matches(['"', '\''])).collect();
    let cause = match meant.as_slice() {
        [] => return None,
        [only] if *only == name => return None,
        [_] => "has quotes, spaces or special characters that count as part of the register's name",
        _ => "is the name of one register, not a list",
    };
    Some(format!("'{shown}' {cause}: write {}", excerpt(&format!("{meant:?}"))))
}

/// The warning for an item of an application's `writePrivate` that no private register can match.
pub fn private_name_warning(name: &str) -> Option<String> {
    let shown = excerpt(name);
    let can_match = name.contains(['/', '*']);
    (!can_match).then(|| {
        format!("'{shown}' is not the full name of a private register, so submissions to it are refused: write TRUST-DOMAIN/{shown}")
    })
}

/// The refusal of a list of open registers whose only label is a word for all or none of them.
pub fn held_labels_refusal(labels: &[String]) -> Option<String> {
    let [label] = labels else { return None };
    let advice = match label.to_ascii_lowercase().as_str() {
        word if WORDS_FOR_ALL.contains(&word) => "write '*' to hold all open registers",
        "none" | "nothing" | "false" | "no" => "write [] to hold none",
        _ => return None,
    };
    Some(format!("'{label}' means the one register named '{label}': {advice}"))
}

/// Whether a text is valid as the name of a peer, but looks like an address, right or mistyped: `192.0.2.7`,
/// `198.51.100`.
fn is_address_like_name(text: &str) -> bool {
    looks_like_address(text) && is_lower_case_name(&plain_letters(text).trim().to_ascii_lowercase(), "-.")
}

/// The refusal of the subject of a ban that looks like a mistyped address.
pub fn banned_name_refusal(text: &str) -> Option<String> {
    (is_address_like_name(text) && parse_network(text).is_err()).then(|| {
        format!(
            "'{}' is no address or network: write one as 192.0.2.7 or 10.0.0.0/8, or give a peer of that name by its \
             SPIFFE URI",
            excerpt(text)
        )
    })
}

/// The refusal of a revoked peer whose name looks like an address.
pub fn revoked_name_refusal(text: &str) -> Option<String> {
    is_address_like_name(text).then(|| {
        format!(
            "'{}' looks like an address, and certificates belong to peers: name the peer, or ban the address",
            excerpt(text)
        )
    })
}

/// The refusal of the origin in a filter that is neither the name of a peer nor its URI, or that looks like
/// an address.
pub fn origin_refusal(text: &str) -> Option<String> {
    let plain = plain_letters(text).trim().to_ascii_lowercase();
    let is_name = |name: &str| name.len() <= 253 && is_lower_case_name(name, "-.");
    let is_peer = match plain.strip_prefix("spiffe://").map(|rest| rest.split('/').collect::<Vec<_>>()) {
        None => is_name(&plain) && !looks_like_address(&plain),
        Some(parts) => matches!(parts.as_slice(), [domain, network, name]
            if is_host_name(domain) && is_dns_label(network) && is_name(name)),
    };
    (!is_peer).then(|| {
        format!(
            "origin '{}' does not look like a peer: write the peer's name (a-z 0-9 - .), SPIFFE URI or id",
            excerpt(text)
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_number_without_a_unit_is_doubted() {
        let refusal = bare_number_refusal(" 90\n").expect("no unit");
        assert!(refusal.starts_with("'90' has no unit: write 90d"), "{refusal}");
        for clear in ["90s", "90d", "0", "", "none", "+90", "00:01:30"] {
            assert_eq!(bare_number_refusal(clear), None, "{clear}");
        }
    }

    #[test]
    fn a_retention_in_m_alone_is_doubted_with_both_readings() {
        for (text, advice) in [("6m", "6mo for months, or 360s"), (" 84 m", "84mo for months, or 1h24m")] {
            assert!(retention_refusal(text).is_some_and(|message| message.contains(advice)), "{text}");
        }
        for clear in ["60s", "6min", "6mo", "1h30m", "500ms", "none"] {
            assert_eq!(retention_refusal(clear), None, "{clear}");
        }
    }

    #[test]
    fn only_a_shortening_to_minutes_or_odd_seconds_is_doubtful() {
        assert!(is_doubtful_shortening(None, 60_000) && is_doubtful_shortening(Some(86_400_000), 3_650_000));
        assert!(!is_doubtful_shortening(None, 3_600_000) && !is_doubtful_shortening(Some(60_000), 60_000));
    }

    #[test]
    fn a_misspelt_permission_is_doubted_with_what_was_meant() {
        for (name, advice) in [
            ("orders news-*", r#"not a list: write ["orders", "news-*"]"#),
            ("orders, news-*", r#"not a list: write ["orders", "news-*"]"#),
            ("\u{201c}orders\u{201d}", r#"name: write ["orders"]"#),
            ("\u{2018}orders", r#"name: write ["orders"]"#),
            ("news\u{2013}* ", r#"name: write ["news-*"]"#),
            ("All", r#"write ["*"]"#),
        ] {
            assert!(permitted_register_warning(name).is_some_and(|it| it.contains(advice)), "{name}");
        }
        for clear in ["", "*", "Orders", "news-*", "example.org/orders", "größe"] {
            assert_eq!(permitted_register_warning(clear), None, "{clear}");
        }
    }

    #[test]
    fn a_word_for_all_or_none_is_doubted_only_as_the_single_label() {
        let refusal = |labels: &[&str]| {
            held_labels_refusal(&labels.iter().map(|label| (*label).to_owned()).collect::<Vec<_>>())
        };
        assert!(refusal(&["All"]).is_some_and(|refusal| refusal.contains("write '*'")));
        assert!(refusal(&["none"]).is_some_and(|refusal| refusal.contains("write []")));
        for clear in [&["*"][..], &[], &["orders"], &["all", "orders"]] {
            assert_eq!(refusal(clear), None, "{clear:?}");
        }
    }

    #[test]
    fn an_origin_that_no_peer_can_have_is_doubted() {
        for clear in ["peer-1", "Peer-1", "spiffe://example.org/net/peer-1", &"ab".repeat(32)] {
            assert_eq!(origin_refusal(clear), None, "{clear}");
        }
        for doubtful in
            ["my_peer", "10.0.0.1", "spiffe://example.org/net", "spiffe://example.org/net/my_peer"]
        {
            assert!(origin_refusal(doubtful).is_some(), "{doubtful}");
        }
    }

    #[test]
    fn names_that_look_like_addresses_are_doubted() {
        for mistyped in ["198.51.100", "192.0.2.300", "10.0.0.x", "10.0.0.1-9"] {
            assert!(banned_name_refusal(mistyped).is_some(), "{mistyped}");
            assert!(revoked_name_refusal(mistyped).is_some(), "{mistyped}");
        }
        assert!(banned_name_refusal("192.0.2.7").is_none() && revoked_name_refusal("192.0.2.7").is_some());
        for other in ["laptop", "10.0.0.0/40", "2001:db8:::1", "spiffe://example.org/net/10.0.0"] {
            assert_eq!((banned_name_refusal(other), revoked_name_refusal(other)), (None, None), "{other}");
        }
    }
}
