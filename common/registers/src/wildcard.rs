//! Matches names against patterns with `*`: registers in subscriptions and in the rights of applications,
//! and peers in lists of members.

/// Whether one of the patterns matches.
pub fn matches_any(patterns: &[String], name: &str) -> bool {
    patterns.iter().any(|pattern| matches_pattern(pattern, name))
}

/// `*` stands for any text. If `name` is a pattern too, the result says whether `pattern` matches all that
/// `name` matches, because only a `*` can match a `*`.
pub fn matches_pattern(pattern: &str, name: &str) -> bool {
    let Some((start, rest)) = pattern.split_once('*') else { return pattern == name };
    let (middle, end) = rest.rsplit_once('*').unwrap_or(("", rest));
    let between = name.strip_prefix(start).and_then(|rest| rest.strip_suffix(end));
    between
        .and_then(|text| middle.split('*').try_fold(text, |text, part| Some(text.split_once(part)?.1)))
        .is_some()
}

/// Whether some name matches both patterns.
pub fn patterns_overlap(first: &str, second: &str) -> bool {
    if !first.contains('*') || !second.contains('*') {
        return matches_pattern(first, second) || matches_pattern(second, first);
    }
    // Each `*` matches any text, so only the parts before the first `*` and after the last one can conflict.
    let [start, other_start] = [first, second].map(|text| text.split('*').next().unwrap_or_default());
    let [end, other_end] = [first, second].map(|text| text.rsplit('*').next().unwrap_or_default());
    (start.starts_with(other_start) || other_start.starts_with(start))
        && (end.ends_with(other_end) || other_end.ends_with(end))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_star_stands_for_any_text() {
        for (pattern, name) in
            [("a", "a"), ("*", ""), ("news-*", "news-"), ("*/o*s", "d/orders"), ("a*b*c*d", "axbcd")]
        {
            assert!(matches_pattern(pattern, name), "{pattern} {name}");
        }
        for (pattern, name) in [("a", "ab"), ("news-*", "old-news-1"), ("a*a", "a"), ("a*b*c*d", "acbd")] {
            assert!(!matches_pattern(pattern, name), "{pattern} {name}");
        }
    }

    #[test]
    fn patterns_overlap_if_a_name_matches_both() {
        for (first, second, expected) in [
            ("a*", "*z", true),
            ("a*", "ab*", true),
            ("a*", "ab", true),
            ("a", "a", true),
            ("a*", "b*", false),
            ("*y", "*z", false),
            ("a", "ab*", false),
            ("a*b*c", "ac", false),
        ] {
            assert_eq!(patterns_overlap(first, second), expected, "{first} {second}");
            assert_eq!(patterns_overlap(second, first), expected, "{second} {first}");
        }
    }
}
