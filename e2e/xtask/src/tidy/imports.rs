//! The import rules of `cargo xtask tidy` (ARCHITECTURE.md, invariant 7): no cycles between the modules of a
//! crate, and a subsystem of peer/core imports only the subsystems that `SUBSYSTEMS` allows it.

use std::collections::{BTreeMap, BTreeSet};

use super::source::Source;

const CORE: &str = "peer/core";

/// The subsystems, each with those that it may import; what concerns any other passes through `peer.rs`.
pub(super) const SUBSYSTEMS: [(&str, &[&str]); 11] = [
    ("links", &[]),
    ("trust", &[]),
    ("submission", &[]),
    ("membership", &["links"]),
    ("traversal", &["links", "membership", "trust"]),
    ("dissemination", &["links", "membership"]),
    ("sync", &["links", "dissemination"]),
    ("durability", &["links"]),
    ("registers", &["links"]),
    ("erasures", &["links"]),
    ("restore", &["dissemination"]),
];

/// One import. Both paths begin with the folder of the crate.
struct Import {
    from: Vec<String>,
    to: Vec<String>,
    /// File and line.
    place: String,
}

/// Every violation in the imports of these files.
pub(super) fn check(sources: &[Source]) -> Vec<String> {
    let imports: Vec<Import> = sources.iter().flat_map(find_imports).collect();
    let mut violations = Vec::new();
    // For each module: which of its children imports which, and where.
    let mut siblings: BTreeMap<&[String], BTreeMap<(&str, &str), &str>> = BTreeMap::new();
    for Import { from: importer, to: imported, place } in &imports {
        let common = importer.iter().zip(imported).take_while(|(from, to)| from == to).count();
        let (Some(from), Some(to)) = (importer.get(common), imported.get(common)) else { continue };
        siblings.entry(&importer[..common]).or_default().entry((from, to)).or_insert(place);
        let allowed = SUBSYSTEMS.iter().find(|(name, _)| importer[..common] == [CORE] && name == from);
        let is_subsystem = SUBSYSTEMS.iter().any(|(name, _)| name == to);
        if is_subsystem && allowed.is_some_and(|(_, allowed)| !allowed.contains(&to.as_str())) {
            violations.push(format!(
                "{place}: subsystem `{from}` of peer/core imports `{to}`, which is not below it: return a value or send \
                 a signal, and let peer.rs pass it on"
            ));
        }
    }
    violations.dedup();
    for edges in siblings.values() {
        for ((from, to), place) in edges.iter().filter(|((from, to), _)| reaches(edges, to, from)) {
            violations.push(format!(
                "{place}: `{from}` imports `{to}`, which imports `{from}` in turn: move what both need into a module \
                 below them"
            ));
        }
    }
    violations
}

fn reaches(edges: &BTreeMap<(&str, &str), &str>, from: &str, to: &str) -> bool {
    let mut seen = BTreeSet::new();
    let mut open = vec![from];
    while let Some(module) = open.pop() {
        if seen.insert(module) {
            open.extend(edges.keys().filter(|(from, _)| *from == module).map(|(_, to)| *to));
        }
    }
    seen.contains(to)
}

/// A file's imports by paths that begin with `crate` or `super`, except those in tests and documentation.
fn find_imports(source: &Source) -> Vec<Import> {
    let path = source.path.trim_end_matches(".rs").split_once("/src/");
    // Skip the crate root, which declares all modules.
    let Some((folder, path)) = path.filter(|(_, path)| !["lib", "main"].contains(path)) else {
        return Vec::new();
    };
    let names = path.trim_end_matches("/mod").split('/');
    let module: Vec<String> = [folder].into_iter().chain(names).map(str::to_owned).collect();
    let code = &source.shipped_code;
    let mut imports = Vec::new();
    for (start, base) in [("crate::", &module[..1]), ("super::", &module[..module.len() - 1])] {
        for (at, _) in code.match_indices(start) {
            let mut paths = Vec::new();
            collect_paths(&mut &code[at + start.len()..], base.to_vec(), &mut paths);
            let place = format!("{}:{}", source.path, code[..=at].lines().count());
            imports.extend(paths.into_iter().map(|to| Import {
                from: module.clone(),
                to,
                place: place.clone(),
            }));
        }
    }
    imports
}

/// The modules named by a path or by a tree of paths; names of types and functions end a path.
fn collect_paths(text: &mut &str, mut path: Vec<String>, found: &mut Vec<Vec<String>>) {
    loop {
        *text = text.trim_start();
        let end = text.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap_or(text.len());
        let (name, rest) = text.split_at(end);
        *text = rest;
        if !name.is_empty() {
            path.push(name.to_owned());
            let Some(rest) = text.strip_prefix("::") else { return found.push(path) };
            *text = rest;
        } else if let Some(rest) = text.strip_prefix('{') {
            *text = rest;
            loop {
                collect_paths(text, path.clone(), found);
                *text = text.trim_start();
                let Some(rest) = text.strip_prefix(',') else { break };
                *text = rest;
            }
            *text = text.strip_prefix('}').unwrap_or(text);
            return;
        } else {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check_all(files: &[(&str, &str)], expected: &[&str]) {
        let read =
            |(path, text): &(&str, &str)| Source::read(&format!("{CORE}/src/{path}"), (*text).to_owned());
        let sources: Vec<Source> = files.iter().map(|file| read(file).unwrap()).collect();
        let found = check(&sources);
        assert_eq!(found.len(), expected.len(), "{files:?}: {found:?}");
        assert!(found.iter().zip(expected).all(|(found, part)| found.contains(part)), "{found:?}");
    }

    #[test]
    fn a_subsystem_imports_only_those_below_it() {
        check_all(&[("sync/mod.rs", "use crate::links::Links;\nuse crate::types::Time;\n")], &[]);
        check_all(
            &[("links/table.rs", "use crate::sync::Round;\n")],
            &["links/table.rs:1: subsystem `links`"],
        );
        check_all(
            &[("durability/mod.rs", "use crate::{\n    types::{A, B},\n    sync::{Round, Side},\n};\n")],
            &["`durability` of peer/core imports `sync`"],
        );
        check_all(&[("trust/mod.rs", "fn f() { crate::membership::note(); }\n")], &["`trust`"]);
        check_all(&[("peer.rs", "use crate::sync::Round;\n"), ("peer/views.rs", "use super::Peer;\n")], &[]);
    }

    #[test]
    fn modules_do_not_import_one_another_in_a_circle() {
        let circle = [("a.rs", "use crate::b::B;\n"), ("b/mod.rs", ""), ("b/c.rs", "use crate::a::A;\n")];
        check_all(&circle, &["a.rs:1: `a` imports `b`", "b/c.rs:1: `b` imports `a`"]);
        let siblings = [("b/c.rs", "use super::d::D;\n"), ("b/d.rs", "use super::{B, c::C};\n")];
        check_all(&siblings, &["`c` imports `d`", "`d` imports `c`"]);
        check_all(&[("b/mod.rs", "use self::c::C;\n"), ("b/c.rs", "use super::B;\n")], &[]);
        check_all(&[("b/c.rs", "use super::d::D;\n"), ("b/d.rs", "#[cfg(doc)]\nuse super::c::C;\n")], &[]);
    }

    #[test]
    fn each_crate_is_checked_by_itself() {
        let count = |files: [(&str, &str); 2]| {
            check(&files.map(|(path, text)| Source::read(path, text.to_owned()).unwrap())).len()
        };
        assert_eq!(count([("peer/src/a.rs", "use crate::b::B;"), ("peer/src/b.rs", "use crate::a::A;")]), 2);
        assert_eq!(count([("peer/src/a.rs", "use crate::b::B;"), ("crds/src/b.rs", "use crate::a::A;")]), 0);
        assert_eq!(count([("peer/src/links.rs", "use crate::sync::S;"), ("peer/src/sync.rs", "")]), 0);
    }
}
