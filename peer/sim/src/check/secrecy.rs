//! Inspects every frame that an honest peer sends for leaks of a private register (a series of transactions
//! that only its members get). A frame may name the register or its transactions only if the sender considers
//! the receiver a member. Exceptions: repeating what the receiver named first, telling it of its removal, and
//! cancelling chunks that it was promised.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use sorcha_peer_core::erasure::{Confirmations, ErasureMessage};
use sorcha_peer_core::event::Input;
use sorcha_peer_core::message::{BacklogMessage, Message, SyncContent, short_id};
use sorcha_peer_core::register::{Declaration, RegisterId, Role, Scope, Selection};
use sorcha_peer_core::types::{LinkId, OpId, TxId};

use super::registers::{answers, describe, has_made, removal_of_signer};
use crate::peers::Machine;

/// Something of a private register that a frame can name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Secret {
    Id(TxId),
    ShortId(TxId),
    Register(RegisterId),
}

/// A secret in a frame.
#[derive(Debug)]
struct Mention {
    secret: Secret,
    /// True if the frame only asks for the secret or denies having it. That is no leak if the receiver named
    /// it first.
    may_echo: bool,
}

/// The private transactions of a run, and which peer has named what to which.
#[derive(Debug, Default)]
pub struct Secrecy {
    /// In the order of signing.
    transactions: Vec<(TxId, RegisterId)>,
    register_of: BTreeMap<TxId, RegisterId>,
    /// By salt: how many of `transactions` are indexed so far, and their ids by short id.
    short_ids: BTreeMap<u64, (usize, BTreeMap<[u8; 8], TxId>)>,
    /// Which sender has named which secret to which receiver, as (sender, receiver, secret).
    revealed: BTreeSet<(usize, usize, Secret)>,
    /// By peer and register: the declarations that the peer has sent and that list it as a member.
    believed: BTreeMap<(usize, RegisterId), Vec<Arc<Declaration>>>,
    /// Link ends at which a hello was sent.
    hello_sent: BTreeSet<LinkId>,
    /// The private registers that pending store queries are about.
    summarized: BTreeMap<(usize, OpId), Vec<RegisterId>>,
    /// The private registers of the store query whose answer is being handled; the fingerprints that are sent
    /// now cover them.
    summarizing: Vec<RegisterId>,
}

impl Secrecy {
    /// All private transactions with their registers, in the order of signing.
    pub fn transactions(&self) -> &[(TxId, RegisterId)] {
        &self.transactions
    }

    /// The register of a private transaction.
    pub fn register_of(&self, id: &TxId) -> Option<RegisterId> {
        self.register_of.get(id).copied()
    }

    /// Whether a hello was sent at this end.
    pub fn has_sent_hello(&self, link: LinkId) -> bool {
        self.hello_sent.contains(&link)
    }

    pub(super) fn add(&mut self, id: TxId, register: RegisterId) {
        self.transactions.push((id, register));
        self.register_of.insert(id, register);
    }

    /// A peer has asked its store for fingerprints.
    pub fn on_summarized(&mut self, peer: usize, op: OpId, selection: Option<Selection>) {
        let private = selection.into_iter().filter(|it| !it.is_open).flat_map(|it| it.registers);
        self.summarized.insert((peer, op), private.map(|(id, _)| id).collect());
    }

    /// A peer is about to handle an input.
    pub fn on_input(&mut self, peer: usize, input: &Input) {
        self.summarizing = match input {
            Input::RangesSummarized { op, .. } => self.summarized.remove(&(peer, *op)).unwrap_or_default(),
            _ => Vec::new(),
        };
    }

    /// Records what a message names, so that the receiver may repeat it.
    pub fn note_revealed(&mut self, from: usize, to: usize, message: &Message) {
        for Mention { secret, .. } in self.mentions(message) {
            self.revealed.insert((from, to, secret));
        }
    }

    /// Inspects a message that is sent at a link end. Returns what it gives away, as a message.
    pub fn inspect(
        &mut self,
        link: LinkId,
        from: &Machine,
        to: &Machine,
        message: &Message,
    ) -> Option<String> {
        if matches!(message, Message::Hello(_)) {
            self.hello_sent.insert(link);
        }
        let may_know = |id: &RegisterId| from.counts_as_member(to, id);
        let mut leak = match message {
            Message::RegisterDigest { sums } => {
                let shared =
                    from.registers.iter().filter(|(id, _)| may_know(id)).map(|(_, known)| known.digest());
                let total = sums.iter().fold(0, |total: u64, sum| total.wrapping_add(*sum));
                (!is_sum_of_some(total, &shared.collect::<Vec<_>>()))
                    .then(|| "a digest of other registers".to_owned())
            }
            Message::RegisterDeclarations { declarations, .. }
            | Message::WitnessedDeclarations { declarations } => {
                let is_allowed = |sent: &Declaration| {
                    let id = sent.id();
                    let believed = self.believed.get(&(to.number, id)).map_or(&[][..], Vec::as_slice);
                    let known = from.registers.get(&id);
                    may_know(&id)
                        || known
                            .is_some_and(|known| is_removal_notice(sent, known, &to.identity.uri, believed))
                };
                let sent =
                    declarations.iter().map(|signed| &signed.declaration).find(|sent| !is_allowed(sent));
                sent.map(|sent| {
                    format!("declaration {} of {}: {}", sent.number, sent.name, describe(from, &sent.id()))
                })
            }
            Message::Sync(sync) if !sync.ranges.is_empty() => self
                .summarizing
                .iter()
                .find(|id| !may_know(id))
                .map(|id| format!("a summary of register {id}")),
            _ => None,
        };
        if let Message::RegisterDeclarations { declarations, .. }
        | Message::WitnessedDeclarations { declarations } = message
        {
            let sent = declarations.iter().map(|signed| Secret::Register(signed.declaration.id()));
            let grants = declarations
                .iter()
                .map(|signed| &signed.declaration)
                .filter(|it| it.has(&from.identity.uri, Role::Member));
            for grant in grants {
                let believed = self.believed.entry((from.number, grant.id())).or_default();
                if !believed.contains(grant) {
                    believed.push(grant.clone());
                }
            }
            self.revealed.extend(sent.map(|secret| (from.number, to.number, secret)));
        }
        for Mention { secret, may_echo } in self.mentions(message) {
            let has_revealed = |secret| self.revealed.contains(&(to.number, from.number, secret));
            let (register, is_echo) = match secret {
                Secret::Id(id) => (self.register_of[&id], has_revealed(secret)),
                Secret::ShortId(id) => {
                    (self.register_of[&id], has_revealed(secret) || has_revealed(Secret::Id(id)))
                }
                Secret::Register(id) => (id, has_revealed(secret)),
            };
            // Chunks that were to follow a push are called off, also if the receiver was removed in between.
            let calls_off = matches!(message, Message::Unavailable { .. })
                && self.revealed.contains(&(from.number, to.number, secret));
            // A request for a backlog leaves out what its sender has already requested from the same peer.
            let is_requested = |id| self.revealed.contains(&(from.number, to.number, Secret::Id(id)));
            let repeats_request = matches!(message, Message::Backlog(_))
                && matches!(secret, Secret::ShortId(id) if is_requested(id));
            if !(may_know(&register) || (may_echo || repeats_request) && is_echo || calls_off) {
                let kind: String =
                    format!("{message:?}").chars().take_while(char::is_ascii_alphabetic).collect();
                leak = Some(format!("{secret:?} of register {register} in a {kind}"));
            }
            self.revealed.insert((from.number, to.number, secret));
        }
        leak.map(|what| {
            format!("peer {} sent peer {}, which it knows is no member, {what}", from.number, to.number)
        })
    }

    fn mentions(&mut self, message: &Message) -> Vec<Mention> {
        // What the message claims to have, and what it only asks for or denies.
        let mut claimed: Vec<Secret> = Vec::new();
        let mut asked: Vec<Secret> = Vec::new();
        let whole = |ids: &[TxId]| ids.iter().copied().map(Secret::Id).collect::<Vec<_>>();
        match message {
            Message::Push(push) => claimed.push(Secret::Id(push.envelope.id())),
            Message::Chunk { id, .. } | Message::ChunkOffer { id, .. } => claimed.push(Secret::Id(*id)),
            Message::ChunkRequest { id, .. } => asked.push(Secret::Id(*id)),
            Message::Holds { ids } => claimed = whole(ids),
            Message::HoldsRequest { ids } | Message::Unavailable { ids } => asked = whole(ids),
            Message::Announce { salt, short_ids } => claimed = self.resolve(*salt, short_ids),
            Message::Fetch { ids, salt, short_ids, .. } => {
                asked = [whole(ids), self.resolve(*salt, short_ids)].concat();
            }
            Message::Sync(sync) => {
                asked = whole(&sync.want);
                for range in &sync.ranges {
                    if let SyncContent::Ids(ids) = &range.content {
                        claimed.extend(whole(ids));
                    }
                    for bound in [range.lower, range.upper] {
                        asked.push(Secret::Id(TxId::from_bytes(bound.id)));
                        let is_private = sync.scope == Scope::Private
                            && ![RegisterId::MIN, RegisterId::MAX].contains(&bound.register);
                        asked.extend(is_private.then_some(Secret::Register(bound.register)));
                    }
                }
            }
            Message::Backlog(BacklogMessage::Request(request)) => {
                let held = self.transactions.iter().filter(|(id, _)| request.held.contains(&id.prefix()));
                claimed.extend(held.map(|(id, _)| Secret::ShortId(*id)));
                asked =
                    [request.lower, request.upper].map(|bound| Secret::Id(TxId::from_bytes(bound.id))).into();
            }
            Message::Backlog(BacklogMessage::Page(page)) => {
                asked.push(Secret::Id(TxId::from_bytes(page.until.id)));
            }
            Message::RegisterList { entries, .. } => {
                claimed.extend(entries.iter().map(|(id, _)| Secret::Register(*id)));
            }
            Message::RegisterDeclarations { wanted, refused, .. } => {
                asked.extend(wanted.iter().chain(refused).copied().map(Secret::Register));
            }
            Message::RemovalReports(reports) => {
                claimed.extend(reports.iter().map(|(id, _)| Secret::Register(*id)));
            }
            Message::Erasures(message) => {
                claimed.extend(registers_in(message).into_iter().map(Secret::Register));
            }
            _ => {}
        }
        let all = claimed
            .into_iter()
            .map(|secret| (secret, false))
            .chain(asked.into_iter().map(|secret| (secret, true)));
        let private =
            all.filter(|(secret, _)| !matches!(secret, Secret::Id(id) if !self.register_of.contains_key(id)));
        private.map(|(secret, may_echo)| Mention { secret, may_echo }).collect()
    }

    /// The private transactions that have one of these short ids.
    fn resolve(&mut self, salt: u64, short_ids: &[[u8; 8]]) -> Vec<Secret> {
        if short_ids.is_empty() {
            return Vec::new();
        }
        let (count, known) = self.short_ids.entry(salt).or_default();
        known.extend(self.transactions[*count..].iter().map(|(id, _)| (short_id(salt, id), *id)));
        *count = self.transactions.len();
        short_ids.iter().filter_map(|short| known.get(short)).copied().map(Secret::ShortId).collect()
    }
}

fn registers_in(message: &ErasureMessage) -> Vec<RegisterId> {
    match message {
        ErasureMessage::Summaries(all) => all.iter().map(|summary| summary.register).collect(),
        ErasureMessage::Records(all) => all.iter().map(|signed| signed.erasure.register).collect(),
        ErasureMessage::List { register, .. }
        | ErasureMessage::Request { register, .. }
        | ErasureMessage::Confirmations(Confirmations { register, .. }) => vec![*register],
    }
}

fn is_sum_of_some(total: u64, parts: &[u64]) -> bool {
    let Some((first, rest)) = parts.split_first() else { return total == 0 };
    is_sum_of_some(total.wrapping_sub(*first), rest) || is_sum_of_some(total, rest)
}

/// Whether `sent` may go to the peer `uri` to tell it that it is not a member. `known`: the sender's
/// declaration. `believed`: the declarations that `uri` has sent and that list it as a member.
fn is_removal_notice(
    sent: &Declaration,
    known: &Declaration,
    uri: &str,
    believed: &[Arc<Declaration>],
) -> bool {
    let changes = known.changes(uri, Role::Member);
    let removal = changes.last().filter(|last| !last.is_grant);
    let void_grants = believed.iter().filter(|one| {
        one.changes(uri, Role::Member).len() > changes.len()
            || removal.is_some_and(|removal| answers(one, removal))
    });
    let removals_of_granters = void_grants.filter_map(|one| removal_of_signer(one, known));
    // The grant proves the signer of the removal also if that owner has been removed since.
    let makes_owner =
        sent.peers().any(|peer| peer != &*sent.signer && !sent.changes(peer, Role::Owner).is_empty());
    let missed = believed.iter().filter_map(|one| changes.get(one.changes(uri, Role::Member).len()));
    let mut removals = removal.into_iter().chain(removals_of_granters).chain(missed);
    removals.any(|removal| {
        has_made(sent, removal)
            || makes_owner && (sent.has(uri, Role::Member) || sent.number <= removal.number)
    })
}
