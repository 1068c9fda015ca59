//! The software bill of materials (SBOM) of a packaged program, in CycloneDX 1.6
//! (cyclonedx.org/docs/1.6/json).
//!
//! It lists what the linker is given: the crates for the target, with the features of the build, and the
//! libraries of the toolchain. Macros, build scripts and the dependencies of tests are left out. It holds no
//! path, random number or time of the build.

use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;

use anyhow::{Context as _, Result};
use serde_json::{Value, json};

use crate::image::archive::digest;
use crate::shell::{Workspace, output};
use crate::static_programs::Platform;

/// A line of `cargo tree --prefix depth` then reads `2|http v1.5.0|MIT OR Apache-2.0|`.
const TREE_FORMAT: &str = "|{p}|{l}|";

/// The crates of one `cargo build`, by `name@version`.
pub(super) struct CrateGraph(BTreeMap<String, Crate>);

struct Crate {
    name: String,
    version: String,
    /// An SPDX expression; empty if the crate names none.
    licence: String,
    /// SHA-256 of its archive at crates.io. The workspace's own crates have none.
    checksum: Option<String>,
    dependencies: BTreeSet<String>,
}

/// Versions of the libraries that the toolchain links into every static program. Unknown for programs that
/// were built elsewhere.
#[derive(Default)]
pub(super) struct Toolchain {
    rust: Option<String>,
    glibc: Option<String>,
    gcc: Option<String>,
}

/// The program that a bill of materials describes.
pub(super) struct Program<'a> {
    pub(super) name: &'a str,
    /// The cargo package that builds it.
    pub(super) package: &'a str,
    pub(super) binary: &'a [u8],
}

impl CrateGraph {
    /// Resolves these programs, each given as its package and its name. Name all that are built together:
    /// cargo gives a crate the features that any of them asks for, and features add dependencies.
    pub(super) fn resolve(
        workspace: &Workspace,
        platform: Platform,
        programs: &[(&str, &str)],
    ) -> Result<Self> {
        let mut tree =
            workspace.cargo(["tree", "--locked", "--color", "never", "--target", platform.target()]);
        tree.args(["--edges", "normal,no-proc-macro", "--prefix", "depth", "--format", TREE_FORMAT]);
        for (package, _) in programs {
            tree.args(["--package", package]);
        }
        let tree = output(&mut tree)?;
        let lock_file = std::fs::read_to_string(workspace.root().join("Cargo.lock"));
        Self::parse(&tree, &lock_file.context("Cargo.lock cannot be read")?)
    }

    fn parse(tree: &str, lock_file: &str) -> Result<Self> {
        let checksums = parse_checksums(lock_file);
        let mut crates: BTreeMap<String, Crate> = BTreeMap::new();
        let mut ancestors: Vec<String> = Vec::new();
        for line in tree.lines().filter(|line| !line.is_empty()) {
            let (depth, name, version, licence) = parse_tree_line(line)
                .with_context(|| format!("`cargo tree` prints an unknown line: {line}"))?;
            let id = format!("{name}@{version}");
            ancestors.truncate(depth);
            if let Some(parent) = ancestors.last().and_then(|parent| crates.get_mut(parent)) {
                parent.dependencies.insert(id.clone());
            }
            crates.entry(id.clone()).or_insert_with(|| Crate {
                name: name.to_owned(),
                version: version.to_owned(),
                // Older crates write `MIT/Apache-2.0`, which is not SPDX.
                licence: licence.split('/').map(str::trim).collect::<Vec<_>>().join(" OR "),
                checksum: checksums.get(&(name, version)).map(|checksum| (*checksum).to_owned()),
                dependencies: BTreeSet::new(),
            });
            ancestors.push(id);
        }
        Ok(Self(crates))
    }

    /// All crates that `root` depends on, directly or not.
    fn dependencies_of<'a>(&'a self, root: &'a Crate) -> BTreeMap<&'a str, &'a Crate> {
        let mut found = BTreeMap::new();
        let mut queue: Vec<&String> = root.dependencies.iter().collect();
        while let Some(id) = queue.pop() {
            let dependency = &self.0[id];
            if found.insert(id.as_str(), dependency).is_none() {
                queue.extend(&dependency.dependencies);
            }
        }
        found
    }
}

/// Depth, name, version and licence.
fn parse_tree_line(line: &str) -> Option<(usize, &str, &str, &str)> {
    let (depth, rest) = line.split_once('|')?;
    let (name, rest) = rest.split_once(" v")?;
    // The folder of one of our crates follows its version.
    let version = rest.split([' ', '|']).next()?;
    Some((depth.parse().ok()?, name, version, rest.rsplit('|').nth(1)?))
}

/// The checksums of Cargo.lock, by name and version.
fn parse_checksums(lock_file: &str) -> BTreeMap<(&str, &str), &str> {
    let packages = lock_file.split("[[package]]").filter_map(|package| {
        let field = |key: &str| {
            package.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix(" = \"")?.strip_suffix('"'))
        };
        Some(((field("name")?, field("version")?), field("checksum")?))
    });
    packages.collect()
}

impl Crate {
    fn to_component(&self, id: &str) -> Value {
        let mut component = library(id, &self.name, Some(&self.version), &self.licence);
        // A package URL without a repository names a crate of crates.io.
        if let Some(checksum) = &self.checksum {
            component["purl"] = json!(format!("pkg:cargo/{}", id.replace('+', "%2B")));
            component["hashes"] = json!([{ "alg": "SHA-256", "content": checksum }]);
        }
        component
    }
}

impl Toolchain {
    /// Asks the compilers that build for this platform.
    pub(super) fn detect(workspace: &Workspace, platform: Platform) -> Result<Self> {
        let rustc = output(Command::new("rustc").arg("--version").current_dir(workspace.root()))?;
        let print_macros = ["-E", "-dM", "-include", "features.h", "-x", "c", "-"];
        let macros = output(Command::new(platform.linker()).args(print_macros))?;
        let version = |parts: &[&str]| {
            let value =
                |name: &&str| macros.lines().find_map(|line| line.strip_prefix(&format!("#define {name} ")));
            Some(parts.iter().map(value).collect::<Option<Vec<_>>>()?.join("."))
        };
        Ok(Self {
            rust: rustc.split(' ').nth(1).map(str::to_owned),
            glibc: version(&["__GLIBC__", "__GLIBC_MINOR__"]),
            gcc: version(&["__GNUC__", "__GNUC_MINOR__", "__GNUC_PATCHLEVEL__"]),
        })
    }

    /// Name, version and licence of each library.
    fn libraries(&self) -> [(&'static str, Option<&str>, &'static str); 3] {
        [
            ("glibc", self.glibc.as_deref(), "LGPL-2.1-or-later"),
            ("libgcc", self.gcc.as_deref(), "GPL-3.0-or-later WITH GCC-exception-3.1"),
            ("rust-std", self.rust.as_deref(), "MIT OR Apache-2.0"),
        ]
    }
}

fn library(id: &str, name: &str, version: Option<&str>, licence: &str) -> Value {
    let mut component = json!({ "type": "library", "bom-ref": id, "name": name });
    if let Some(version) = version {
        component["version"] = json!(version);
    }
    if !licence.is_empty() {
        component["licenses"] = json!([{ "expression": licence }]);
    }
    component
}

impl Program<'_> {
    /// The CycloneDX document, dated `unix_seconds`.
    pub(super) fn bill_of_materials(
        &self,
        crates: &CrateGraph,
        toolchain: &Toolchain,
        unix_seconds: u64,
    ) -> Result<Value> {
        let root = crates.0.values().find(|candidate| candidate.name == self.package);
        let root = root.with_context(|| format!("`cargo tree` does not list {}", self.package))?;
        let mut program = library(self.name, self.name, Some(&root.version), &root.licence);
        program["type"] = json!("application");
        program["hashes"] = json!([{ "alg": "SHA-256", "content": digest(self.binary) }]);

        let libraries = toolchain.libraries();
        let direct = root.dependencies.iter().map(String::as_str).chain(libraries.map(|(name, ..)| name));
        let mut dependencies = vec![json!({ "ref": self.name, "dependsOn": direct.collect::<Vec<_>>() })];
        let mut components = Vec::new();
        for (id, dependency) in crates.dependencies_of(root) {
            components.push(dependency.to_component(id));
            dependencies.push(json!({ "ref": id, "dependsOn": dependency.dependencies }));
        }
        components.extend(libraries.map(|(name, version, licence)| library(name, name, version, licence)));

        let time = output(Command::new("date").args(["-u", "-d", &format!("@{unix_seconds}"), "+%FT%TZ"]))?;
        Ok(json!({
            "bomFormat": "CycloneDX",
            "specVersion": "1.6",
            "version": 1,
            "metadata": { "timestamp": time.trim(), "component": program },
            "components": components,
            "dependencies": dependencies,
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::super::PROGRAMS;
    use super::*;

    /// Cargo prints the dependencies of `http` only where it first meets that crate.
    const TREE: &str = "\
0|first v0.2.0 (/clone/first)|Apache-2.0|
1|http v1.5.0|MIT/Apache-2.0|
2|bytes v1.0.0+extra|MIT|
1|only-of-first v1.0.0||

0|second v0.2.0 (/clone/second)|Apache-2.0|
1|ours v0.2.0 (/clone/ours)|Apache-2.0|
2|http v1.5.0|MIT/Apache-2.0| (*)
";
    const LOCK_FILE: &str = r#"
[[package]]
name = "bytes"
version = "1.0.0+extra"
checksum = "b1"

[[package]]
name = "bytes"
version = "2.0.0"
checksum = "b2"

[[package]]
name = "ours"
version = "0.2.0"
"#;

    fn describe(package: &str, crates: &CrateGraph, toolchain: &Toolchain) -> Value {
        let program = Program { name: "program", package, binary: b"binary" };
        program.bill_of_materials(crates, toolchain, 86_400).unwrap()
    }

    fn components(bill: &Value) -> BTreeMap<&str, &Value> {
        let components = bill["components"].as_array().unwrap().iter();
        components.map(|component| (component["name"].as_str().unwrap(), component)).collect()
    }

    #[test]
    fn a_program_lists_its_own_dependencies_and_none_of_another_program() {
        let bill = describe("second", &CrateGraph::parse(TREE, LOCK_FILE).unwrap(), &Toolchain::default());
        let names: Vec<&str> = components(&bill).into_keys().collect();
        assert_eq!(names, ["bytes", "glibc", "http", "libgcc", "ours", "rust-std"]);
        let expected = json!([
            { "ref": "program", "dependsOn": ["ours@0.2.0", "glibc", "libgcc", "rust-std"] },
            { "ref": "bytes@1.0.0+extra", "dependsOn": [] },
            { "ref": "http@1.5.0", "dependsOn": ["bytes@1.0.0+extra"] },
            { "ref": "ours@0.2.0", "dependsOn": ["http@1.5.0"] },
        ]);
        assert_eq!(bill["dependencies"], expected);
        assert_eq!(bill["metadata"]["component"]["hashes"][0]["content"], digest(b"binary"));
    }

    #[test]
    fn a_crate_of_the_registry_has_its_package_url_checksum_and_spdx_licence() {
        let bill = describe("second", &CrateGraph::parse(TREE, LOCK_FILE).unwrap(), &Toolchain::default());
        let components = components(&bill);
        assert_eq!(components["bytes"]["purl"], "pkg:cargo/bytes@1.0.0%2Bextra");
        assert_eq!(components["bytes"]["hashes"][0]["content"], "b1");
        assert_eq!(components["http"]["licenses"][0]["expression"], "MIT OR Apache-2.0");
        assert_eq!(components["ours"].get("purl"), None);
    }

    #[test]
    fn a_clone_in_another_folder_gives_the_same_bytes() {
        let [here, there] = [TREE, &TREE.replace("/clone", "/another v1|clone")].map(|tree| {
            describe("first", &CrateGraph::parse(tree, LOCK_FILE).unwrap(), &Toolchain::default())
        });
        assert_eq!(here.to_string(), there.to_string());
        assert_eq!(here["metadata"]["timestamp"], "1970-01-02T00:00:00Z");
    }

    #[test]
    fn the_peer_lists_its_allocator_and_c_library_but_no_macro_or_tool() {
        let workspace = Workspace::find().unwrap();
        let platform = Platform::of_this_machine();
        let crates = CrateGraph::resolve(&workspace, platform, &PROGRAMS).unwrap();
        let bill = describe("sorcha-peer", &crates, &Toolchain::detect(&workspace, platform).unwrap());
        let components = components(&bill);
        for linked in ["tikv-jemalloc-sys", "rustls", "sorcha-peer-core", "glibc", "libgcc", "rust-std"] {
            assert!(components.get(linked).is_some_and(|found| found["version"].is_string()), "{linked}");
        }
        for absent in ["serde_derive", "cc", "proptest", "windows-sys", "kube-client"] {
            assert!(!components.contains_key(absent), "{absent}");
        }
    }
}
