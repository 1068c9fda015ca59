//! Programs from conda-forge, which take seconds to install and minutes to build.

use std::path::Path;
use std::process::Command;

use anyhow::Result;

use crate::shell::print_line;

/// Copies those of `programs` that the packages have into `directory`, and returns their names.
///
/// Returns none if micromamba or a package is missing; the caller builds the programs then.
pub(super) fn install<'a>(
    packages: &[&str],
    version: &str,
    programs: &[&'a str],
    directory: &Path,
) -> Result<Vec<&'a str>> {
    if packages.is_empty() {
        return Ok(Vec::new());
    }
    let environment = directory.join("conda");
    let mut micromamba = Command::new("micromamba");
    // The programs are written in Go, and need no other packages.
    micromamba.args(["create", "--yes", "--quiet", "--no-deps", "--channel", "conda-forge", "--prefix"]);
    micromamba.arg(&environment).args(packages.iter().map(|package| format!("{package}=={version}")));
    if !micromamba.output().is_ok_and(|output| output.status.success()) {
        print_line(&format!(
            "{} {version} cannot be installed with micromamba, and is built",
            packages.join(", ")
        ));
        return Ok(Vec::new());
    }
    let mut installed = Vec::new();
    for program in programs {
        let path = environment.join("bin").join(program);
        if path.is_file() {
            std::fs::rename(path, directory.join(program))?;
            installed.push(*program);
        }
    }
    std::fs::remove_dir_all(environment)?;
    Ok(installed)
}
