//! The configuration file of a peer, which the operator or a person writes and `sorcha-peer` reads, and that
//! of a bridge.
//!
//! [`ConfigFile`] is the peer's file as a program writes it, and [`Config`] the validated configuration.
//! Checks, environment variables and the reference page are derived from the declarations in
//! `sorcha-settings`.
//!
//! This crate does not access files or the environment itself.

mod config;
mod doubts;
mod file;
pub mod problem;
mod raw_values;
pub mod reference;
mod source;

use std::collections::BTreeMap;

pub use file::ConfigFile;
pub use problem::{Origin, Problem, Problems};
pub use reference::{bridge_reference_markdown, reference_markdown};
pub use sorcha_settings::{ApiAddress, BRIDGE_REGISTERS_MAX, Config, LogFormat, RegisterHome, proxy};
use sorcha_settings::{BRIDGE, PEER, Program, bridge};

/// Name of the file beside the configuration file that lists bans and revocations
/// (docs/operating/remove-access.md).
pub const DENIED_FILE: &str = "denied";
/// Name of the file beside the configuration file that lists the addresses of partners
/// (docs/operating/partners.md).
pub const PARTNERS_FILE: &str = "partners";

/// First line of every configuration file that local mode writes.
pub const LOCAL_MODE_HEADING: &str =
    "# Written by `sorcha-operator local`; changes made here are overwritten.\n";

/// The address of the local API that commands call by default.
pub const API_DEFAULT: &str = "127.0.0.1:7451";

/// Name of the file beside the configuration file that lists the bootstrap addresses at which no peer is
/// meant to run, one on each line.
pub const VACANT_FILE: &str = "vacant";

/// Name of the file beside the configuration file that lists further addresses for a peer to advertise, one
/// `host:port` a line.
pub fn addresses_file(peer: &str) -> String {
    format!("{peer}.addresses")
}

/// The newest version of the file's format that this program reads.
pub const CONFIG_VERSION: i64 = 1;
/// Longest file that is read, in bytes.
pub const FILE_BYTES_MAX: usize = 1024 * 1024;

/// The proxy variables, which are read in addition to `SORCHA_*`. Of each pair, the first that is not empty
/// applies.
pub const VARIABLES: [[&str; 2]; 2] = [config::HTTPS_VARIABLES, config::EXCEPT_VARIABLES];
/// The kubelet sets this variable in every pod. It changes the default of `discovery.lan`.
pub const POD_VARIABLE: &str = "KUBERNETES_SERVICE_HOST";

/// What to do about a *slip*: an unknown key, a mistyped variable, or a value that is probably a mistake.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    /// Refuse it. For the start of a program, and for `config check`.
    Strict,
    /// Warn of it. For commands that only look something up, so that a slip cannot block a revocation.
    Lenient,
}

/// Inputs from the process, in addition to the file.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Surroundings {
    /// The variables that begin with `SORCHA_`, those of [`VARIABLES`], and [`POD_VARIABLE`].
    pub environment: BTreeMap<String, String>,
    /// The host name, which is the default of `name`.
    pub host_name: Option<String>,
}

/// A valid configuration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LoadedConfig {
    /// Every value typed and in range.
    pub config: Config,
    /// The mode that was applied, which also applies to the files that the configuration names.
    pub mode: Mode,
    /// Ignored values and tolerated slips, for the log and the status.
    pub warnings: Vec<Problem>,
    /// Every setting, in the order of the reference.
    pub settings: Vec<Setting>,
}

/// A setting with its effective value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Setting {
    /// As in the file, such as `limits.linksMax`.
    pub key: &'static str,
    /// As it was written; lists with commas.
    pub value: String,
    /// The source of the value; [`Origin::Nowhere`] for a default.
    pub origin: Origin,
}

/// Reads the YAML text of a file. The error lists all problems.
///
/// A file that the operator has written for a pod is always read leniently. The operator has checked the
/// manifest, and it may be older or newer than this program.
pub fn load(yaml: &str, surroundings: &Surroundings, mode: Mode) -> Result<LoadedConfig, Problems> {
    let mut findings = Findings::default();
    let mut raw_values = read(&PEER, yaml, surroundings, &mut findings)?;
    let is_in_pod = surroundings.environment.contains_key(POD_VARIABLE);
    if is_in_pod {
        raw_values::add_pod_defaults(&mut raw_values);
    }
    let mode = if is_in_pod && raw_values::has_seeds_of_operator(&raw_values) { Mode::Lenient } else { mode };
    findings.slips.extend(doubts::find_backup_without_location(&raw_values));
    let config = config::build(&raw_values, surroundings, &mut findings.errors, &mut findings.warnings);
    let warnings = findings.judge(mode)?;
    let config = config.expect("without an error there is a configuration");
    let settings = raw_values::effective_settings(&raw_values, &config);
    Ok(LoadedConfig { config, mode, warnings, settings })
}

/// Reads the settings of a bridge, with warnings for the log. The error lists all problems.
pub fn load_bridge(
    yaml: &str,
    surroundings: &Surroundings,
    mode: Mode,
) -> Result<(bridge::Config, Vec<Problem>), Problems> {
    let mut findings = Findings::default();
    let raw_values = read(&BRIDGE, yaml, surroundings, &mut findings)?;
    let (config, invalid) = source::read_section(&BRIDGE, &raw_values, surroundings);
    findings.errors.extend(invalid);
    Ok((config, findings.judge(mode)?))
}

/// What is wrong with a configuration, by severity.
#[derive(Default)]
struct Findings {
    errors: Vec<Problem>,
    /// See [`Mode`].
    slips: Vec<Problem>,
    warnings: Vec<Problem>,
}

impl Findings {
    /// Returns the warnings, unless the configuration is refused.
    fn judge(self, mode: Mode) -> Result<Vec<Problem>, Problems> {
        let Self { mut errors, slips, mut warnings } = self;
        match mode {
            Mode::Lenient => warnings.extend(slips),
            Mode::Strict => {
                // `retention.age: 30` is also out of range, but the missing unit is the cause.
                errors.retain(|error| slips.iter().all(|slip| slip.key != error.key));
                errors.extend(slips);
            }
        }
        if errors.is_empty() { Ok(warnings) } else { Err(Problems::new(errors)) }
    }
}

/// Reads file and environment without a check of the values.
fn read(
    program: &Program,
    yaml: &str,
    surroundings: &Surroundings,
    findings: &mut Findings,
) -> Result<raw_values::RawValues, Problems> {
    let Findings { errors, slips, warnings } = findings;
    let mut raw_values = raw_values::read_file(program, yaml, errors, slips)
        .map_err(|problem| Problems::new(vec![problem]))?;
    raw_values::override_from(program, &surroundings.environment, &mut raw_values, slips, warnings);
    slips.extend(doubts::doubtful_values(program, &raw_values));
    Ok(raw_values)
}
