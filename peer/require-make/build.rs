//! Fails if the build script of jemalloc would: it runs `make`, and refuses a path with a space.

use std::process::Command;

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    if Command::new("make").arg("--version").output().is_err() {
        println!("cargo::error=sorcha-peer needs `make` to build jemalloc");
        println!("cargo::error=on Debian and Ubuntu, run `sudo apt-get install make`");
    }
    if std::env::var("OUT_DIR").is_ok_and(|folder| folder.contains(' ')) {
        println!("cargo::error=jemalloc cannot be built in a folder whose path has a space");
        println!("cargo::error=move the clone, or set CARGO_TARGET_DIR to a path without one");
    }
}
