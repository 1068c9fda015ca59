//! `cargo xtask pgo`: builds `sorcha-peer` with profile-guided optimisation (PGO).
//!
//! A transaction passes through thousands of functions, and none of them takes much of the time. With the
//! counters of a training run the compiler inlines along that path and moves all other code out of it.
//! docs/internals/benchmarks.md explains how to measure the gain.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};

use crate::llvm;
use crate::shell::{Workspace, print_line, run, step};
use crate::static_programs::{Platform, build_with};

const PEER: &str = "sorcha-peer";
/// The cargo profile (Cargo.toml). Both builds use it, because it is part of the symbol names by which
/// counters are found.
const CARGO_PROFILE: &str = "pgo";
/// Arguments of `e2e/bench/peers`: applications at five peers, then catching up over each transport.
const TRAINING_RUNS: [&[&str]; 2] = [&["mixed"], &["rungs", "--rounds=1", "--small=10000", "--large=8"]];

/// Builds the peer for this machine, statically linked, and returns its directory.
pub(crate) fn build(workspace: &Workspace) -> Result<PathBuf> {
    for variable in ["RUSTFLAGS", "CARGO_ENCODED_RUSTFLAGS"] {
        ensure!(
            std::env::var_os(variable).is_none(),
            "{variable} would replace the flags of this build: unset it"
        );
    }
    let tools = llvm::find_tools()?;
    let target = workspace.target_directory()?;
    ensure!(
        !target.to_string_lossy().contains(char::is_whitespace),
        "compiler flags cannot name {}: set CARGO_TARGET_DIR to a path without spaces",
        target.display()
    );
    let training = target.join("training");
    let counters = training.join("counters");
    let profile = training.join("peer.profdata");
    let instrumented = training.join(PEER);
    // Counters of an earlier build would be added to the new ones.
    if counters.exists() {
        std::fs::remove_dir_all(&counters)?;
    }
    std::fs::create_dir_all(&counters).with_context(|| format!("{} cannot be made", counters.display()))?;
    let build_peer = |option: &str, path: &Path| {
        let flags = format!("-C {option}={}", path.display());
        build_with(workspace, Platform::of_this_machine(), &[(PEER, PEER)], CARGO_PROFILE, &flags)
    };

    // Moved, so that a failure does not leave this slow program in the place of the result.
    std::fs::rename(build_peer("profile-generate", &counters)?.join(PEER), &instrumented)?;
    step("training", || train(workspace, &instrumented))?;
    run(Command::new(tools.join("llvm-profdata")).args(["merge", "-o"]).args([&profile, &counters]))?;
    let built = build_peer("profile-use", &profile)?;
    print_line(&built.join(PEER).to_string_lossy());
    Ok(built)
}

fn train(workspace: &Workspace, peer: &Path) -> Result<()> {
    // The load generator is built as for the tests: its speed does not matter.
    run(&mut workspace.cargo(["build", "--workspace", "--example", "bench"]))?;
    let generator = workspace.target_directory()?.join("debug/examples/bench");
    for arguments in TRAINING_RUNS {
        let mut command = Command::new(&generator);
        // The paths of the peers' Unix sockets must be short.
        command.arg("--program").arg(peer).arg("--directory").arg(std::env::temp_dir());
        run(command.args(arguments).env_remove("LLVM_PROFILE_FILE"))?;
    }
    Ok(())
}
