//! The program `sorcha-peer`; everything is in the library.

/// The peer's buffers are short-lived and freed by other threads than allocated them (measured against
/// glibc's allocator: 6 % more transactions/s in catch-up, and a fifth less memory for a process with 100
/// peers).
#[cfg(feature = "jemalloc")]
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

fn main() -> std::process::ExitCode {
    sorcha_peer::cli::main()
}
