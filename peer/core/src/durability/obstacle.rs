//! Explains to the administrator why no other peer takes a transaction of the outbox, and what to do about
//! it.

use std::fmt;

use sorcha_registers::Role;

use crate::context::Context;
use crate::data::register::RegisterId;

/// What keeps a transaction in the outbox, other than a missing or slow link.
#[derive(Debug)]
pub(super) enum Obstacle {
    /// This peer was removed as a writer of the register by `by`, in version `number` of the register's
    /// member list.
    WriterRemoved { register: String, by: String, number: u32, stage: RemovalStage },
    /// The owner that made this peer a writer was removed, which voided that grant.
    GrantVoid { register: String },
    /// The transaction's private register was replaced by another of the same name.
    RegisterReplaced,
    /// This peer is the only member of the transaction's private register.
    NoOtherMember,
    /// The transaction's publication time is so far in the future that other peers do not take it yet.
    DatedAhead,
    /// Peers whose links were idle have answered this many times that they do not hold the transaction.
    Denied { times: u32 },
}

/// What the removal of its writer means for a transaction.
#[derive(Debug)]
pub(super) enum RemovalStage {
    /// The members have yet to report which of the writer's transactions they hold.
    Pending,
    /// The transaction is void, so the store has hidden it from readers and returned it to the outbox.
    Returned,
    /// A member may hold the transaction, but none has confirmed that.
    Unconfirmed,
}

impl Obstacle {
    /// The obstacle, if any, for a transaction of this private register. `is_returned`: the store has set the
    /// transaction aside because this peer was removed as a writer.
    pub(super) fn of_register(id: RegisterId, is_returned: bool, ctx: &Context) -> Option<Self> {
        let Some(register) = ctx.registers.get(&id) else { return Some(Self::RegisterReplaced) };
        if is_returned || !register.is_member {
            let declaration = register.declaration();
            let register = declaration.name.clone();
            if let Some(removal) = declaration.writer_removal(&ctx.uri) {
                let stage = if declaration.pending_removal(&ctx.uri).is_some() {
                    RemovalStage::Pending
                } else if is_returned {
                    RemovalStage::Returned
                } else {
                    RemovalStage::Unconfirmed
                };
                return Some(Self::WriterRemoved {
                    register,
                    by: removal.by.to_string(),
                    number: removal.number,
                    stage,
                });
            }
            if !declaration.has(&ctx.uri, Role::Writer) {
                return Some(Self::GrantVoid { register });
            }
        }
        (register.members.len() == 1).then_some(Self::NoOtherMember)
    }
}

impl fmt::Display for Obstacle {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        const RESUBMIT: &str = "have the peer added again, or submit it elsewhere and discard it here";
        match self {
            Self::WriterRemoved { register, by, number, stage } => {
                write!(out, "{by} removed this peer as a writer of register {register} ")?;
                write!(out, "in version {number} of its member list, ")?;
                match stage {
                    RemovalStage::Pending => out.write_str(
                        "and it stays valid if a member has stored it, also one that is off now: wait until \
                         the removal is final, because submitting it elsewhere now may duplicate it",
                    ),
                    RemovalStage::Returned => write!(out, "before the members had accepted it: {RESUBMIT}"),
                    RemovalStage::Unconfirmed => out.write_str(
                        "before a member had confirmed it: \
                         if no member holds it, have the peer added again or submit it elsewhere",
                    ),
                }
            }
            Self::GrantVoid { register } => write!(
                out,
                "the owner that made this peer a writer of register {register} was removed at the same \
                 time, which removed this peer as a writer: {RESUBMIT}"
            ),
            Self::RegisterReplaced => out.write_str(
                "its register was replaced by another of the same name: submit it again, and discard it here",
            ),
            Self::NoOtherMember => out.write_str("its register has no other member: add one"),
            Self::DatedAhead => out.write_str(
                "it is dated more than 5 minutes ahead of this clock: \
                 other peers take it 5 minutes before that date",
            ),
            Self::Denied { times } => write!(
                out,
                "linked peers have said {times} times that they do not hold it: \
                 look there for quarantine, a full store, or a clock that is behind"
            ),
        }
    }
}
