//! Before this peer deletes old transactions of a private register, another member must confirm them. This
//! file checks one batch of them (a *page*), and decides when to send the ones that the member lacks.
//!
//! This peer first sends only its own transactions. Both tills of a shop hold all its sales, and would
//! otherwise both upload them after an outage. The transactions of other peers follow once the member has
//! stopped getting them from elsewhere.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::types::{Time, TxId};

/// The pause between two steps. Guess: a few round trips and a write to a store.
const STEP_INTERVAL: Duration = Duration::from_secs(2);
/// The check of a page ends after this many unanswered questions in a row.
const UNANSWERED_MAX: u32 = 5;

/// Which of the missing transactions were sent: none, this peer's own, or all. A page that may send nothing
/// starts at `All`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Sent {
    Nothing,
    Own,
    All,
}

/// What to do next about a page.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum PageStep {
    Wait,
    /// Ask the member whether it stores these transactions.
    Ask(Vec<TxId>),
    Send(Vec<TxId>),
    /// The member has confirmed all transactions that it is going to.
    Finish,
}

#[derive(Debug)]
pub(super) struct Page {
    /// In the order of publication.
    pub(super) unconfirmed: Vec<TxId>,
    pub(super) confirmed: BTreeSet<TxId>,
    /// When the next step is due.
    pub(super) next_at: Time,
    sent: Sent,
    /// Questions since the member's last answer.
    unanswered: u32,
    /// The member has answered, and no step has followed yet.
    is_answered: bool,
    /// The member has confirmed a transaction since its previous answer was evaluated.
    has_progress: bool,
}

impl Page {
    /// Unless `may_send`, the member is only asked.
    pub(super) fn new(ids: Vec<TxId>, may_send: bool) -> Self {
        Self {
            unconfirmed: ids,
            confirmed: BTreeSet::new(),
            next_at: Time::ZERO,
            sent: if may_send { Sent::Nothing } else { Sent::All },
            unanswered: 0,
            is_answered: false,
            has_progress: false,
        }
    }

    /// Records that the member stores these transactions. It may be answering another question of this peer,
    /// so only the ids that it names prove anything.
    pub(super) fn receive_holds(&mut self, held: &[TxId], now: Time) {
        let held: BTreeSet<&TxId> = held.iter().collect();
        let confirmed_before = self.confirmed.len();
        self.confirmed.extend(self.unconfirmed.extract_if(.., |id| held.contains(&*id)));
        self.has_progress |= self.confirmed.len() > confirmed_before;
        self.is_answered |= std::mem::take(&mut self.unanswered) > 0;
        if self.is_answered && self.sent == Sent::Nothing {
            self.next_at = now;
        }
    }

    /// Takes the next step. The order is: ask, send this peer's own transactions, ask until an answer
    /// confirms nothing new, send the rest, ask in the same way again, finish.
    ///
    /// While the link `is_busy`, a transaction may merely be queued, so only the first question and this
    /// peer's own transactions are sent. `is_own` is true for the transactions that are still in this peer's
    /// outbox.
    pub(super) fn step(&mut self, is_busy: bool, is_own: impl Fn(&TxId) -> bool, now: Time) -> PageStep {
        if self.unconfirmed.is_empty() {
            return PageStep::Finish;
        }
        if now < self.next_at {
            return PageStep::Wait;
        }
        self.next_at = now + STEP_INTERVAL;
        if is_busy && (self.sent != Sent::Nothing || self.unanswered > 0) {
            return PageStep::Wait;
        }
        if std::mem::take(&mut self.is_answered) {
            return self.evaluate_answer(is_own);
        }
        if self.unanswered >= UNANSWERED_MAX {
            return PageStep::Finish;
        }
        self.unanswered += 1;
        PageStep::Ask(self.unconfirmed.clone())
    }

    fn evaluate_answer(&mut self, is_own: impl Fn(&TxId) -> bool) -> PageStep {
        let has_progress = std::mem::take(&mut self.has_progress);
        match self.sent {
            Sent::Nothing => {
                self.sent = Sent::Own;
                PageStep::Send(self.unconfirmed.iter().copied().filter(is_own).collect())
            }
            _ if has_progress => PageStep::Wait,
            Sent::Own => {
                self.sent = Sent::All;
                PageStep::Send(self.unconfirmed.clone())
            }
            Sent::All => PageStep::Finish,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn own_transactions_are_sent_first_and_the_rest_once_nothing_more_arrives() {
        let [own, foreign, refused] = [1, 2, 3].map(|byte| TxId::from_bytes([byte; 32]));
        let mut page = Page::new(vec![own, foreign, refused], true);
        let mut now = Time::ZERO;
        for (expected, answer) in [
            (PageStep::Ask(vec![own, foreign, refused]), Some(vec![])),
            (PageStep::Send(vec![own]), None),
            (PageStep::Ask(vec![own, foreign, refused]), Some(vec![own])),
            (PageStep::Wait, None),
            (PageStep::Ask(vec![foreign, refused]), Some(vec![])),
            (PageStep::Send(vec![foreign, refused]), None),
            (PageStep::Ask(vec![foreign, refused]), Some(vec![foreign])),
            (PageStep::Wait, None),
            (PageStep::Ask(vec![refused]), Some(vec![])),
            (PageStep::Finish, None),
        ] {
            assert_eq!(page.step(false, |id| *id == own, now), expected);
            if let Some(held) = answer {
                page.receive_holds(&held, now);
            }
            now = now + STEP_INTERVAL;
        }
        assert_eq!(page.confirmed, BTreeSet::from([own, foreign]));
    }
}
