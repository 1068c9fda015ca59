//! Measures shops behind real NATs. Each scenario has networks of its own, and mostly waits, so the scenarios
//! run side by side.

mod cases;
mod chain;
mod linking;
mod outages;
mod versions;

use std::io::Write as _;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Result, anyhow, bail};
use clap::ValueEnum;
use serde_json::Value;
use sorcha_e2e::lab;
use sorcha_e2e::released::Release;
use sorcha_e2e::shops::Setup;

use crate::crowd::Place;

/// The one-way delay of the lines, unless a scenario varies it.
const DELAY_MS: u64 = 20;

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// The scenarios to run; all by default
    #[arg(long, value_enum, value_delimiter = ',')]
    scenarios: Vec<Scenario>,
    /// Length of the long scenarios
    #[arg(long, default_value_t = 600, value_parser = clap::value_parser!(u32).range(1..=1_800))]
    seconds: u32,
    /// Pairs of shops for each delay and number of NATs
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    pairs: u32,
    /// The older sorcha-peer of `rest` and `released`; that of the latest release by default
    #[arg(long)]
    baseline: Option<PathBuf>,
    /// The peers' `log.level`
    #[arg(long, default_value = "info")]
    log_level: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Scenario {
    /// Two tills whose line is cut
    Tills,
    /// Pairs of shops link through their NATs
    Pairs,
    /// Ten shops without their head office
    Outage,
    /// NATs that randomise ports or reset early SYNs
    Fallback,
    /// NATs that soon forget idle connections
    Timeouts,
    /// Bytes at rest, beside the baseline
    Rest,
    /// Bytes on the thin lines of ten shops that share a register
    Chain,
    /// Networks in which some peers run the baseline
    Released,
}

impl Args {
    fn find_baseline(&self) -> Result<PathBuf> {
        match &self.baseline {
            Some(program) => Ok(std::path::absolute(program)?),
            None => Ok(Release::Latest.programs().map_err(anyhow::Error::msg)?.peer.clone()),
        }
    }

    fn measure(&self, scenario: Scenario, setup: &Setup) -> Result<Value> {
        let length = Duration::from_secs(self.seconds.into());
        match scenario {
            Scenario::Tills => outages::measure_tills(setup, length),
            Scenario::Pairs => linking::measure_pairs(setup, self.pairs),
            Scenario::Outage => outages::measure_outage(setup, length),
            Scenario::Fallback => linking::measure_fallback(setup, length),
            Scenario::Timeouts => outages::measure_timeouts(setup, length),
            Scenario::Rest => versions::measure_rest(setup, &self.find_baseline()?, length),
            Scenario::Chain => chain::measure_chain(setup, length),
            Scenario::Released => versions::measure_mixed(setup, &self.find_baseline()?),
        }
    }
}

/// Runs the scenarios. Each prints its result to standard error when it ends, so that a failure does not lose
/// the other results.
pub(crate) fn run(place: &Place, args: &Args) -> Result<Value> {
    if let Err(reason) = lab::check_needs(&["tc"]) {
        bail!("the shops cannot be measured here: {reason}");
    }
    let setup = Setup::default()
        .with_program(&place.program)
        .with_delay_ms(DELAY_MS)
        .with_setting("SORCHA_LOG_LEVEL", &args.log_level);
    let run_scenario = |scenario: Scenario| -> Result<(String, Value)> {
        let name = format!("{scenario:?}").to_lowercase();
        let result = args.measure(scenario, &setup);
        let text = result.as_ref().map_or_else(|error| format!("{error:#}"), Value::to_string);
        writeln!(std::io::stderr(), "{name}: {text}")?;
        let report =
            result.map_err(|_printed| anyhow!("the scenario `{name}` has failed, as shown above"))?;
        Ok((name, report))
    };
    let selected =
        if args.scenarios.is_empty() { Scenario::value_variants() } else { args.scenarios.as_slice() };
    // The tills measure milliseconds, so they run before the other scenarios load the machine.
    let tills = selected.contains(&Scenario::Tills).then(|| run_scenario(Scenario::Tills));
    let others = selected.iter().copied().filter(|scenario| *scenario != Scenario::Tills);
    let others = cases::run_side_by_side(others, run_scenario)?;
    Ok(Value::Object(tills.transpose()?.into_iter().chain(others).collect()))
}
