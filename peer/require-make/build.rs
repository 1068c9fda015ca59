//! Fails without `make`, which the build script of jemalloc runs.

use std::process::Command;

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    if Command::new("make").arg("--version").output().is_err() {
        println!("cargo::error=sorcha-peer needs `make` to build jemalloc");
        println!("cargo::error=on Debian and Ubuntu, run `sudo apt-get install make`");
    }
}
