//! Suggests the name that was probably meant.

/// The shortest abbreviation that is recognised, such as `heartbeat` for `heartbeatInterval`.
const SHORTENED_LETTERS_MIN: usize = 4;

/// The value of the most similar name, if one is similar enough; the first of several. Ignores letter case,
/// hyphens and underscores.
pub fn nearest<'a, T>(written: &str, candidates: impl IntoIterator<Item = (&'a str, T)>) -> Option<T> {
    let plain = |name: &str| name.to_lowercase().replace(['-', '_'], "");
    let written = plain(written);
    // A third of the letters may differ: 'heartbeat' and 'refresh' are still told apart.
    let distance_max = (written.len() / 3).clamp(1, 4);
    let distance = |name: &str| {
        let name = plain(name);
        let distance = strsim::damerau_levenshtein(&written, &name);
        let is_shortened = written.len() >= SHORTENED_LETTERS_MIN
            && (name.starts_with(&written) || written.starts_with(&name));
        if is_shortened { distance.min(distance_max) } else { distance }
    };
    let candidates = candidates.into_iter().map(|(name, value)| (distance(name), value));
    candidates
        .filter(|(distance, _)| *distance <= distance_max)
        .min_by_key(|(distance, _)| *distance)
        .map(|(_, value)| value)
}
