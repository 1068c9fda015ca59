//! Stops the build of the peer if `make` is missing, or if the path of the build has a space; see `build.rs`.
//! jemalloc would fail later, without a clear cause.
//!
//! Cargo first runs the jobs that most other jobs wait for. As a build dependency of the peer, this check
//! therefore runs before jemalloc's build script. In the peer's own build script, it would run afterwards.
