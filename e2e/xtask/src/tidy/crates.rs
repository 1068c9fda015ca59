//! The dependency rules of `cargo xtask tidy`: a crate may depend only on crates of lower layers, a crate in
//! common/ on none in peer/ or operator/, and no crate may pull in the libraries that `NEVER` bans for it,
//! even indirectly.
//!
//! The layers are those of the table in ARCHITECTURE.md, "Crates".

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context as _, Result};
use serde_json::Value;

use super::architecture::Architecture;
use crate::shell::{Workspace, output};

/// Asynchronous runtimes, sockets, HTTP, TLS. Other libraries for these bring one of them along.
const NETWORK: &[&str] =
    &["async-std", "hyper", "mio", "rustls", "smol", "socket2", "tokio", "tonic", "tower"];
const CLUSTER_CLIENT: &[&str] = &["kube-client", "kube-runtime"];
/// The types of manifests need these, but no client.
const CLUSTER_TYPES: &[&str] = &["kube", "k8s-openapi"];
const DATABASE: &[&str] = &["redb"];
/// Entropy, clocks, files, logs, metrics.
const IMPURE: &[&str] =
    &["fastrand", "getrandom", "prometheus", "ring", "rustix", "tempfile", "tracing", "web-time"];

/// The folder of the crates that all programs share, and the folders that these must not depend on.
const COMMON: &str = "common";
const PROGRAM_FOLDERS: [&str; 2] = ["peer", "operator"];

/// Crates, and what their normal dependencies must not reach, with everything that these pull in.
const NEVER: [(&[&str], &[&[&str]]); 11] = [
    (
        &[
            "sorcha-text",
            "sorcha-settings",
            "sorcha-problems",
            "sorcha-rate-limit",
            "sorcha-registers",
            "sorcha-require-make",
            "sorcha-peer-core",
            "sorcha-peer-cursors",
            "sorcha-operator-plan",
        ],
        &[NETWORK, CLUSTER_CLIENT, DATABASE, IMPURE],
    ),
    (
        &[
            "sorcha-proto",
            "sorcha-crds",
            "sorcha-config",
            "sorcha-content",
            "sorcha-metrics",
            "sorcha-peer-wire",
            "sorcha-pki",
            "sorcha-roster",
            "sorcha-service-accounts",
        ],
        &[NETWORK, CLUSTER_CLIENT, DATABASE],
    ),
    (&["sorcha-peer-sim", "sorcha-operator-sim"], &[NETWORK, CLUSTER_CLIENT, DATABASE]),
    // Linked into both the peer and the operator.
    (
        &[
            "sorcha-web",
            "sorcha-cli",
            "sorcha-client",
            "sorcha-tls",
            "sorcha-file-watch",
            "sorcha-state-file",
            "sorcha-tasks",
        ],
        &[CLUSTER_TYPES, CLUSTER_CLIENT, DATABASE],
    ),
    (&["sorcha-operator-services", "sorcha-operator-local"], &[CLUSTER_CLIENT, DATABASE]),
    (
        &["sorcha-operator-kube", "sorcha-operator-controller", "sorcha-operator-kubectl", "sorcha-operator"],
        &[DATABASE],
    ),
    (
        &[
            "sorcha-peer-system",
            "sorcha-peer-identity",
            "sorcha-peer-net",
            "sorcha-backup",
            "sorcha-consume",
            "sorcha-proof",
        ],
        &[CLUSTER_TYPES, CLUSTER_CLIENT, DATABASE],
    ),
    (
        &["sorcha-peer-store", "sorcha-peer-node", "sorcha-peer-api", "sorcha-peer"],
        &[CLUSTER_TYPES, CLUSTER_CLIENT],
    ),
    // The bridge needs no database: its state is in the peer and in the Sorcha installation.
    (&["sorcha-bridge"], &[CLUSTER_TYPES, CLUSTER_CLIENT, DATABASE]),
    // xtask must build in seconds.
    (&["xtask", "xtask-launcher"], &[NETWORK, CLUSTER_TYPES, DATABASE, &["serde-saphyr"]]),
    (
        &[
            "sorcha-bench",
            "sorcha-chaos",
            "sorcha-e2e",
            "sorcha-fuzz",
            "sorcha-stopwatch",
            "sorcha-test-size",
        ],
        &[],
    ),
];

/// Every violation in the crates of the workspace, and in their map.
pub(super) fn check(workspace: &Workspace) -> Result<Vec<String>> {
    let architecture = std::fs::read_to_string(workspace.root().join("ARCHITECTURE.md"));
    let architecture = architecture.context("ARCHITECTURE.md cannot be read")?;
    let architecture = Architecture::parse(&architecture)?;
    let metadata = workspace.metadata()?;
    let packages = metadata["packages"].as_array().context("cargo metadata lists no packages")?;
    let mut folders = BTreeMap::new();
    for package in packages {
        let manifest =
            Path::new(text(package, "manifest_path")).strip_prefix(text(&metadata, "workspace_root"))?;
        folders.insert(text(package, "name"), manifest.parent().context("a manifest has no folder")?);
    }
    let mut violations = architecture.check(workspace.root(), &folders);
    let layers = architecture.layers();
    for package in packages {
        let manifest = std::fs::read_to_string(text(package, "manifest_path"))?;
        // List all that the crate pulls in when it is built alone, with the features that it asks for itself.
        let args = ["tree", "--package", text(package, "name"), "--edges", "normal,no-proc-macro"];
        let tree = output(workspace.cargo(args).args(["--prefix", "none", "--format", "{p}"]))?;
        violations.extend(check_package(package, &manifest, &tree, &layers));
        violations.extend(check_common(package, &folders));
    }
    Ok(violations)
}

fn text<'a>(value: &'a Value, field: &str) -> &'a str {
    value[field].as_str().unwrap_or_default()
}

/// The names of a package's direct dependencies, with those of its tests and its build script.
fn dependencies(package: &Value) -> impl Iterator<Item = &str> {
    package["dependencies"].as_array().into_iter().flatten().map(|dependency| text(dependency, "name"))
}

fn check_common(package: &Value, folders: &BTreeMap<&str, &Path>) -> Vec<String> {
    let is_in = |name: &str, top: &str| folders.get(name).is_some_and(|folder| folder.starts_with(top));
    let name = text(package, "name");
    if !is_in(name, COMMON) {
        return Vec::new();
    }
    let violation = |dependency: &str| {
        let top = PROGRAM_FOLDERS.into_iter().find(|top| is_in(dependency, top))?;
        Some(format!(
            "`{name}` in {COMMON}/ depends on `{dependency}` in {top}/: move what both need to a crate in {COMMON}/"
        ))
    };
    dependencies(package).filter_map(violation).collect()
}

fn check_package(package: &Value, manifest: &str, tree: &str, layers: &BTreeMap<&str, u8>) -> Vec<String> {
    let name = text(package, "name");
    let rule = NEVER.iter().find(|(crates, _)| crates.contains(&name));
    let (Some(layer), Some((_, never))) = (layers.get(name), rule) else {
        return vec![format!(
            "the crate `{name}` has no layer or no rule: add it to the table in ARCHITECTURE.md and to NEVER in \
             e2e/xtask/src/tidy/crates.rs"
        )];
    };
    let mut violations = Vec::new();
    for dependency in dependencies(package) {
        if let Some(other) = layers.get(dependency).filter(|other| *other >= layer) {
            violations.push(format!(
                "`{name}` (layer {layer}) depends on `{dependency}` (layer {other}): a crate depends on lower layers \
                 only; move what both need to one of these"
            ));
        }
    }
    for never in never.iter().copied().flatten() {
        if tree.lines().any(|line| line.split(' ').next() == Some(never)) {
            violations.push(format!(
                "`{name}` reaches `{never}`, which it must never: `cargo tree -p {name} -e normal -i {never}` shows the \
                 way; drop the dependency or its feature"
            ));
        }
    }
    if !manifest.contains("[lints]\nworkspace = true") {
        let advice = "add `[lints]` with `workspace = true`";
        violations.push(format!("`{name}` does not inherit the workspace's lints: {advice}"));
    }
    if text(package, "description").trim().is_empty() {
        violations.push(format!("the crate `{name}` has no description: say what it is in a sentence"));
    }
    violations
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const LINTS: &str = "[lints]\nworkspace = true\n";
    const LAYERS: [(&str, u8); 6] = [
        ("sorcha-proto", 1),
        ("sorcha-peer-core", 1),
        ("sorcha-peer-wire", 2),
        ("sorcha-peer-sim", 3),
        ("sorcha-operator", 7),
        ("sorcha-peer", 7),
    ];

    fn check_one(name: &str, dependencies: &[&str], tree: &str) -> Vec<String> {
        let dependencies: Vec<Value> = dependencies.iter().map(|name| json!({ "name": name })).collect();
        let package = json!({ "name": name, "description": "X.", "dependencies": dependencies });
        check_package(&package, LINTS, tree, &BTreeMap::from(LAYERS))
    }

    fn check_layers(name: &str, dependencies: &[&str], part: Option<&str>) {
        let found = check_one(name, dependencies, "");
        match part {
            None => assert_eq!(found, [""; 0]),
            Some(part) => assert!(found.len() == 1 && found[0].contains(part), "{found:?}"),
        }
    }

    #[test]
    fn imports_go_downwards_only() {
        check_layers("sorcha-peer-core", &["sorcha-proto"], Some("on lower layers only"));
        check_layers("sorcha-peer-core", &["bytes"], None);
        check_layers("sorcha-peer-sim", &["sorcha-peer-wire", "sorcha-peer-core"], None);
        check_layers("sorcha-operator", &["sorcha-peer"], Some("`sorcha-peer` (layer 7)"));
        check_layers("sorcha-peer", &["sorcha-operator"], Some("on lower layers only"));
        check_layers("sorcha-new", &[], Some("has no layer"));
    }

    #[test]
    fn a_common_crate_depends_on_no_crate_of_the_peer_or_the_operator() {
        let folders = [
            ("pki", "common/pki"),
            ("text", "common/text"),
            ("proto", "proto"),
            ("core", "peer/core"),
            ("operator", "operator"),
        ];
        let folders = BTreeMap::from(folders.map(|(name, folder)| (name, Path::new(folder))));
        let check = |name: &str, dependency: &str| {
            check_common(&json!({ "name": name, "dependencies": [{ "name": dependency }] }), &folders)
        };
        assert!(check("pki", "core")[0].contains("`pki` in common/ depends on `core` in peer/"));
        assert!(check("pki", "operator")[0].contains("in operator/"));
        for (name, dependency) in [("pki", "text"), ("pki", "proto"), ("pki", "bytes"), ("operator", "core")]
        {
            assert_eq!(check(name, dependency), [""; 0]);
        }
    }

    #[test]
    fn a_pure_crate_reaches_no_runtime() {
        let tree = "sorcha-peer-core v0.1.0 (path)\nbytes v1.0.0\nrand v0.9.0\n";
        assert_eq!(check_one("sorcha-peer-core", &[], tree), [""; 0]);
        let found =
            check_one("sorcha-peer-core", &[], &format!("{tree}getrandom v0.3.0\ntokio v1.0.0 (*)\n"));
        assert_eq!(found.len(), 2);
        assert!(found[0].contains("reaches `tokio`") && found[1].contains("reaches `getrandom`"));
    }

    #[test]
    fn a_crate_must_inherit_the_lints_and_have_a_description() {
        let layers = BTreeMap::from([("sorcha-peer", 7)]);
        let check = |description: &str, manifest: &str| {
            let package = json!({ "name": "sorcha-peer", "description": description });
            check_package(&package, manifest, "", &layers)
        };
        assert_eq!(check("X.", LINTS), [""; 0]);
        assert!(check("X.", "[package]\n")[0].contains("does not inherit"));
        assert!(check("", LINTS)[0].contains("no description"));
    }
}
