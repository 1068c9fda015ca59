//! Decides which declarations of private registers the operator signs, and which peers get them
//! (docs/internals/operator.md). The caller reads the peers' reports, calls `plan_registers`, then signs and
//! sends.
//!
//! The operator stores no history: each declaration continues the merged history that its peers report. If
//! that history was incomplete, the peers keep both declarations, and the next reconcile merges them and
//! signs again.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use sorcha_crds::RegisterStatus;
use sorcha_registers::{
    Declaration, Edit, PeerPattern, PendingRemovals, Role, Roles, SignedDeclaration, trust_domain_of,
};
use sorcha_text::peer_name;

use crate::model::backup_state::BackupState;
use crate::model::members::{Member, Members};
use crate::model::network::Validated;
use crate::model::observed::{ObservedNetwork, ObservedPod};
pub use crate::model::registers::{
    HeldRegister, PeerRegisters, RegisterProblem, RegistersAnswer, RegistersState, VerifiedDeclaration,
};
use crate::model::step::PeerAddress;
use crate::model::wanted_register::{WantedRegister, wanted};
use crate::register_handover::Handover;
use crate::wording::first_and_count;
use crate::{denied, names};

/// A peer that the operator runs, in one of the network's pools.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PoolPeer {
    pub uri: String,
    pub stage: PeerStage,
    /// It has never run, so it cannot hold a declaration.
    pub is_new: bool,
    /// Its address and TLS port; none if it is known not to answer.
    pub address: Option<(PeerAddress, u16)>,
}

/// Whether a peer stays in its pool.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PeerStage {
    /// The manifest asks for it.
    Planned,
    /// It is scaled away, and still hands over its transactions.
    Draining,
    /// It is scaled away, and has handed over.
    Drained,
}

/// What a restore may still bring. This limits what the operator declares.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RestoreStage {
    /// There is no restore, or it has brought everything back.
    Settled,
    /// Transactions, which the peers would refuse after the removal of their writer.
    AwaitsTransactions,
    /// Also the history of a register, which a new first declaration would contradict.
    AwaitsDeclarations,
}

impl RestoreStage {
    /// For a network in a cluster. The peers' registers must be read after `observed`, so that they are no
    /// older than its reports.
    pub fn of(network: &Validated, observed: &ObservedNetwork) -> Self {
        match BackupState::of(network, observed) {
            Some(backup) if backup.awaits_declarations() => Self::AwaitsDeclarations,
            Some(backup) if backup.awaits_transactions() => Self::AwaitsTransactions,
            _ => Self::Settled,
        }
    }
}

/// What one reconcile signs and sends, and the state of the registers before that.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RegistersPlan {
    pub to_sign: Vec<NextDeclaration>,
    /// Signed declarations, each with the URI of a peer that lacks it.
    pub to_send: Vec<(String, Arc<SignedDeclaration>)>,
    pub state: RegistersState,
}

/// A declaration that is to be signed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NextDeclaration {
    pub declaration: Declaration,
    /// URIs of the peers that get it: its members, and those that it removes.
    pub recipients: Vec<String>,
    /// What it changes, as a sentence.
    pub change: String,
}

/// The peers of a network in a cluster; `None` if the manifest has no register and no peer reports one of the
/// operator.
pub fn cluster_peers(network: &Validated, observed: &ObservedNetwork) -> Option<Vec<PoolPeer>> {
    let mut reports = observed.pods().filter_map(ObservedPod::report);
    if network.spec.registers.is_empty() && !reports.any(|report| report.has_operator_registers) {
        return None;
    }
    let peer = |member: &Member<'_>| PoolPeer {
        uri: member.uri.clone(),
        stage: if member.is_wanted {
            PeerStage::Planned
        } else if member.can_be_removed() {
            PeerStage::Drained
        } else {
            PeerStage::Draining
        },
        is_new: member.is_unused() || (member.pod.is_none() && member.claim.is_none()),
        address: member.report().and(member.address()).map(|address| (address, names::PORT_PEER)),
    };
    Some(Members::new(network, observed).all.iter().map(peer).collect())
}

/// Plans all registers: those of the manifest, and those that only peers still have.
pub fn plan_registers(
    network: &Validated,
    answers: &[(&PoolPeer, RegistersAnswer)],
    restore_stage: RestoreStage,
    now_unix_ms: u64,
) -> RegistersPlan {
    let mut planner = Planner::new(network, answers, now_unix_ms);
    let wanted = wanted(network);
    let held = planner.reports.iter().flat_map(|(_, report)| report.held.keys());
    let dropped: BTreeSet<String> =
        held.filter(|name| wanted.iter().all(|it| it.name != **name)).cloned().collect();
    for register in &wanted {
        let status = planner.plan_register(register, restore_stage);
        planner.plan.state.registers.push(status);
    }
    for name in dropped {
        planner.plan_register(&WantedRegister { name, ..WantedRegister::default() }, restore_stage);
    }
    planner.plan
}

/// The peers that have a declaration of one register, by URI.
type Holders<'a> = Vec<(&'a str, &'a HeldRegister)>;

struct Planner<'a> {
    network: &'a Validated,
    answers: &'a [(&'a PoolPeer, RegistersAnswer)],
    /// The reports of the peers that answer, with their URIs.
    reports: Vec<(&'a str, &'a PeerRegisters)>,
    /// URIs of peers that are banned, or revoked for good.
    denied: BTreeSet<String>,
    /// The planned peers, and those of other trust domains that any peer knows.
    known: BTreeSet<&'a str>,
    now_unix_ms: u64,
    plan: RegistersPlan,
}

impl<'a> Planner<'a> {
    fn new(network: &'a Validated, answers: &'a [(&'a PoolPeer, RegistersAnswer)], now_unix_ms: u64) -> Self {
        let denied = denied::peers(network);
        let mut reports = Vec::new();
        let mut known = BTreeSet::new();
        let mut foreign: BTreeSet<&str> = BTreeSet::new();
        for (peer, answer) in answers {
            if peer.stage == PeerStage::Planned {
                known.insert(peer.uri.as_str());
            }
            if let RegistersAnswer::Report(report) = answer {
                reports.push((peer.uri.as_str(), report));
                if !denied.contains(&peer.uri) {
                    foreign.extend(report.foreign_peers.iter().map(String::as_str));
                }
            }
        }
        let domain = &network.spec.tls.trust_domain;
        known.extend(foreign.into_iter().filter(|uri| {
            let parsed = PeerPattern::parse(uri, domain, &network.network_id);
            trust_domain_of(uri) != domain && parsed.is_ok_and(|parsed| parsed.exact() == Some(*uri))
        }));
        Self { network, answers, reports, denied, known, now_unix_ms, plan: RegistersPlan::default() }
    }

    fn report(&mut self, problem: RegisterProblem, message: String) {
        self.plan.state.problems.push((problem, message));
    }

    fn plan_register(&mut self, register: &WantedRegister, restore_stage: RestoreStage) -> RegisterStatus {
        let network = self.network;
        let name = &register.name;
        let operator = sorcha_registers::operator_uri(&network.spec.tls.trust_domain, &network.network_id);
        let holders: Holders<'a> =
            self.reports.iter().filter_map(|&(uri, report)| Some((uri, report.held.get(name)?))).collect();
        let mut seen: Vec<&VerifiedDeclaration> =
            holders.iter().flat_map(|&(_, held)| &held.declarations).collect();
        seen.sort_by(|one, other| one.signed.signed.cmp(&other.signed.signed));
        seen.dedup_by(|one, other| one.signed.signed == other.signed.signed);
        let founded = Declaration::founded(&network.network_id, name, &operator, [0; 16]);
        let merged = seen.iter().fold(founded, |merged, one| merged.merged(&one.signed.declaration));
        let mut edit = self.edit(register, &merged, &holders);
        if restore_stage == RestoreStage::Settled {
            edit.cutoffs = self.collect_removals(&merged, &holders).cutoffs_to_sign(&merged);
        } else if !register.members.is_empty() {
            self.keep_absent_writers(register, &merged, &mut edit);
        }
        self.spare_namesakes(&merged, &mut edit);
        self.report_unknown_authority(name, &holders);

        let revoked_before = denied::revoked_before(network, "operator").unwrap_or(i64::MIN);
        let latest = seen.iter().find(|one| *one.signed.declaration == merged);
        let lasting = latest.filter(|one| one.is_of_signing_root && one.not_before_unix_ms >= revoked_before);
        let has_members = !edit.members.is_empty();
        self.plan.state.awaits_signature |= has_members && latest.is_some_and(|one| !one.is_of_signing_root);
        if has_members && seen.is_empty() && restore_stage == RestoreStage::AwaitsDeclarations {
            let message = format!(
                "Register {name} is not created before the restore has recovered its member list; see Restored."
            );
            self.report(RegisterProblem::Pending, message);
        } else if edit.changes(&merged) || (has_members && lasting.is_none()) {
            self.plan_signature(&merged, &edit, &holders, &operator);
        } else if let Some(lasting) = lasting {
            self.plan_delivery(&lasting.signed, &holders);
        }
        // A removed peer may get the declaration that removed it, and no later one.
        for (uri, _) in holders.iter().filter(|(uri, held)| held.is_member && !merged.has(uri, Role::Member))
        {
            let number = merged.changes(uri, Role::Member).last().map(|removal| removal.number);
            let removes = |one: &Declaration| Some(one.number) == number && !one.has(uri, Role::Member);
            let removal = seen.iter().find(|one| one.is_of_signing_root && removes(&one.signed.declaration));
            self.plan.to_send.extend(removal.map(|one| ((*uri).to_owned(), Arc::clone(&one.signed))));
        }
        let count_role = |role| i32::try_from(merged.with_role(role).count()).unwrap_or(i32::MAX);
        let members = count_role(Role::Member);
        let writers = count_role(Role::Writer);
        RegisterStatus { name: name.clone(), number: merged.number.into(), members, writers }
    }

    /// The members and roles that the register shall have.
    fn edit(&mut self, register: &WantedRegister, merged: &Declaration, holders: &Holders<'_>) -> Edit {
        let network = self.network;
        let name = &register.name;
        let mut edit = Edit { retention_age_ms: register.retention_age_ms, ..Edit::default() };
        // A member of another organisation stays while it is offline.
        let foreign =
            merged.with_role(Role::Member).filter(|uri| trust_domain_of(uri) != trust_domain_of(name));
        let known: Vec<&str> = self.known.iter().copied().chain(foreign).collect();
        for pattern in &register.members {
            let mut matched = pattern.resolve(known.iter().copied());
            matched.retain(|uri| self.known.contains(uri) || !is_of_pool(network, uri));
            if matched.is_empty() {
                let message = format!("Register {name}: {pattern} matches no known peer.");
                self.report(RegisterProblem::PatternWithoutMatch, message);
            }
            let roles = |uri: &str| Roles { is_writer: register.has_writer(uri), is_owner: false };
            edit.members.extend(matched.into_iter().map(|uri| (uri.to_owned(), roles(uri))));
        }
        edit.members.retain(|uri, _| !self.denied.contains(uri));
        if edit.members.len() == 1 {
            let message =
                format!("Register {name} has only one member, and would be lost with that member's disk.");
            self.report(RegisterProblem::SingleHolder, message);
        }
        if network.is_held() {
            self.hold_grants(merged, &mut edit);
        }
        if register.members.is_empty() {
            // Dropped from the manifest: the former members keep what they have, under the same retention.
            edit.retention_age_ms = merged.retention.age_ms;
        } else {
            self.keep_until_handed_over(merged, holders, &mut edit);
            let draining = self.answers.iter().filter(|(peer, _)| peer.stage == PeerStage::Draining);
            for uri in draining.map(|(peer, _)| &peer.uri) {
                if merged.has(uri, Role::Member) && !self.denied.contains(uri) {
                    let roles = Roles { is_writer: merged.has(uri, Role::Writer), is_owner: false };
                    edit.members.insert(uri.clone(), roles);
                }
            }
        }
        let reports = self.reports.iter().filter(|(uri, _)| !self.denied.contains(*uri));
        edit.earliest_unix_ms = reports.filter_map(|(_, report)| report.earliest_unix_ms).min();
        let trusted = holders.iter().filter(|(uri, _)| !self.denied.contains(*uri));
        for (writer, number) in trusted.flat_map(|(_, held)| &held.last_numbers) {
            let last = edit.last_numbers.entry(writer.clone()).or_default();
            *last = (*last).max(*number);
        }
        edit
    }

    /// Leaves only the removals of an edit, for a [held](crate::hold) network.
    fn hold_grants(&mut self, merged: &Declaration, edit: &mut Edit) {
        let wanted = edit.clone();
        edit.retention_age_ms = merged.retention.age_ms;
        edit.members.retain(|uri, roles| {
            roles.is_writer &= merged.has(uri, Role::Writer);
            merged.has(uri, Role::Member)
        });
        if *edit != wanted && !wanted.members.is_empty() {
            let name = &merged.name;
            let message = format!("Register {name} gets no new member, writer or retention.");
            self.report(RegisterProblem::Held, message);
        }
    }

    /// Keeps the pools' peers that the manifest has taken out of a register, until a member that stays has
    /// their transactions.
    fn keep_until_handed_over(&mut self, merged: &Declaration, holders: &Holders<'_>, edit: &mut Edit) {
        let handover = Handover { merged, wanted: edit, holders };
        let planned =
            self.answers.iter().filter(|(peer, _)| peer.stage == PeerStage::Planned && !peer.is_new);
        let leaving = planned.map(|(peer, _)| &peer.uri).filter(|uri| {
            merged.has(uri, Role::Member) && !edit.members.contains_key(*uri) && !self.denied.contains(*uri)
        });
        let kept: Vec<(String, Roles)> =
            leaving.filter_map(|uri| Some((uri.clone(), handover.roles_to_keep(uri)?))).collect();
        if let Some(peers) = named(kept.iter().map(|(uri, _)| uri.as_str())) {
            let name = &merged.name;
            let message =
                format!("Register {name} keeps {peers} until a member that stays has all transactions.");
            self.report(RegisterProblem::HandingOver, message);
        }
        edit.members.extend(kept);
    }

    /// Keeps the writers that would be removed only because this network has fewer peers than the one in the
    /// backup.
    fn keep_absent_writers(&self, register: &WantedRegister, merged: &Declaration, edit: &mut Edit) {
        for uri in merged.with_role(Role::Writer) {
            let is_absent =
                !self.known.contains(uri) && (is_of_pool(self.network, uri) || register.has_member(uri));
            if is_absent && !self.denied.contains(uri) {
                edit.members.entry(uri.to_owned()).or_insert(Roles { is_writer: true, is_owner: false });
            }
        }
    }

    /// Merges what the members have reported of removed writers, and warns of the members that a removal
    /// waits for.
    fn collect_removals(&mut self, merged: &Declaration, holders: &Holders<'_>) -> PendingRemovals {
        let mut removals = PendingRemovals::default().carried_over(merged);
        for (uri, held) in holders.iter().filter(|(uri, _)| !self.denied.contains(*uri)) {
            removals.merge(merged, &held.removal_reports, uri, &merged.founder);
        }
        for writer in removals.writers() {
            let awaited = removals.awaited(merged, writer).members;
            let Some(members) = named_members(awaited.into_iter(), merged) else { continue };
            let name = &merged.name;
            let writer = peer_name(writer, &merged.founder);
            let message = format!(
                "Register {name}: {writer} can no longer publish, and {members} may hold valid transactions from that writer."
            );
            self.report(RegisterProblem::RemovalWaiting, message);
        }
        removals
    }

    /// Leaves a register alone that was created with a command. Its members would replace it by the
    /// operator's register of the same name, and could no longer read its transactions.
    fn spare_namesakes(&mut self, merged: &Declaration, edit: &mut Edit) {
        let name = &merged.name;
        let founders: BTreeMap<&str, &String> = self
            .reports
            .iter()
            .filter_map(|&(uri, report)| Some((uri, report.founded_by_peers.get(name)?)))
            .collect();
        let Some((uri, founder)) = founders.first_key_value().filter(|_| !edit.members.is_empty()) else {
            return;
        };
        let outcome = if merged.number == 0 {
            *edit = Edit::default();
            "leaves that register as it is, and ignores the entry in the manifest"
        } else {
            edit.members
                .retain(|uri, _| !founders.contains_key(uri.as_str()) || merged.has(uri, Role::Member));
            "does not add that peer to the register of the manifest"
        };
        let message = format!(
            "Peer {} holds a register {name} that was created with a command at {}. The operator {outcome}.",
            short_name(uri),
            short_name(founder)
        );
        self.report(RegisterProblem::Conflict, message);
    }

    /// Reports declarations under an unknown authority, which a new declaration cannot fix.
    fn report_unknown_authority(&mut self, name: &str, holders: &Holders<'_>) {
        let unverified = holders.iter().filter(|(_, held)| held.is_member && held.has_unverified);
        if let Some(peers) = named(unverified.map(|(uri, _)| *uri)) {
            let message = format!(
                "Register {name} at {peers} was declared under an unknown certificate authority, so its members cannot be removed."
            );
            self.report(RegisterProblem::UnknownAuthority, message);
        }
    }

    /// Plans the next declaration, unless peers that do not answer may know more than those that do.
    fn plan_signature(&mut self, merged: &Declaration, edit: &Edit, holders: &Holders<'_>, operator: &str) {
        let name = &merged.name;
        let stays = |uri: &str| edit.members.contains_key(uri);
        let is_awaited = |uri: &str| stays(uri) || (edit.members.is_empty() && merged.has(uri, Role::Member));
        let silent =
            self.answers.iter().filter(|(peer, answer)| !peer.is_new && *answer == RegistersAnswer::Silent);
        let silent = named(silent.map(|(peer, _)| peer.uri.as_str()).filter(|uri| is_awaited(uri)));
        let has_member_answered =
            holders.iter().any(|(uri, _)| merged.has(uri, Role::Member) && !self.denied.contains(*uri));
        let is_removed =
            |uri: &str| merged.has(uri, Role::Member) && holders.iter().any(|(it, _)| *it == uri);
        let recipients = self.reports.iter().map(|(uri, _)| *uri).filter(|uri| stays(uri) || is_removed(uri));
        let recipients: Vec<String> = recipients.map(str::to_owned).collect();
        let why = match silent {
            Some(peers) if !has_member_answered => format!("waits for an answer of {peers}"),
            _ if recipients.is_empty() => "waits until one of its members answers".to_owned(),
            _ => match merged.edited(edit, operator, self.now_unix_ms) {
                Ok(declaration) => {
                    let change = describe_change(merged, &declaration);
                    self.plan.to_sign.push(NextDeclaration { declaration, recipients, change });
                    "has not reached its members yet".to_owned()
                }
                Err(error) => {
                    return self.report(RegisterProblem::Refused, format!("Not declared: {error}."));
                }
            },
        };
        self.report(RegisterProblem::Pending, format!("The latest change to register {name} {why}."));
    }

    /// Sends the latest declaration to the members that lack it.
    fn plan_delivery(&mut self, latest: &Arc<SignedDeclaration>, holders: &Holders<'_>) {
        let is_latest = |one: &VerifiedDeclaration| one.signed.signed == latest.signed;
        let has_it = |uri: &str| {
            holders.iter().any(|(it, held)| *it == uri && held.declarations.iter().any(is_latest))
        };
        let members =
            self.reports.iter().map(|(uri, _)| *uri).filter(|uri| latest.declaration.has(uri, Role::Member));
        let lacking: Vec<&str> = members.filter(|uri| !has_it(uri)).collect();
        self.plan.to_send.extend(lacking.iter().map(|uri| ((*uri).to_owned(), Arc::clone(latest))));
        if let Some(peers) = named(lacking.into_iter()) {
            let name = &latest.declaration.name;
            self.report(
                RegisterProblem::Pending,
                format!("The latest change to register {name} has not reached {peers} yet."),
            );
        }
    }
}

/// Whether a URI has the form of a pool's peer. Other peers of the trust domain have joined with a token.
fn is_of_pool(network: &Validated, uri: &str) -> bool {
    uri.strip_prefix(&network.peer_uri("")).and_then(|peer| network.find_pool_of(peer)).is_some()
}

fn short_name(uri: &str) -> &str {
    uri.rsplit_once('/').map_or(uri, |(_, name)| name)
}

/// The first peer's name and how many more there are, for a message; `None` if there is no peer.
fn named<'a>(uris: impl Iterator<Item = &'a str>) -> Option<String> {
    let names: Vec<&str> = uris.map(short_name).collect();
    (!names.is_empty()).then(|| first_and_count(&names))
}

/// As [`named`], for the members of a register, which may be peers of partners.
fn named_members<'a>(uris: impl Iterator<Item = &'a str>, register: &Declaration) -> Option<String> {
    let names: Vec<&str> = uris.map(|uri| peer_name(uri, &register.founder)).collect();
    (!names.is_empty()).then(|| first_and_count(&names))
}

fn describe_change(before: &Declaration, next: &Declaration) -> String {
    let mut changed: BTreeMap<(Role, bool), Vec<&str>> = BTreeMap::new();
    for change in next.history.iter().filter(|change| change.number > before.number) {
        changed
            .entry((change.role, change.is_grant))
            .or_default()
            .push(peer_name(&change.peer, &next.founder));
    }
    let part = |((role, is_grant), peers): ((Role, bool), Vec<&str>)| {
        format!(
            "{} {} as {}",
            if is_grant { "adds" } else { "removes" },
            first_and_count(&peers),
            role.as_str()
        )
    };
    let mut parts: Vec<String> = changed.into_iter().map(part).collect();
    let is_settled = |peer: &&str| {
        before.pending_removal(peer).is_some_and(|it| next.writer_removal(peer).is_some_and(|now| now != it))
    };
    parts.extend(
        named_members(before.peers().filter(is_settled), next)
            .map(|peers| format!("sets the last valid transaction of {peers}")),
    );
    if before.retention != next.retention {
        parts.push("sets the retention".to_owned());
    }
    let what = if parts.is_empty() { "renews the signature".to_owned() } else { parts.join(", ") };
    format!("Declaration {} of register {} {what}.", next.number, next.name)
}
