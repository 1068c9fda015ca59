//! The command line: parses arguments, runs a command, and converts its failure into a message and an exit
//! code.

#[cfg(feature = "cluster")]
mod cluster;
mod join_token;
mod local;
mod render;

use std::io::Write as _;
use std::process::ExitCode;

use clap::{CommandFactory as _, FromArgMatches as _, Parser, Subcommand};
use sorcha_cli::completions::{self, Shell};
use sorcha_cli::{Console, Failure, environment, terminal};
use sorcha_crds::Resource;

/// Runs networks of Sorcha peers from SorchaPeerNetwork manifests.
#[derive(Debug, Parser)]
#[command(name = "sorcha-operator", version, about, after_help = EXIT_CODES)]
struct Cli {
    #[command(subcommand)]
    verb: Verb,
}

const EXIT_CODES: &str = "\
Exit codes: 0 ok, 1 failed, 2 usage or bad input, 3 unreachable, 4 refused, 5 timed out.";

#[derive(Debug, Subcommand)]
enum Verb {
    /// Run a network as processes on this machine, in the foreground.
    Local(sorcha_operator_local::Options),
    #[cfg(feature = "cluster")]
    #[command(flatten)]
    Cluster(cluster::Verb),
    /// Create a single-use token that lets a peer outside the cluster join a network.
    JoinToken(join_token::JoinTokenArgs),
    /// Check a manifest and print the Kubernetes objects that the operator would create for it. This command
    /// does not need a cluster.
    Render(render::RenderArgs),
    /// Print the CustomResourceDefinitions of SorchaPeerNetwork and SorchaApplication.
    Crd {
        /// Print only this definition [default: both].
        only: Option<Definition>,
    },
    /// Print a schema and its examples as JSON, for generating the field reference.
    #[command(hide = true)]
    Schema {
        /// The kind whose schema to print.
        of: Definition,
    },
    /// Print the reference of all commands, as Markdown.
    #[command(hide = true)]
    Reference,
    /// Write manual pages to a directory.
    #[command(hide = true)]
    Manual {
        /// Directory to write the pages to.
        directory: std::path::PathBuf,
    },
    /// Print a shell completion script.
    Completions {
        /// Shell to print the script for.
        shell: Shell,
    },
}

#[derive(Debug, Clone, Copy, clap::ValueEnum)]
enum Definition {
    /// SorchaPeerNetwork.
    Network,
    /// SorchaApplication.
    Application,
}

impl Definition {
    const fn resource(self) -> Resource {
        match self {
            Self::Network => Resource::Network,
            Self::Application => Resource::Application,
        }
    }
}

/// Parses the process's arguments and runs the verb.
pub(crate) fn main() -> ExitCode {
    let parsed = environment::clean(Cli::command()).try_get_matches();
    let cli = match parsed.and_then(|matches| Cli::from_arg_matches(&matches)) {
        Ok(cli) => cli,
        Err(error) => {
            return Console::standard("sorcha-operator", &mut terminal::stdout(), &mut terminal::stderr())
                .clap(&error)
                .into();
        }
    };
    let outcome = match cli.verb {
        Verb::Local(args) => local::run(args),
        #[cfg(feature = "cluster")]
        Verb::Cluster(verb) => cluster::run(verb),
        Verb::JoinToken(args) => join_token::run(&args),
        Verb::Render(args) => render::run(&args),
        Verb::Crd { only: Some(only) } => print(&sorcha_crds::crd_yaml(only.resource()), "the definition"),
        Verb::Crd { only: None } => {
            print(&Resource::ALL.map(sorcha_crds::crd_yaml).join("---\n"), "the definitions")
        }
        Verb::Schema { of } => print(&sorcha_crds::schema_with_examples(of.resource()), "the schema"),
        Verb::Reference => {
            print(&sorcha_cli::reference::markdown("sorcha-operator", &Cli::command()), "the reference")
        }
        Verb::Manual { directory } => {
            sorcha_cli::manual::write_pages(Cli::command(), &directory).map_err(Failure::failed)
        }
        Verb::Completions { shell } => {
            print(&completions::script(shell, Cli::command(), "sorcha-operator"), "the script")
        }
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            let _ = writeln!(terminal::stderr(), "error: {failure}");
            failure.code().into()
        }
    }
}

/// Writes a result to standard output as it is.
fn print(text: &str, what: &str) -> Result<(), Failure> {
    check_written(std::io::stdout().lock().write_all(text.as_bytes()), what)
}

/// A closed pipe, as after `head`, is no failure.
fn check_written(result: std::io::Result<()>, what: &str) -> Result<(), Failure> {
    match result {
        Err(error) if error.kind() != std::io::ErrorKind::BrokenPipe => {
            Err(Failure::Failed(format!("{what} cannot be written: {error}")))
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_is_consistent() {
        assert_eq!(sorcha_cli::consistency::find_mistakes(Cli::command()), [""; 0]);
    }
}
