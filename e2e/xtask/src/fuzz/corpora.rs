//! Updates the fuzzing corpora that are committed in `e2e/fuzz/corpora`. Each has all findings (inputs that
//! made its target fail), and a few small inputs that cover much code.
//!
//! Each target has one text file: an input per line, in Base64, and remarks that begin with `#`.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use super::FUZZ;
use super::run::{Target, files};
use crate::shell::{Workspace, print_error, print_line};

/// The line that separates the findings, which people and runs add, from the other inputs, which `--keep`
/// replaces.
const REST: &str = "# What reaches much with little, by `cargo xtask fuzz --keep`:";
/// Limit for the total size of a target's chosen inputs, so that all corpora are a few hundred KB.
const BYTES_MAX: usize = 12 * 1024;
/// Limit for the size of one chosen input.
const INPUT_BYTES_MAX: usize = 2 * 1024;

fn file(workspace: &Workspace, target: &Target) -> PathBuf {
    workspace.root().join(FUZZ).join("corpora").join(format!("{}.txt", target.name))
}

/// The findings of a file, and the rest.
fn read(file: &Path) -> (String, String) {
    let text = std::fs::read_to_string(file).unwrap_or_default();
    match text.split_once(REST) {
        Some((findings, rest)) => (findings.to_owned(), rest.trim_start().to_owned()),
        None => (text, String::new()),
    }
}

fn write(file: &Path, findings: &str, rest: &str) -> Result<()> {
    let rest = if rest.is_empty() { String::new() } else { format!("{REST}\n{rest}") };
    std::fs::write(file, format!("{findings}{rest}"))
        .with_context(|| format!("{} cannot be written", file.display()))
}

pub(super) fn add_finding(workspace: &Workspace, target: &Target, finding: &Path) -> Result<()> {
    let input = target.minimize(finding)?;
    let kind = finding.file_name().and_then(|name| name.to_str()?.split('-').next()).unwrap_or("crash");
    print_error(&format!("{}: a {kind} by {} bytes", target.name, input.len()));
    let file = file(workspace, target);
    let (findings, rest) = read(&file);
    let line = STANDARD.encode(input);
    if findings.lines().any(|known| known == line) {
        return Ok(());
    }
    write(&file, &format!("{findings}# A {kind}.\n{line}\n"), &rest)
}

/// Replaces all inputs but the findings by the smallest of a minimal set with the coverage of this machine's
/// runs, up to `BYTES_MAX`.
pub(super) fn rewrite(workspace: &Workspace, target: &Target) -> Result<()> {
    let chosen = target.corpus.with_file_name("chosen");
    let _none = std::fs::remove_dir_all(&chosen);
    std::fs::create_dir_all(&chosen)?;
    let merged =
        target.fuzzer().arg("-set_cover_merge=1").args([&chosen, &target.kept, &target.corpus]).output()?;
    ensure!(
        merged.status.success(),
        "{} does not merge: {}",
        target.name,
        String::from_utf8_lossy(&merged.stderr)
    );
    let mut inputs = files(&chosen)?.iter().map(std::fs::read).collect::<std::io::Result<Vec<_>>>()?;
    inputs.sort_by_key(Vec::len);
    let mut room = BYTES_MAX;
    let fits = inputs.iter().take_while(|input| {
        let fits = input.len() <= room.min(INPUT_BYTES_MAX);
        room -= if fits { input.len() } else { 0 };
        fits
    });
    let lines: Vec<String> = fits.map(|input| format!("{}\n", STANDARD.encode(input))).collect();
    let file = file(workspace, target);
    write(&file, &read(&file).0, &lines.concat())?;
    print_line(&format!("{:14} keeps {} of {} inputs", "", lines.len(), inputs.len()));
    Ok(())
}
