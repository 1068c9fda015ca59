//! Cargo builds the build dependency `sorcha-require-make` only for a package that has a build script.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
}
