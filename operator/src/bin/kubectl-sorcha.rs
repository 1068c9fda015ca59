//! Entry point of the kubectl plugin `kubectl sorcha`, which the crate `sorcha_operator_kubectl` implements.

use std::process::ExitCode;

fn main() -> ExitCode {
    sorcha_operator_kubectl::main()
}
