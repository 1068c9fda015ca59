//! Inspects every frame for anything of a private register that its receiver must not learn.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use sorcha_peer_core::event::Input;
use sorcha_peer_core::message::{Message, Sync, SyncContent, short_id};
use sorcha_peer_core::register::{Declaration, RegisterId, Role, Scope, Selection};
use sorcha_peer_core::types::{LinkId, OpId, TxId};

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
    /// The frame does not say that the sender has it, so it may repeat what the receiver has said.
    may_echo: bool,
}

/// The private transactions of a run, and which peer has named what to which.
#[derive(Debug, Default)]
pub struct Secrecy {
    /// In the order of signing.
    transactions: Vec<(TxId, RegisterId)>,
    register_of: BTreeMap<TxId, RegisterId>,
    /// The short ids of the first so many transactions, by salt.
    short_ids: BTreeMap<u64, (usize, BTreeMap<[u8; 8], TxId>)>,
    /// Sender, receiver and secret.
    said: BTreeSet<(usize, usize, Secret)>,
    /// Peers that have sent a declaration by which they are members, with its register and signer, and the number of
    /// changes of their membership in it.
    grants: BTreeMap<(usize, RegisterId, Arc<str>), usize>,
    /// Link ends at which a hello was sent.
    greeted: BTreeSet<LinkId>,
    /// The private registers that pending store queries are about.
    summarized: BTreeMap<(usize, OpId), Vec<RegisterId>>,
    /// Those of the query whose answer is being handled; the fingerprints that are sent now cover them.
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
    pub fn is_greeted(&self, link: LinkId) -> bool {
        self.greeted.contains(&link)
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
    pub fn note_said(&mut self, from: usize, to: usize, message: &Message) {
        for Mention { secret, .. } in self.mentions(message) {
            self.said.insert((from, to, secret));
        }
    }

    /// Inspects a message that is sent at a link end. Returns what it gives away, as a sentence.
    pub fn inspect(
        &mut self,
        link: LinkId,
        from: &Machine,
        to: &Machine,
        message: &Message,
    ) -> Option<String> {
        if matches!(message, Message::Hello(_)) {
            self.greeted.insert(link);
        }
        let may_know = |id: &RegisterId| !to.is_old && from.counts_as_member(to, id);
        let mut leak = match message {
            Message::RegisterDigest { .. }
            | Message::RegisterList { .. }
            | Message::RegisterDeclarations { .. }
            | Message::Sync(Sync { scope: Scope::Private | Scope::Chosen, .. })
                if to.is_old =>
            {
                Some("a frame that its hello does not offer".to_owned())
            }
            Message::RegisterDigest { sums } => {
                let shared =
                    from.registers.iter().filter(|(id, _)| may_know(id)).map(|(_, known)| known.digest());
                let total = sums.iter().fold(0, |total: u64, sum| total.wrapping_add(*sum));
                (!is_sum_of_some(total, &shared.collect::<Vec<_>>()))
                    .then(|| "a digest of other registers".to_owned())
            }
            Message::RegisterDeclarations { declarations, .. } => {
                let is_allowed = |sent: &Declaration| {
                    let granted_by = |owner: &Arc<str>| {
                        self.grants.get(&(to.number, sent.id(), owner.clone())).copied().unwrap_or(0)
                    };
                    may_know(&sent.id()) || tells_of_removal(sent, from, to, granted_by)
                };
                let sent =
                    declarations.iter().map(|signed| &signed.declaration).find(|sent| !is_allowed(sent));
                sent.map(|sent| format!("declaration {} of {}", sent.number, sent.name))
            }
            Message::Sync(sync) if !sync.ranges.is_empty() => self
                .summarizing
                .iter()
                .find(|id| !may_know(id))
                .map(|id| format!("a summary of register {id}")),
            _ => None,
        };
        if let Message::RegisterDeclarations { declarations, .. } = message {
            let sent = declarations.iter().map(|signed| Secret::Register(signed.declaration.id()));
            let grants = declarations
                .iter()
                .map(|signed| &signed.declaration)
                .filter(|it| it.has(&from.identity.uri, Role::Member));
            for grant in grants {
                let changes = self.grants.entry((from.number, grant.id(), grant.signer.clone())).or_default();
                *changes = grant.changes(&from.identity.uri, Role::Member).len().max(*changes);
            }
            self.said.extend(sent.map(|secret| (from.number, to.number, secret)));
        }
        for Mention { secret, may_echo } in self.mentions(message) {
            let has_said = |secret| self.said.contains(&(to.number, from.number, secret));
            let (register, is_echo) = match secret {
                Secret::Id(id) => (self.register_of[&id], has_said(secret)),
                Secret::ShortId(id) => (self.register_of[&id], has_said(secret) || has_said(Secret::Id(id))),
                Secret::Register(id) => (id, has_said(secret)),
            };
            if !(may_know(&register) || may_echo && is_echo) {
                let kind: String =
                    format!("{message:?}").chars().take_while(char::is_ascii_alphabetic).collect();
                leak = Some(format!("{secret:?} of register {register} in a {kind}"));
            }
            self.said.insert((from.number, to.number, secret));
        }
        leak.map(|what| {
            format!("peer {} sent peer {}, which it knows is no member, {what}", from.number, to.number)
        })
    }

    fn mentions(&mut self, message: &Message) -> Vec<Mention> {
        // What the message claims to have, and what it only asks for or denies.
        let (mut claimed, mut asked): (Vec<Secret>, Vec<Secret>) = (Vec::new(), Vec::new());
        let whole = |ids: &[TxId]| ids.iter().copied().map(Secret::Id).collect::<Vec<_>>();
        match message {
            Message::Push(push) => claimed.push(Secret::Id(push.envelope.id())),
            Message::Chunk { id, .. } => claimed.push(Secret::Id(*id)),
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
            Message::RegisterList { entries, .. } => {
                claimed.extend(entries.iter().map(|(id, _)| Secret::Register(*id)));
            }
            Message::RegisterDeclarations { wanted, refused, .. } => {
                asked.extend(wanted.iter().chain(refused).copied().map(Secret::Register));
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

fn is_sum_of_some(total: u64, parts: &[u64]) -> bool {
    let Some((first, rest)) = parts.split_first() else { return total == 0 };
    is_sum_of_some(total.wrapping_sub(*first), rest) || is_sum_of_some(total, rest)
}

/// Whether a declaration removed the receiver, or an owner whose grant the receiver relies on, or is an earlier one that made an owner.
/// `granted_by`: the changes of the receiver's membership in what it has sent of an owner.
fn tells_of_removal(
    sent: &Declaration,
    from: &Machine,
    to: &Machine,
    granted_by: impl Fn(&Arc<str>) -> usize,
) -> bool {
    let (id, uri) = (sent.id(), &to.identity.uri);
    let Some(known) = from.registers.get(&id) else { return false };
    let removal = known.changes(uri, Role::Member).last().filter(|last| !last.is_grant);
    let owners = known.history.iter().filter(|it| {
        it.role == Role::Owner
            && !it.is_grant
            && granted_by(&it.peer) > known.changes(uri, Role::Member).len()
    });
    let made_owner =
        sent.history.iter().any(|it| it.role == Role::Owner && it.is_grant && it.number == sent.number);
    removal.into_iter().chain(owners).any(|removal| {
        sent.number == removal.number && sent.signer == removal.by
            || sent.number < removal.number && made_owner && sent.has(uri, Role::Member)
    })
}
