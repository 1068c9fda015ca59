//! The bills of materials beside the packages, compared with the programs in the tarball.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, ensure};
use serde_json::Value;
use sha2::{Digest as _, Sha256};
use sorcha_e2e::{programs, require};

use crate::packages::machine::{check_needs, package, tarball};

/// The crates of the registry, as `name-version`, whose source files a program names in its panics and log
/// messages.
fn crates_named_in(program: &Path) -> anyhow::Result<BTreeSet<String>> {
    let mut grep = Command::new("grep");
    grep.env("LC_ALL", "C").args(["-aoE", "registry/src/[[:alnum:]._-]+/[[:alnum:].+_-]+"]).arg(program);
    let paths = programs::run(&mut grep)?.ok()?.text();
    Ok(paths.lines().filter_map(|path| path.rsplit('/').next()).map(str::to_owned).collect())
}

#[test]
fn each_program_has_a_bill_of_materials_with_its_checksum_and_every_crate_that_it_names() -> anyhow::Result<()>
{
    require!(check_needs());
    let unpacked = tempfile::tempdir()?;
    let mut tar = Command::new("tar");
    tar.arg("-xzf").arg(tarball()?).arg("--strip-components=1").current_dir(unpacked.path());
    programs::run(&mut tar)?.ok()?;
    for entry in std::fs::read_dir(unpacked.path().join("bin"))? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        let bill: Value = serde_json::from_slice(&std::fs::read(package(&format!("{name}-"))?)?)?;

        let checksum = hex::encode(Sha256::digest(std::fs::read(entry.path())?));
        let described = &bill["metadata"]["component"];
        ensure!(described["hashes"][0]["content"] == checksum, "{name} is not {described}");

        let mut unlisted = crates_named_in(&entry.path())?;
        for component in bill["components"].as_array().context("no components")? {
            let field = |key: &str| component[key].as_str().unwrap_or_default();
            unlisted.remove(&format!("{}-{}", field("name"), field("version")));
        }
        ensure!(unlisted.is_empty(), "the bill of materials of {name} lacks {unlisted:?}");
    }
    Ok(())
}
