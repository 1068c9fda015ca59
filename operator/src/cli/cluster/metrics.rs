//! `sorcha-operator metrics`: lists the metrics of port 7461, without a running operator.

use std::io::Write as _;

use sorcha_cli::terminal;

use super::Failure;

/// Arguments of `sorcha-operator metrics`.
#[derive(Debug, clap::Args)]
pub(in crate::cli) struct MetricsArgs {
    /// Output format.
    #[arg(short = 'o', long = "output", value_name = "FORM", default_value = "table")]
    output: Form,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Form {
    /// A table with one metric per line.
    Table,
    /// A JSON array with one object per metric.
    Json,
}

pub(super) fn run(args: &MetricsArgs) -> Result<(), Failure> {
    let list = sorcha_operator_controller::metrics::Metrics::default().list();
    match args.output {
        Form::Table => {
            let columns = sorcha_metrics::format_columns(&list);
            super::check_written(write!(terminal::stdout(), "{columns}"), "the list")
        }
        Form::Json => {
            let json = serde_json::to_string_pretty(&list).map_err(Failure::failed)?;
            super::print(&(json + "\n"), "the list")
        }
    }
}
