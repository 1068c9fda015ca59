//! A rule of `cargo xtask tidy`: the crates that must be deterministic ("pure") use no clock, entropy,
//! environment, file, socket or thread (ARCHITECTURE.md, invariant 1). It searches their code for the banned
//! names.
//!
//! `crates.rs` checks the same of their dependencies.

use super::source::{Source, has_word};

/// Where the pure crates lie.
const PURE: [&str; 5] = [
    "common/problems/src/",
    "common/registers/src/",
    "peer/core/src/",
    "peer/cursors/src/",
    "operator/plan/src/",
];

/// What they may not name, and what they do instead. The workspace's lints refuse `println!` everywhere.
const BANNED: [(&[&str], &str); 6] = [
    (&["SystemTime", "Instant", "Timestamp::now", "Zoned::now"], "take the time from the caller"),
    (&["std::env"], "take it as a value from the caller"),
    (&["std::fs", "std::io"], "return what to read or write as a value"),
    (&["std::net", "std::process", "std::thread"], "leave sockets, processes and threads to the driver"),
    (
        &["rand::rng", "thread_rng", "OsRng", "from_os_rng", "getrandom"],
        "use the seeded generator that was passed in",
    ),
    (
        &["HashMap", "HashSet"],
        "use BTreeMap or BTreeSet, whose order is the same on every run, or write `// tidy: never iterated` where that \
         is so",
    ),
];

/// Allows a hash map on this line or the next.
const NEVER_ITERATED: &str = "// tidy: never iterated";

/// One violation for each banned name in the non-test code of a pure crate's file.
pub(super) fn check(source: &Source) -> Vec<String> {
    if !PURE.iter().any(|pure| source.path.starts_with(pure)) {
        return Vec::new();
    }
    let mut violations = Vec::new();
    let mut is_allowed_above = false;
    for ((at, code), text) in source.shipped_code.lines().enumerate().zip(source.text.lines()) {
        let is_allowed = text.contains(NEVER_ITERATED);
        let is_hash_allowed = is_allowed || is_allowed_above || code.trim_start().starts_with("use ");
        is_allowed_above = is_allowed;
        for (names, instead) in BANNED {
            let banned = names.iter().filter(|name| has_word(code, name));
            for name in banned.filter(|name| !(is_hash_allowed && name.starts_with("Hash"))) {
                violations.push(format!(
                    "{}:{}: a pure crate names `{name}`: {instead}",
                    source.path,
                    at + 1
                ));
            }
        }
    }
    violations
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check_at(path: &str, text: &str, lines: &[usize]) {
        let found = check(&Source::read(path, text.to_owned()).unwrap());
        assert_eq!(found.len(), lines.len(), "{found:?}");
        for (violation, line) in found.iter().zip(lines) {
            assert!(violation.starts_with(&format!("{path}:{line}: ")), "{violation}: {text}");
        }
    }

    #[test]
    fn a_pure_crate_reads_no_clock_and_no_environment() {
        check_at("peer/core/src/a.rs", "//! A.\nlet t = std::time::Instant::now();\n", &[2]);
        check_at("peer/core/src/a.rs", "use std::env;\nuse std::fs::File;\n", &[1, 2]);
        check_at("operator/plan/src/a.rs", "let r = rand::rng();\nlet t = SystemTime::now();\n", &[1, 2]);
        check_at("peer/core/src/a.rs", "use std::time::Duration; // no Instant here\n", &[]);
        check_at("peer/src/a.rs", "let t = Instant::now();\n", &[]);
        check_at("peer/core/src/a.rs", "#[cfg(test)]\nmod tests {\n use std::env;\n}\n", &[]);
    }

    #[test]
    fn a_hash_map_needs_a_comment_that_it_is_never_iterated() {
        check_at("peer/core/src/a.rs", "use std::collections::HashMap;\nx: HashMap<u8, u8>,\n", &[2]);
        check_at("peer/core/src/a.rs", "// tidy: never iterated\nx: HashMap<u8, u8>,\n", &[]);
        check_at("peer/core/src/a.rs", "x: HashSet<u8>, // tidy: never iterated\n", &[]);
    }
}
