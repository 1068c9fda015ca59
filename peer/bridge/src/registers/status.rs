//! Computes the state and the problems of a register for `status`, the page and the metrics. A register is
//! reported as `current` only if the bridge knows that it is up to date.

use std::cmp::Ordering;
use std::collections::HashMap;

use serde::{Deserialize, Serialize};
use sorcha_cli::text::second;
use sorcha_problems::Problem;

use super::agreement::{Agreement, Chain, compare};
use super::plan::{Activity, Role};
use super::problems::{self, Finding, RepairStage, Succession};
use super::rivals::{Rival, find_rivals, is_acquainted};
use super::shared::{DirectWrite, Gate, Observations, SharedRegister};
use super::submissions::SubmissionStatus;
use crate::config::Config;
use crate::network::channel::{Channel, peer_name};
use crate::network::messages::{Cause, Fork};
use crate::network::notes::Notes;
use crate::network::view::PeerView;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) enum State {
    /// The peer or the home has not answered yet.
    #[default]
    Waiting,
    /// Dockets are missing here, or not published yet.
    Behind,
    /// All dockets are where they should be.
    Current,
    /// The home has been silent, so it may have sealed more.
    Unheard,
    Unsubscribed,
    /// `error` says why nothing moves.
    Failed,
}

impl State {
    /// Whether the number of dockets at the home is known.
    pub(crate) fn is_heard(self) -> bool {
        matches!(self, Self::Behind | Self::Current)
    }
}

/// Which peers can read a register.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) enum Visibility {
    Public,
    Private,
    /// Nothing is exchanged.
    #[default]
    #[serde(rename = "")]
    None,
}

impl Visibility {
    pub(crate) fn of(channel: Option<&Channel>) -> Self {
        channel.map_or(Self::None, |channel| if channel.is_private() { Self::Private } else { Self::Public })
    }
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct RegisterStatus {
    pub(crate) id: String,
    /// Empty until it is known.
    pub(crate) name: String,
    pub(crate) role: Role,
    /// SPIFFE URI of the home's peer.
    pub(crate) home: String,
    pub(crate) state: State,
    /// Dockets that this installation holds; at the home, those that are published.
    pub(crate) dockets: u64,
    /// Dockets that are missing here, as far as this bridge knows; at the home, those that are not published
    /// yet.
    pub(crate) behind: u64,
    /// Transactions in the dockets that passed since the bridge started.
    pub(crate) transactions: u64,
    /// Dockets with a transaction whose hash no Register Service stores.
    pub(crate) partly_verified: u64,
    /// Why nothing moves; empty: there is no problem.
    pub(crate) error: String,
    /// The latest refusal of a docket from a peer that is not the home; empty: there was none.
    pub(crate) refused: String,
    /// Failures without a success between them.
    pub(crate) failures: u32,
    /// When a docket was last written or published; 0: not since the start.
    pub(crate) updated_unix_ms: u64,
    /// Transactions that were submitted here and are not sealed.
    pub(crate) submissions: Vec<SubmissionStatus>,
    pub(crate) sharing: Visibility,
    /// Of a private register: SPIFFE URIs of the replicas that may submit, and of those that may only read.
    pub(crate) writers: Vec<String>,
    pub(crate) readers: Vec<String>,
    pub(crate) warnings: Vec<String>,
    /// At a replica: when the home was last heard; 0: that is not known.
    pub(crate) home_heard_unix_ms: u64,
    /// The lowest docket that is known to differ between the home and a replica.
    pub(crate) forked_at: Option<u64>,
    /// At the home: submissions wait, because the register lacks published dockets.
    pub(crate) holds_submissions: bool,
    /// At the home: the replicas.
    pub(crate) copies: Vec<CopyStatus>,
    /// What needs an administrator, with the next steps.
    #[serde(with = "problems::json")]
    pub(crate) problems: Vec<Problem>,
}

impl RegisterStatus {
    /// Adds a problem that makes the register `failed`.
    fn fail(&mut self, finding: Finding) {
        self.state = State::Failed;
        self.error = finding.line();
        self.problems.push(finding.problem);
    }

    /// Adds a problem that leaves the state as it is.
    fn warn(&mut self, finding: Finding) {
        self.warnings.push(finding.text);
        self.problems.push(finding.problem);
    }
}

/// How far a replica is, by its own report.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct CopyStatus {
    /// SPIFFE URI.
    pub(crate) peer: String,
    pub(crate) dockets: u64,
    pub(crate) behind: u64,
    pub(crate) state: CopyState,
    pub(crate) reported_unix_ms: u64,
    #[serde(skip)]
    pub(crate) fork: Option<Fork>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) enum CopyState {
    Current,
    Behind,
    Ahead,
    Forked,
}

/// What the status of every register depends on.
pub(crate) struct StatusInputs<'a> {
    pub(crate) config: &'a Config,
    pub(crate) view: &'a PeerView,
    pub(crate) notes: &'a Notes,
    /// When the last heartbeat of each home arrived, by SPIFFE URI.
    pub(crate) heartbeats: &'a HashMap<String, u64>,
    /// Why the Register Service cannot be read.
    pub(crate) service_error: Option<String>,
    pub(crate) now_unix_ms: u64,
}

impl StatusInputs<'_> {
    pub(crate) fn describe(&self, register: &SharedRegister) -> RegisterStatus {
        let assignment = &register.assignment;
        let observed = register.observed.lock().clone();
        let share = assignment.channel().and_then(|channel| self.view.shares.get(channel));
        let behind = observed.head.unwrap_or_default().saturating_sub(observed.next);
        let error = self.service_error.as_ref().or(observed.errors.values().next());
        let mut status = RegisterStatus {
            id: assignment.id.clone(),
            name: observed.name.clone(),
            role: assignment.role,
            home: assignment.home.clone(),
            state: observed
                .head
                .map_or(State::Waiting, |_| if behind > 0 { State::Behind } else { State::Current }),
            dockets: observed.next,
            behind,
            transactions: observed.transactions,
            partly_verified: observed.partly_verified,
            error: self.view.error.as_ref().or(error).cloned().unwrap_or_default(),
            failures: observed.failures,
            updated_unix_ms: observed.updated_unix_ms,
            submissions: register.submissions.lock().list(),
            sharing: Visibility::of(assignment.channel()),
            writers: share.iter().flat_map(|share| share.writers.clone()).collect(),
            readers: share.iter().flat_map(|share| share.readers.clone()).collect(),
            warnings: observed.warnings.values().cloned().collect(),
            forked_at: observed.fork.map(|fork| fork.at),
            holds_submissions: *register.gate.borrow() == Gate::Held,
            ..RegisterStatus::default()
        };
        match (&assignment.activity, assignment.role) {
            (Activity::Active(channel), Role::Home) => self.describe_home(channel, &observed, &mut status),
            (Activity::Active(channel), Role::Replica) => {
                self.describe_replica(channel, &observed, &mut status);
            }
            (Activity::Waiting(reason), _) => status.warnings.insert(0, reason.clone()),
            (Activity::Failed(reason), Role::Home) => status.error.clone_from(reason),
            (Activity::Failed(reason), Role::Replica) => match self.find_new_home(&status) {
                Some(finding) => status.fail(finding),
                None => status.error.clone_from(reason),
            },
            (Activity::Unsubscribed, _) => {
                status.state = State::Unsubscribed;
                status.error = String::new();
            }
        }
        if let Some(write) = &observed.direct_write
            && self.now_unix_ms.saturating_sub(write.unix_ms) < DirectWrite::REPORTED_MS
        {
            status.warn(problems::outside_dockets(&assignment.id, &write.transaction));
        }
        let tenant = observed.record.as_ref().map(|record| &record.tenant_id).filter(|id| !id.is_empty());
        if assignment.organisation.as_ref().zip(tenant).is_some_and(|(wanted, tenant)| wanted != tenant) {
            let advice = "Sorcha cannot move a register between organisations, so run `sorcha-bridge recopy` to recreate the copy";
            status.warnings.push(format!("the copy does not belong to the chosen organisation: {advice}"));
        }
        if !status.error.is_empty() && status.state != State::Failed {
            status.state = State::Failed;
            status.problems.push(match self.view.error.as_ref().or(self.service_error.as_ref()) {
                Some(error) => problems::bridge_failed(error),
                None => problems::register_failed(&status.id, &status.error),
            });
        }
        status
    }

    fn describe_home(&self, channel: &Channel, observed: &Observations, status: &mut RegisterStatus) {
        if self.config.services.redis.is_none() {
            let advice = "set services.redis, so that the validator learns their blueprints";
            status.warnings.push(format!("workflows at copies will fail: {advice}"));
        }
        if channel.is_private() && self.config.sharing.public.iter().any(|listed| listed.id == status.id) {
            let advice = "remove it from that setting. Otherwise it may become public if the peer loses its disk and restarts offline";
            status.warnings.push(format!("this private register is still in `registers`: {advice}"));
        }
        let id = &channel.register;
        let height = observed.record.as_ref().map_or(0, |record| record.height);
        for (rival, overlap) in &observed.rivals {
            let agreement = compare(rival.chain(*overlap), height, None);
            let succession = self.succession(channel, rival);
            let name = self.name(&rival.peer);
            status.warn(problems::two_homes(id, name, rival.height(), agreement, succession));
        }
        if status.holds_submissions && status.state == State::Current {
            status.state = State::Behind;
        }
        let rewritten = observed.fork.map(|fork| problems::home_rewritten(id, fork));
        // An outage of the peer or of a service must be fixed first.
        if let Some(finding) = rewritten.filter(|finding| finding.line() == status.error) {
            status.fail(finding);
        }
        let Some(head) = observed.head else { return };
        for (copy, agreement) in self.copies(channel, head.max(observed.next), observed.fork) {
            let name = self.name(&copy.peer);
            let is_working = status.error.is_empty() && !status.holds_submissions;
            match agreement {
                Agreement::Forked(fork, cause @ (Cause::OwnValidator | Cause::OtherHome)) => {
                    status.warn(problems::copy_at_fault(id, fork, cause, name));
                }
                Agreement::Forked(fork, cause) if is_working => {
                    status.forked_at = Some(fork.at);
                    status.fail(problems::home_forked(id, fork, cause, &format!("the copy at {name}")));
                }
                Agreement::Ahead if is_working => {
                    status.fail(problems::home_behind(id, head, name, copy.dockets));
                }
                _ => {}
            }
            status.copies.push(copy);
        }
    }

    /// The replicas of a home that has `height` dockets. `home_fork`: where those differ from what it has
    /// published.
    fn copies(
        &self,
        channel: &Channel,
        height: u64,
        home_fork: Option<Fork>,
    ) -> Vec<(CopyStatus, Agreement)> {
        let reports = self.notes.progress(channel, &self.view.uri).filter(|(entry, _)| {
            self.view.has_access(channel, &entry.origin) && entry.is_recent(self.now_unix_ms)
        });
        let withdrawal =
            self.notes.head(channel, &self.view.uri).and_then(|(_, head)| head.withdrawals.last());
        let copies = reports.map(|(entry, progress)| {
            // What a copy had beyond this home before a withdrawal is given up, and not to be recovered.
            let withdrawn =
                withdrawal.filter(|it| progress.height > height && entry.received_unix_ms < it.unix_ms);
            let fork = progress.fork.or(withdrawn.map(|it| Fork { at: it.first, is_exact: true }));
            let agreement =
                compare(Chain { height: progress.height, fork, cause: progress.cause }, height, home_fork);
            let copy = CopyStatus {
                peer: entry.origin.clone(),
                dockets: progress.height,
                behind: height.saturating_sub(progress.height),
                state: match agreement {
                    Agreement::Equal => CopyState::Current,
                    Agreement::Behind => CopyState::Behind,
                    Agreement::Ahead => CopyState::Ahead,
                    Agreement::Forked(..) => CopyState::Forked,
                },
                reported_unix_ms: entry.received_unix_ms,
                fork: agreement.fork(),
            };
            (copy, agreement)
        });
        copies.collect()
    }

    /// Both homes compare the same two times, so they never both advise stepping down.
    fn succession(&self, channel: &Channel, rival: &Rival) -> Succession {
        let id = &channel.register;
        let own_uri = &self.view.uri;
        if !rival.channels.iter().any(|channel| is_acquainted(self.notes, channel, own_uri, &rival.peer)) {
            return Succession::Unknown;
        }
        match self.notes.copied_until(id, own_uri).cmp(&rival.copied_until_unix_ms) {
            Ordering::Greater => {
                Succession::Successor { is_shared: self.view.has_access(channel, &rival.peer) }
            }
            Ordering::Less if rival.is_offered && self.config.sharing.lists(id) => {
                Succession::ReplacedButStated
            }
            Ordering::Less => Succession::Replaced { is_offered: rival.is_offered },
            Ordering::Equal => Succession::Unknown,
        }
    }

    /// For a replica that is not copied: whether its home has made way for another.
    fn find_new_home(&self, status: &RegisterStatus) -> Option<Finding> {
        let RegisterStatus { id, home, .. } = status;
        let mut offering = find_rivals(id, self.notes, self.view, self.heartbeats, self.now_unix_ms);
        offering.retain(|other| other.is_offered);
        let has_stopped = offering.iter().all(|other| other.peer != *home);
        let other = offering.first().filter(|other| has_stopped && other.is_running)?;
        Some(problems::home_moved(id, self.name(home), self.name(&other.peer), self.config.sharing.lists(id)))
    }

    fn describe_replica(&self, channel: &Channel, observed: &Observations, status: &mut RegisterStatus) {
        let id = &channel.register;
        let home = status.home.clone();
        let name = self.name(&home);
        let note = self.notes.head(channel, &home).map(|(_, head)| head);
        // The note counts also while the task that writes dockets hangs.
        let home_height = observed.head.max(note.map(|head| head.height)).unwrap_or(observed.next);
        let chain = Chain { height: observed.next, fork: observed.fork, cause: observed.cause };
        let agreement = compare(chain, home_height, note.and_then(|head| head.fork));
        status.behind = home_height.saturating_sub(observed.next);
        status.state = match agreement {
            _ if observed.head.is_none() => State::Waiting,
            Agreement::Equal => State::Current,
            Agreement::Behind => State::Behind,
            Agreement::Ahead | Agreement::Forked(..) => State::Waiting,
        };
        self.describe_hearing(channel, observed, status);
        if let Some((number, sender)) = &observed.refused
            && !self.notes.has_stepped_down(channel, sender)
        {
            status.refused = format!("docket {number} of {sender}, which is not the register's home");
        }
        if note.is_some_and(|head| head.has_rival) {
            status.warn(problems::home_disputed(id, name));
        }
        if note.is_some_and(|head| !head.adds_blueprints) {
            status
                .warnings
                .push(format!("workflows will fail here until the bridge of {name} has services.redis"));
        }
        let home_problem = note.map(|head| &head.problem).filter(|problem| !problem.is_empty());
        // The home's note may be older than its last docket for a moment.
        let has_lasted = |since: u64| self.now_unix_ms > since + self.config.heartbeat.as_millis() as u64 / 2;
        match (agreement, home_problem) {
            (Agreement::Forked(fork, cause), _) => {
                let is_saved = observed
                    .record
                    .as_ref()
                    .is_some_and(|record| observed.is_saved(record, fork.common_height()));
                let stage = match (is_saved, home_problem) {
                    (false, _) => RepairStage::Unsaved,
                    (true, Some(_)) => RepairStage::AwaitsHome,
                    (true, None) => RepairStage::Saved,
                };
                status.forked_at = Some(fork.at);
                status.fail(problems::copy_forked(id, fork, cause, name, stage));
            }
            _ if !status.error.is_empty() => {}
            (_, Some(problem)) => {
                status.error = format!(
                    "the bridge of the home {name} reports a problem that must be fixed there: {problem}"
                );
            }
            (Agreement::Ahead, None) if observed.ahead_since_unix_ms.is_some_and(has_lasted) => {
                status.fail(problems::copy_ahead(id, observed.next, name, home_height));
            }
            _ => {}
        }
    }

    fn describe_hearing(&self, channel: &Channel, observed: &Observations, status: &mut RegisterStatus) {
        let (heard_unix_ms, hearing) = self.hearing(channel, &status.home, observed);
        let name = self.name(&status.home);
        status.home_heard_unix_ms = heard_unix_ms;
        let text = match hearing {
            Hearing::Heard => return,
            _ if heard_unix_ms == 0 => {
                format!("the home {name} has not been heard since this bridge started")
            }
            Hearing::Silent => format!("the home {name} has not been heard since {}", second(heard_unix_ms)),
            Hearing::Unlinked => format!(
                "the home {name} has not been heard since {}, and no link to it carries this private register",
                second(heard_unix_ms)
            ),
        };
        status.warnings.insert(0, text.clone());
        if heard_unix_ms > 0 || observed.head.is_some() {
            status.state = State::Unheard;
            if self.view.error.is_none() {
                status.problems.push(problems::home_unheard(&status.id, text, heard_unix_ms));
            }
        }
    }

    /// When a home was last heard, and whether its new dockets would have arrived.
    fn hearing(&self, channel: &Channel, home: &str, observed: &Observations) -> (u64, Hearing) {
        let Some((entry, head)) = self.notes.head(channel, home).filter(|(_, head)| head.heartbeat_ms > 0)
        else {
            // Without heartbeats, only the home's peer can be watched. In a large network it may have no link
            // to this one.
            let Some(peer) = self.view.peer(home) else { return (observed.heard_unix_ms, Hearing::Silent) };
            let is_heard = peer.linked || self.view.has_links() && peer.last_error.is_empty();
            let hearing = if is_heard { Hearing::Heard } else { Hearing::Silent };
            return (peer.last_seen_unix_ms.max(observed.heard_unix_ms), hearing);
        };
        let of_register = entry.received_unix_ms.max(observed.heard_unix_ms);
        let heard = self.heartbeats.get(home).map_or(of_register, |heartbeat| of_register.max(*heartbeat));
        let is_cut_off = self.view.shares.get(channel).is_some_and(|share| !share.is_linked);
        if !head.is_heard(heard, self.now_unix_ms) {
            (heard, Hearing::Silent)
        } else if is_cut_off && self.view.has_links() && !head.is_heard(of_register, self.now_unix_ms) {
            (heard, Hearing::Unlinked)
        } else {
            (heard, Hearing::Heard)
        }
    }

    fn name<'u>(&self, uri: &'u str) -> &'u str {
        peer_name(uri, &self.view.uri)
    }
}

#[derive(Debug, Clone, Copy)]
enum Hearing {
    Heard,
    Silent,
    /// The last heartbeat is recent. However, heartbeats pass through any peer, and private dockets only
    /// through members.
    Unlinked,
}
