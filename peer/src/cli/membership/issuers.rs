//! The commands `remove`, which takes a member out of a network without an operator, and `promote`, which makes this peer an issuer of
//! certificates. Both change the roster, the signed list of members and issuers.
//!
//! Adding or removing an issuer needs the network's key, which is derived from the recovery code that `init` printed.

use std::io::BufRead as _;
use std::path::PathBuf;

use clap::Args;
use jiff::Timestamp;
use sorcha_cli::{Console, Failure};
use sorcha_roster::{IssuerEntry, Member, NetworkKey, RecoveryCode, Roster};

use super::ConfigArgs;

/// Where the recovery code comes from.
#[derive(Debug, Clone, Args)]
struct CodeArgs {
    /// File with the recovery code that `sorcha-peer init` printed, or - for standard input [default: asks for it]
    #[arg(long, value_name = "FILE")]
    code_file: Option<PathBuf>,
}

/// `remove`.
#[derive(Debug, Clone, Args)]
pub(in crate::cli) struct RemoveArgs {
    /// Name of the member
    name: String,
    /// If it issued certificates: also remove the members that it alone has admitted since then, such as the day on which it was stolen
    #[arg(long, value_name = "TIME")]
    since: Option<String>,
    #[command(flatten)]
    code: CodeArgs,
    #[command(flatten)]
    config: ConfigArgs,
}

/// `promote`.
#[derive(Debug, Clone, Args)]
pub(in crate::cli) struct PromoteArgs {
    #[command(flatten)]
    code: CodeArgs,
    #[command(flatten)]
    config: ConfigArgs,
}

impl CodeArgs {
    /// Reads the code, and checks that it is that of the network.
    fn network_key(&self, roster: &Roster, console: &mut Console<'_>) -> Result<NetworkKey, Failure> {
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
        let key = code.network_key();
        if key.public_key() == *roster.network_key() {
            return Ok(key);
        }
        Err(Failure::Refused("this is the recovery code of another network".to_owned()))
    }
}

fn parse_since(text: &str) -> Result<Timestamp, Box<dyn std::error::Error>> {
    Ok(Timestamp::from_millisecond(sorcha_text::parse_time(text)?)?)
}

fn active_issuers_of(roster: &Roster, peer: &str) -> Vec<IssuerEntry> {
    roster.active_issuers().filter(|issuer| issuer.peer == peer).cloned().collect()
}

pub(in crate::cli) fn remove(args: &RemoveArgs, console: &mut Console<'_>) -> Result<(), Failure> {
    let membership = args.config.membership()?;
    let (files, config, name) = (&membership.files, &membership.config, args.name.to_ascii_lowercase());
    if name == config.name {
        return Err(Failure::Refused(format!("{name} is this peer itself: run this command on another one")));
    }
    let issuer = membership.issuer()?;
    let roster = files.roster()?;
    let since = args.since.as_deref().map(parse_since).transpose();
    let since = since.map_err(|error| Failure::Usage(format!("--since: {error}")))?;
    let issuers = active_issuers_of(&roster, &name);
    let key = if issuers.is_empty() { None } else { Some(args.code.network_key(&roster, console)?) };
    let (network, now) = ((config.trust_domain.as_str(), config.network_id.as_str()), Timestamp::now());
    let keeps = |member: &Member| member.name != name && since.is_none_or(|since| member.since < since);
    let (after, is_removed) = files.change_roster(|roster| {
        let is_removed = issuer.remove(roster, &name, now)?;
        for removed in &issuers {
            let key = key.as_ref().expect("read for issuers");
            issuer.replace_issuer(roster, key, (removed, network), keeps, now)?;
        }
        Ok(is_removed)
    })?;
    if !is_removed && issuers.is_empty() {
        let members = roster.members().into_iter().filter(|(_, member)| member.certificate.is_some());
        let names: Vec<&str> = members.map(|(name, _)| name).collect();
        return Err(Failure::Usage(format!("{name} is no member; members are {}", names.join(", "))));
    }
    writeln!(console.out, "{name} was removed: other peers refuse it as soon as they learn of it.")?;
    let lost = roster.members().into_iter().filter(|(name, member)| {
        member.certificate.is_some() && after.member(name).is_none_or(|member| member.certificate.is_none())
    });
    for (lost, _) in lost.filter(|(lost, _)| *lost != name) {
        writeln!(console.out, "{lost} was removed with it: {name} alone had admitted it.")?;
    }
    Ok(())
}

pub(in crate::cli) fn promote(args: &PromoteArgs, console: &mut Console<'_>) -> Result<(), Failure> {
    let membership = args.config.membership()?;
    let (files, config) = (&membership.files, &membership.config);
    let roster = files.roster()?;
    if membership.issuer().is_ok() {
        return Ok(writeln!(console.out, "{} issues certificates already.", config.name)?);
    }
    let key = args.code.network_key(&roster, console)?;
    let (network, now) = ((config.trust_domain.as_str(), config.network_id.as_str()), Timestamp::now());
    let issuer = files.create_issuer(now)?;
    files.change_roster(|roster| {
        roster.set_issuer(&key, (&config.name, issuer.root()), false, now)?;
        issuer.renew(roster, network, now)?;
        // Replaces the root certificates that this peer had before it lost its disk.
        let lost = active_issuers_of(roster, &config.name).into_iter().filter(|it| it.root != issuer.root());
        for lost in lost {
            issuer.replace_issuer(roster, &key, (&lost, network), |_| true, now)?;
        }
        Ok(())
    })?;
    Ok(writeln!(console.out, "{} issues certificates from now on.", config.name)?)
}
