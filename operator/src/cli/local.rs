//! `sorcha-operator local`: runs the peers of a manifest as processes on this machine. This file checks the
//! arguments and starts the runtime; the crate `sorcha_operator_local` does the work.

use sorcha_operator_local::Options;

use super::Failure;

pub(super) fn run(options: Options) -> Result<(), Failure> {
    sorcha_cli::limits::raise_open_files();
    if options.manifest.as_os_str() == "-" {
        return Err(Failure::usage(
            "-f -: the manifest is watched for changes while the network runs, so it must be a file: save it, and name it with -f",
        ));
    }
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .map_err(Failure::failed)?;
    runtime.block_on(sorcha_operator_local::run(options))
}

#[cfg(test)]
mod tests {
    use clap::{Args as _, FromArgMatches as _};

    use super::*;

    #[test]
    fn standard_input_is_no_manifest_to_follow() {
        let command = Options::augment_args(clap::Command::new("local"));
        let matches = command.try_get_matches_from(["local", "-f", "-"]).expect("parsed");
        let failure = run(Options::from_arg_matches(&matches).expect("parsed")).expect_err("no file");
        assert_eq!(failure.code(), 2);
        assert!(failure.to_string().contains("it must be a file"), "{failure}");
    }
}
