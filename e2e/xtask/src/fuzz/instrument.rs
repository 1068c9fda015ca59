//! Lets xtask act as a `rustc` wrapper (`RUSTC_WORKSPACE_WRAPPER`) during `cargo xtask fuzz`: it adds
//! libFuzzer's coverage instrumentation to the crates of the workspace only.
//!
//! The hundreds of dependencies are thus shared with every other build, and the first build takes only a few
//! minutes. The flags are those of cargo-fuzz, without a sanitizer: there is no unsafe code here, and a
//! sanitizer needs a nightly compiler.

use std::ffi::OsString;
use std::process::{Command, ExitCode};

use crate::shell::print_error;

/// The environment variable that tells xtask that cargo calls it as the compiler's wrapper.
pub(super) const VARIABLE: &str = "SORCHA_FUZZ_RUSTC";

/// Edge counters with their addresses, and tracing of comparisons. Light optimisation makes the slowest
/// targets several times as fast; debug assertions and overflow checks stay on. Cargo does not see these
/// flags: after changing them run `cargo clean -p sorcha-peer-core`, on which all instrumented crates depend.
const FLAGS: [&str; 8] = [
    "-Copt-level=1",
    "-Cdebug-assertions=on",
    "-Coverflow-checks=on",
    "-Cpasses=sancov-module",
    "-Cllvm-args=-sanitizer-coverage-level=4",
    "-Cllvm-args=-sanitizer-coverage-inline-8bit-counters",
    "-Cllvm-args=-sanitizer-coverage-pc-table",
    "-Cllvm-args=-sanitizer-coverage-trace-compares",
];

/// If cargo has called xtask as a wrapper, runs the real compiler, with `FLAGS` for code that is linked into
/// a fuzz target. Otherwise returns `None`.
pub(crate) fn as_compiler() -> Option<ExitCode> {
    std::env::var_os(VARIABLE)?;
    let mut args = std::env::args_os().skip(1);
    let compiler = args.next()?;
    let args: Vec<OsString> = args.collect();
    let mut command = Command::new(&compiler);
    command.args(&args);
    if goes_into_a_target(&args) {
        command.args(FLAGS);
    }
    Some(match command.status() {
        Ok(status) => status.code().map_or(ExitCode::FAILURE, |code| ExitCode::from(code as u8)),
        Err(error) => {
            print_error(&format!("{} does not start: {error}", compiler.display()));
            ExitCode::FAILURE
        }
    })
}

/// Whether this compiler call builds code for a fuzz target. Build scripts and procedural macros run without
/// libFuzzer linked in.
fn goes_into_a_target(args: &[OsString]) -> bool {
    let follows = |name: &str, value: &str| args.windows(2).any(|pair| pair[0] == name && pair[1] == value);
    let is_named = args.iter().any(|arg| arg == "--crate-name");
    is_named && !follows("--crate-name", "build_script_build") && !follows("--crate-type", "proc-macro")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn build_scripts_macros_and_questions_are_left_alone() {
        let check = |line: &str, expected: bool| {
            let args: Vec<OsString> = line.split(' ').map(OsString::from).collect();
            assert_eq!(goes_into_a_target(&args), expected, "{line}");
        };
        check("--crate-name sorcha_peer --crate-type lib", true);
        check("--crate-name frames --crate-type bin", true);
        check("--crate-name build_script_build --crate-type bin", false);
        check("--crate-name derive --crate-type proc-macro", false);
        check("-vV", false);
    }
}
