//! The command `promote`, which makes this peer an issuer in the roster.
//!
//! Adding or removing an issuer needs the network's key, which is derived from the recovery code that `init`
//! printed.

use std::io::BufRead as _;
use std::path::PathBuf;

use clap::Args;
use jiff::{SignedDuration, Timestamp};
use sorcha_cli::confirm::{ConfirmArgs, Effect};
use sorcha_cli::{Console, Failure};
use sorcha_pki::describe;
use sorcha_roster::{IssueError, IssuerEntry, NetworkKey, RecoveryCode, Roster};

use super::{ConfigArgs, admin_log, owner};

/// `promote` replaces a root that expires within this time: its certificates would get shorter.
const ROOT_REPLACED_BEFORE: SignedDuration = SignedDuration::from_hours(30 * 24);

/// Where the recovery code comes from.
#[derive(Debug, Clone, Args)]
pub(super) struct CodeArgs {
    /// File with the recovery code that `sorcha-peer init` printed, or - for standard input [default: prompt
    /// for the code]
    #[arg(long, value_name = "FILE")]
    code_file: Option<PathBuf>,
}

#[derive(Debug, Clone, Args)]
pub(in crate::cli) struct PromoteArgs {
    #[command(flatten)]
    code: CodeArgs,
    #[command(flatten)]
    confirm: ConfirmArgs,
    #[command(flatten)]
    pub(in crate::cli) config: ConfigArgs,
}

impl CodeArgs {
    /// Reads the code, and derives the network key from it.
    pub(super) fn read_key(&self, console: &mut Console<'_>) -> Result<NetworkKey, Failure> {
        let text = if let Some(file) = &self.code_file {
            sorcha_text::read_text_input(file).map_err(Failure::usage)?
        } else {
            write!(console.err, "Recovery code: ")?;
            console.err.flush()?;
            let mut line = String::new();
            std::io::stdin().lock().read_line(&mut line)?;
            line
        };
        let code: RecoveryCode = text.parse().map_err(Failure::usage)?;
        Ok(code.network_key())
    }

    /// Reads the code, and checks that it is that of the network.
    pub(super) fn network_key(
        &self,
        roster: &Roster,
        console: &mut Console<'_>,
    ) -> Result<NetworkKey, Failure> {
        let key = self.read_key(console)?;
        if key.public_key() == *roster.network_key() {
            return Ok(key);
        }
        Err(Failure::Refused("this is the recovery code of another network".to_owned()))
    }
}

pub(super) fn active_issuers_of(roster: &Roster, peer: &str) -> Vec<IssuerEntry> {
    roster.active_issuers().filter(|issuer| issuer.peer == peer).cloned().collect()
}

/// Fails if the clock says a time before every root was made: certificates of that time would replace good
/// ones.
pub(super) fn check_clock(roster: &Roster, now: Timestamp) -> Result<(), Failure> {
    let starts = roster.active_issuers().filter_map(|issuer| Some(describe(&issuer.root).ok()?.not_before));
    match starts.min() {
        Some(earliest) if now < earliest => Err(Failure::failed(IssueError::ClockBehind { now, earliest })),
        _ => Ok(()),
    }
}

pub(in crate::cli) fn promote(args: &PromoteArgs, console: &mut Console<'_>) -> Result<(), Failure> {
    let membership = args.config.membership()?;
    let files = &membership.files;
    let config = &membership.config;
    let roster = files.roster()?;
    let now = Timestamp::now();
    check_clock(&roster, now)?;
    if membership.issuer().is_ok_and(|issuer| {
        issuer.check_clock(now).is_ok() && now + ROOT_REPLACED_BEFORE < issuer.not_after()
    }) {
        return Ok(writeln!(console.out, "{} issues certificates already.", config.name)?);
    }
    let key = args.code.network_key(&roster, console)?;
    let effect = Effect::new(format!(
        "let {} admit and remove members, and store a key for that on this machine",
        config.name
    ));
    if args.confirm.confirm(console, &effect)?.is_dry_run() {
        return Ok(());
    }
    let network = (config.trust_domain.as_str(), config.network_id.as_str());
    let now = Timestamp::now();
    // A root that this machine has is of no use: it is removed, about to expire, dated ahead, or was never
    // announced.
    let issuer = files.create_new_issuer(now)?;
    owner::give_to_owner(&config.state.directory)?;
    files.change_roster(|roster| {
        roster.set_issuer(&key, (&config.name, issuer.root()), false, now)?;
        issuer.renew(roster, network, now)?;
        // Replaces the root certificates that this peer had before.
        let lost = active_issuers_of(roster, &config.name).into_iter().filter(|it| it.root != issuer.root());
        for lost in lost {
            issuer.replace_issuer(roster, &key, (&lost, network), None, now)?;
        }
        Ok(())
    })?;
    admin_log::record(
        &config.state.directory,
        "issuer.promoted",
        format!("made {} an issuer", config.name),
        console,
    );
    Ok(writeln!(console.out, "{} issues certificates from now on.", config.name)?)
}
