//! The command `remove`, which takes a member out of a network without an operator. It first makes the change
//! in a copy of the roster, and says on standard error what that ends. `--dry-run` stops after that report.

use std::time::Duration;

use clap::Args;
use jiff::Timestamp;
use sorcha_cli::confirm::{ConfirmArgs, Effect};
use sorcha_cli::{Console, Failure, escape, text};
use sorcha_config::Config;
use sorcha_peer_core::presence::name_of;
use sorcha_peer_node::members::MembersError;
use sorcha_proto::v1::{ListMembersRequest, RegisterInfo};
use sorcha_roster::{FormerMachine, IssueError, Roster};

use super::audit::{find_transactions, parse_since};
use super::issuers::{CodeArgs, active_issuers_of};
use super::readmit::undoing_command;
use super::roles::RegisterRoles;
use super::slow_clock::SlowClock;
use super::{ConfigArgs, admin_log, running_peer};

/// How long each part of the report may delay a removal, and how long it may take with `--dry-run` (guesses).
const REPORT_TIMEOUT: Duration = Duration::from_secs(5);
const DRY_RUN_TIMEOUT: Duration = Duration::from_secs(600);
/// Transactions that the report names; `audit` lists all.
const LISTED_MAX: usize = 20;

#[derive(Debug, Clone, Args)]
pub(in crate::cli) struct RemoveArgs {
    /// Name of the peer to remove
    name: String,
    /// Time at which the machine was stolen or compromised. The command lists the peer's transactions since
    /// that time. If the stolen peer could issue certificates, the command also removes the peers that it has
    /// let join since then. Such a peer stays if another peer has also admitted it
    #[arg(long, value_name = "TIME")]
    since: Option<String>,
    #[command(flatten)]
    confirm: ConfirmArgs,
    #[command(flatten)]
    code: CodeArgs,
    #[command(flatten)]
    pub(in crate::cli) config: ConfigArgs,
}

pub(in crate::cli) async fn remove(args: &RemoveArgs, console: &mut Console<'_>) -> Result<(), Failure> {
    let membership = args.config.membership()?;
    let files = &membership.files;
    let config = &membership.config;
    let name = args.name.to_ascii_lowercase();
    if name == config.name {
        return Err(Failure::Refused(format!("{name} is this peer itself: run this command on another one")));
    }
    let issuer = membership.issuer()?;
    let roster = files.roster()?;
    let since = args.since.as_deref().map(|text| parse_since(text, console)).transpose()?;
    let issuers = active_issuers_of(&roster, &name);
    let key = if issuers.is_empty() { None } else { Some(args.code.network_key(&roster, console)?) };
    let network = (config.trust_domain.as_str(), config.network_id.as_str());
    let status = running_peer::ask_within(config, REPORT_TIMEOUT, async |client| client.status().await).await;
    // If the clock was never set, the issuer takes the date from the roster.
    let is_clock_set = issuer.check_clock(Timestamp::now()).is_ok();
    let slow_clock = status.ok().and_then(|status| SlowClock::detect(&status)).filter(|_| is_clock_set);
    let apply = |roster: &mut Roster| -> Result<bool, IssueError> {
        let now = Timestamp::now() + slow_clock.map_or_default(|clock| clock.correction);
        let is_removed = issuer.remove(roster, &name, now)?;
        for removed in &issuers {
            let key = key.as_ref().expect("read for issuers");
            issuer.replace_issuer(roster, key, (removed, network), since, now)?;
        }
        Ok(is_removed || !issuers.is_empty())
    };
    let is_invited = files.open_invitations(&roster, Timestamp::now()).iter().any(|it| it.uri.peer() == name);
    let mut planned = roster.clone();
    if !apply(&mut planned).map_err(MembersError::from)? {
        return Err(no_member(&roster, &name, is_invited));
    }
    let timeout = if args.confirm.dry_run { DRY_RUN_TIMEOUT } else { REPORT_TIMEOUT };
    let plan = RemovalPlan { name: &name, before: &roster, after: &planned, since, slow_clock };
    let (lines, doubts) =
        Box::pin(async { tokio::join!(plan.describe(config, timeout), plan.find_doubts(config)) }).await;
    let report = escape::lines(&lines.join("\n"));
    if args.confirm.dry_run {
        writeln!(console.out, "{report}")?;
    } else {
        // A reader that has closed the output must not prevent the removal.
        let _ = writeln!(console.err, "{report}");
    }
    let effect = Effect::new(format!("remove {name} from the network")).with_doubts(doubts);
    if args.confirm.confirm(console, &effect)?.is_dry_run() {
        return Ok(());
    }
    let (after, _) = files.change_roster(|roster| Ok(apply(roster)?))?;
    admin_log::record(&config.state.directory, "member.removed", format!("removed {name}"), console);
    writeln!(console.out, "{name} was removed: other peers refuse it as soon as they learn of it.")?;
    if is_invited {
        writeln!(
            console.err,
            "Its invitation has ended too: run `sorcha-peer invite {name}` for a new machine."
        )?;
    }
    if let Err(error) = issuer.check_clock(Timestamp::now()) {
        writeln!(console.err, "Warning: the removal has an earlier date, because {error}.")?;
    }
    if issuers.is_empty() { Ok(()) } else { report_decisions_of(&name, (&roster, &after), console) }
}

fn no_member(roster: &Roster, name: &str, is_invited: bool) -> Failure {
    let members = roster.members().filter(|member| member.key.is_some());
    let names: Vec<&str> = members.map(|member| member.name.as_str()).collect();
    let advice = if is_invited {
        format!(". `sorcha-peer invite --cancel {name}` ends its invitation")
    } else if roster.member(name).is_some() {
        ". It was removed earlier".to_owned()
    } else {
        String::new()
    };
    Failure::Usage(format!("{name} is not a member; members are {}{advice}", names.join(", ")))
}

/// A removal that is not stored yet.
struct RemovalPlan<'a> {
    name: &'a str,
    before: &'a Roster,
    after: &'a Roster,
    since: Option<Timestamp>,
    slow_clock: Option<SlowClock>,
}

impl RemovalPlan<'_> {
    /// What the removal ends, as lines.
    async fn describe(&self, config: &Config, timeout: Duration) -> Vec<String> {
        let mut lines = self.describe_members();
        lines.extend(self.slow_clock.map(SlowClock::warning));
        match running_peer::ask_within(config, timeout, running_peer::read_registers).await {
            Ok(registers) => {
                lines.extend(registers.iter().flat_map(|register| self.describe_roles(register)));
                lines.push(format!(
                    "Roles also end in the private registers that {} is not a member of, and cannot list.",
                    config.name
                ));
            }
            Err(error) => lines.push(format!(
                "Warning: its roles in private registers end, and cannot be listed, because {error}."
            )),
        }
        if let Some(since) = self.since {
            lines.extend(self.describe_transactions(config, since, timeout).await);
        }
        lines
    }

    /// What the user may not expect to lose. With `--since` the machine is stolen, and nothing must hold up
    /// its removal.
    async fn find_doubts(&self, config: &Config) -> Vec<String> {
        let Self { name, before, after, since, .. } = *self;
        if since.is_some() {
            return Vec::new();
        }
        let others = before.members().filter(|member| member.name != name && member.key.is_some());
        let mut doubts: Vec<String> = others
            .filter(|member| after.key_of(&member.name) != member.key.as_ref())
            .map(|member| format!("the machine {} loses access too", member.name))
            .collect();
        let listed = running_peer::ask_within(config, REPORT_TIMEOUT, async |client| {
            client.answer(client.node().list_members(ListMembersRequest {})).await
        });
        let members = listed.await.map_or_default(|listed| listed.members);
        let Some(member) = members.iter().find(|member| member.name == name) else { return doubts };
        if member.outbox > 0 {
            let unsent = text::count(member.outbox, "transaction");
            doubts.push(format!(
                "{name} has {unsent} that no other peer has confirmed: run `sorcha-peer drain` there first"
            ));
        } else if member.state == "away" {
            doubts.push(format!(
                "{name} is away, and may have transactions that no other peer has: if it still works, start it and run `sorcha-peer drain` there first"
            ));
        }
        doubts
    }

    fn describe_members(&self) -> Vec<String> {
        let Self { name: removed, before, after, .. } = *self;
        let mut lines = vec![format!(
            "Removing {removed} ends its links. Other peers quarantine the open transactions that it dates after the removal."
        )];
        if self.since.is_none() {
            lines.push(format!("Transactions that {removed} has not sent yet may never arrive. If it still works, run `sorcha-peer drain` there first."));
        }
        if !active_issuers_of(before, removed).is_empty() {
            lines.push(format!("{removed} stops issuing certificates. Members that it has admitted without this peer's knowledge lose access."));
        }
        if !after.can_readmit(removed) {
            lines.push(format!("Warning: `readmit` cannot undo this removal. {removed} can return only with a new invitation."));
        }
        for member in before.members().filter(|member| member.name != removed) {
            let name = &member.name;
            let since = member.since;
            match (&member.key, after.key_of(name)) {
                (Some(_), None) => lines.push(format!("Warning: {name} is removed too, because {removed} alone admitted it, at {since:.0}.")),
                (Some(old), Some(new)) if old != new => lines.push(format!("Warning: the machine that has been {name} since {since:.0} loses that name to the earlier one.")),
                _ => {}
            }
        }
        lines
    }

    fn describe_roles(&self, register: &RegisterInfo) -> Vec<String> {
        let [before, after] = [self.before, self.after].map(|roster| RegisterRoles { register, roster });
        let name = &register.name;
        let ending = register.members.iter().filter(|peer| after.of(peer).is_none());
        let mut lines: Vec<String> = ending
            .filter_map(|peer| {
                Some(format!("{} stops being a {} of {name}.", name_of(peer), before.of(peer)?.words()))
            })
            .collect();
        for pending in &register.pending_removals {
            let leaving = pending
                .awaited_members
                .iter()
                .filter(|peer| before.of(peer).is_some() && after.of(peer).is_none());
            lines.extend(leaving.map(|peer| {
                let peer = name_of(peer);
                let writer = name_of(&pending.writer);
                format!("Warning: transactions of {writer} in {name} that only {peer} holds will reach no member, unless {peer} becomes one again.")
            }));
        }
        if after.owners().is_empty() && !before.owners().is_empty() {
            let owners = before.owners();
            let subject = if let [only] = owners[..] {
                format!("{only} is the only owner")
            } else {
                format!("{} are the only owners", owners.join(" and "))
            };
            lines.push(format!(
                "Warning: {subject} of {name}. To change that register afterwards, claim it here: sorcha-peer register recover {name}"
            ));
        }
        lines
    }

    async fn describe_transactions(
        &self,
        config: &Config,
        since: Timestamp,
        timeout: Duration,
    ) -> Vec<String> {
        let find_signer = |certificate: &[u8]| {
            self.after.former_machine(certificate).filter(|signer| {
                signer.1 == FormerMachine::OfRemovedIssuer
                    || self.before.former_machine(certificate).as_ref() != Some(signer)
            })
        };
        let found = running_peer::ask_within(config, timeout, async |client| {
            find_transactions(client, since, LISTED_MAX, find_signer).await
        });
        let mut lines = Vec::new();
        if let Ok((count, listed)) = found.await {
            lines
                .push(format!("Transactions of the removed machines, stored here since {since:.0}: {count}"));
            lines.extend(listed.iter().map(|it| {
                format!("  {} in '{}', signed as {}", it.id, escape::text(&it.register), it.signed_as)
            }));
        }
        lines.push(format!(
            "What they signed before the removal stays valid. To list all of it, run on each member: sorcha-peer audit --since {since}"
        ));
        lines
    }
}

/// Says what has become of the members that a removed issuer had admitted or removed.
fn report_decisions_of(
    issuer: &str,
    (before, after): (&Roster, &Roster),
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    for member in before.members().filter(|member| member.name != issuer) {
        let name = &member.name;
        let since = member.since;
        match (&member.key, after.key_of(name)) {
            (Some(_), None) => {
                writeln!(console.out, "{name} was removed with it: {issuer} alone had admitted it.")?;
            }
            (Some(old), Some(new)) if old != new => {
                writeln!(
                    console.out,
                    "{name} is the earlier machine again: {issuer} had given the name to another one."
                )?;
            }
            (Some(_), Some(_)) if member.by == issuer => {
                writeln!(
                    console.err,
                    "{name} stays: {issuer} admitted it at {since:.0}. If a thief did: sorcha-peer remove {name}"
                )?;
            }
            (None, None) if member.by == issuer => writeln!(
                console.err,
                "{name} stays removed: {issuer} removed it at {since:.0}. If a thief did: sorcha-peer {} {name}",
                undoing_command(after, name)
            )?,
            _ => {}
        }
    }
    Ok(())
}
