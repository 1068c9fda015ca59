//! Stops the build of the peer if `make` is missing; see `build.rs`. jemalloc would fail later, without
//! naming the missing program.
//!
//! Cargo first runs the jobs that most other jobs wait for. As a build dependency of the peer, this check
//! therefore runs before jemalloc's build script. In the peer's own build script, it would run afterwards.
