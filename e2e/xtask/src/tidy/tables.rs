//! A rule of `cargo xtask tidy`: which subsystem of peer/core may use which of the tables in its `Context`
//! (ARCHITECTURE.md, invariant 7).

use super::imports::SUBSYSTEMS;
use super::source::Source;

/// Each table, with the subsystems that may use it. `peer.rs` may use all.
const TABLES: [(&str, &[&str]); 10] = [
    (
        "registers",
        &[
            "registers",
            "erasures",
            "submission",
            "links",
            "membership",
            "dissemination",
            "sync",
            "durability",
            "restore",
        ],
    ),
    ("erasures", &["erasures", "registers", "dissemination", "sync", "durability", "restore"]),
    ("sites", &["membership", "links", "traversal", "dissemination", "sync"]),
    ("store", &["dissemination", "sync", "durability", "restore"]),
    ("reputation", &["trust", "links", "membership", "dissemination"]),
    ("holders", &["durability", "links"]),
    ("hubs", &["links", "dissemination"]),
    ("local_addresses", &["traversal", "sync"]),
    ("copy_checks", &["durability", "sync"]),
    ("refusals", &["registers", "erasures"]),
];

/// One violation for each table that the file's subsystem uses and may not.
pub(super) fn check(source: &Source) -> Vec<String> {
    let module = source.path.strip_prefix("peer/core/src/").and_then(|path| path.split(['/', '.']).next());
    let Some((subsystem, _)) = SUBSYSTEMS.iter().find(|(name, _)| Some(*name) == module) else {
        return Vec::new();
    };
    let is_separator = |letter: char| !letter.is_alphanumeric() && letter != '_';
    // Without white space, so that a chain over several lines is found too.
    let code: String = source.shipped_code.split_whitespace().collect();
    let fields: Vec<&str> =
        code.split("ctx.").skip(1).filter_map(|rest| rest.split(is_separator).next()).collect();
    let forbidden =
        TABLES.iter().filter(|(table, users)| fields.contains(table) && !users.contains(subsystem));
    let describe = |(table, _): &(&str, _)| {
        format!(
            "{}: subsystem `{subsystem}` of peer/core may not use the table `{table}`: let peer.rs pass in what it needs",
            source.path
        )
    };
    forbidden.map(describe).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_subsystem_uses_only_its_tables() {
        for (file, code, violations) in [
            ("links/hubs.rs", "fn f() { ctx.hubs.len(); ctx.now; }", 0),
            ("trust/mod.rs", "fn f() { net.ctx\n    .hubs.len(); }", 1),
            ("restore.rs", "fn f() { g(&ctx.holders, &mut ctx.sites); }", 2),
            ("peer.rs", "fn f() { ctx.holders.len(); }", 0),
        ] {
            let source = Source::read(&format!("peer/core/src/{file}"), code.to_owned()).unwrap();
            assert_eq!(check(&source).len(), violations, "{file}");
        }
    }
}
