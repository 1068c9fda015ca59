//! Finds out which dockets a home has already published, by reading them from its own peer. The peer has
//! signed them and stores them separately, so this works even after Sorcha's database was restored from an
//! older backup.

use sorcha_cli::text::now_unix_ms;

use crate::network::error::PeerError;
use crate::network::messages::{DocketMessage, Withdrawal};
use crate::network::subscription::Subscription;
use crate::registers::shared::PublishedHead;
use crate::tasks::context::RegisterContext;

/// A search begins so much earlier than the last one ended: the peer's clock may have been corrected.
const OVERLAP_MS: u64 = 10_000;
/// The latest withdrawals that a note carries.
const WITHDRAWALS_MAX: usize = 32;

#[derive(Debug, Default)]
pub(super) struct History {
    pub(super) head: PublishedHead,
    pub(super) withdrawals: Vec<Withdrawal>,
    /// `head` includes all that the peer had received by then, by its own clock; `None` before the first
    /// search.
    searched_unix_ms: Option<u64>,
}

impl History {
    pub(super) fn is_searched(&self) -> bool {
        self.searched_unix_ms.is_some()
    }

    /// Raises the head to the last docket that the peer holds. The home's own note spares reading all of
    /// them.
    pub(super) async fn search(&mut self, context: &RegisterContext) -> Result<(), PeerError> {
        let searched_unix_ms = self.searched_unix_ms;
        let since = searched_unix_ms.unwrap_or_else(|| {
            let notes = context.bridge.notes.borrow();
            let Some((entry, note)) = notes.head(&context.channel, context.home()) else { return 0 };
            self.head = PublishedHead { height: note.height, hash: note.hash.clone() };
            self.withdrawals.clone_from(&note.withdrawals);
            // This installation has been a copy since, so the dockets of its earlier time as the home must
            // not be written back.
            if entry.note.is_ended && notes.copied_until(context.id(), context.home()) > entry.note.unix_ms {
                self.withdraw_after(PublishedHead::default());
            }
            // The bridge's clock has dated the note, and may be ahead of the peer's clock, which has dated
            // its publication.
            entry.note.unix_ms.min(entry.published_unix_ms)
        });
        let mut dockets = self.read(context, since.saturating_sub(OVERLAP_MS)).await?;
        while let Some((DocketMessage { docket, .. }, _)) = dockets.next().await? {
            if docket.number.saturating_add(1) >= self.head.height {
                self.head = PublishedHead { height: docket.number.saturating_add(1), hash: docket.hash };
            }
        }
        self.searched_unix_ms = Some(dockets.received_unix_ms.unwrap_or(since));
        Ok(())
    }

    /// The published dockets that the peer has received since then.
    pub(super) async fn read(
        &self,
        context: &RegisterContext,
        since_unix_ms: u64,
    ) -> Result<PublishedDockets, PeerError> {
        let messages = context.read_published(since_unix_ms).await?;
        Ok(PublishedDockets { messages, withdrawals: self.withdrawals.clone(), received_unix_ms: None })
    }

    /// Gives up what was published after this head.
    pub(super) fn withdraw_after(&mut self, head: PublishedHead) {
        self.withdrawals.drain(..self.withdrawals.len().saturating_sub(WITHDRAWALS_MAX - 1));
        self.withdrawals.push(Withdrawal { first: head.height, unix_ms: now_unix_ms() });
        self.head = head;
    }
}

pub(super) struct PublishedDockets {
    messages: Subscription,
    withdrawals: Vec<Withdrawal>,
    /// When the peer received the last message that was read.
    received_unix_ms: Option<u64>,
}

impl PublishedDockets {
    /// The next one that the peer holds, with its size.
    pub(super) async fn next(&mut self) -> Result<Option<(DocketMessage, usize)>, PeerError> {
        while let Some(message) = self.messages.next().await? {
            self.received_unix_ms = Some(message.header.received_unix_ms);
            let Some(docket) = message.parse::<DocketMessage>() else { continue };
            let published_unix_ms = message.header.published_unix_ms;
            if !self.withdrawals.iter().any(|it| it.covers(docket.docket.number, published_unix_ms)) {
                return Ok(Some((docket, message.body.len())));
            }
        }
        Ok(None)
    }
}
