//! Exchanges notes and heartbeats with other bridges.
//!
//! Notes are republished periodically, so that the peer's retention does not remove them. A *heartbeat* says
//! that a bridge is alive and has published every change to its registers.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::{StreamExt as _, stream};
use sorcha_cli::text::now_unix_ms;
use tokio::time::sleep;

use super::backoff::Backoff;
use crate::bridge::Bridge;
use crate::network::channel::{Channel, HEARTBEATS, OPEN_NOTES, Topic};
use crate::network::error::PeerError;
use crate::network::messages::{Heartbeat, Note, NoteContent};
use crate::network::notes::NoteEntry;
use crate::network::peer_api::to_json;
use crate::network::subscription::{Message, Subscription};
use crate::network::view::PeerView;
use crate::registers::plan::Role;

const DAY_MS: u64 = 24 * 3_600_000;
/// A bridge publishes its notes again at this age, so that readers need only the last days.
const REFRESH_AFTER_MS: u64 = DAY_MS;
const REFRESH_CHECK_INTERVAL: Duration = Duration::from_secs(5);
const READ_BACK_MS: u64 = 4 * DAY_MS;
/// Subscriptions are opened again from so long before the last note, because one of them may have been
/// behind.
const OVERLAP_MS: u64 = 60_000;
/// Heartbeats are read from so long ago, to say since when a home is silent.
const HEARTBEATS_READ_BACK_MS: u64 = 3_600_000;
/// Labels in the filter of one subscription (node.proto), and in all of them: several times what 128
/// registers need.
const FILTER_LABELS_MAX: usize = 64;
const LABELS_MAX: usize = 1_024;
/// A larger body is no note.
const NOTE_BYTES_MAX: usize = 16 << 10;

/// The private channels of a view, by the label of their notes.
fn private_channels(view: &PeerView) -> BTreeMap<String, Channel> {
    view.shares
        .keys()
        .take(LABELS_MAX)
        .map(|channel| (channel.label(Topic::Notes), channel.clone()))
        .collect()
}

/// Keeps the table of notes up to date.
pub(super) async fn read_notes(bridge: Arc<Bridge>) {
    let mut views = bridge.view.subscribe();
    let mut backoff = Backoff::new(&bridge);
    let mut reader = NoteReader { bridge: &bridge, loaded: BTreeSet::new(), read_until_unix_ms: 0 };
    // The sender is in `bridge`, so the waits do not fail.
    while views.wait_for(|view| !view.uri.is_empty()).await.is_ok() {
        let view = bridge.view();
        let has_more_notes = views.wait_for(|new| {
            !new.shares.keys().eq(view.shares.keys()) || new.is_caught_up() && !view.is_caught_up()
        });
        tokio::select! {
            () = async { drop(has_more_notes.await) } => {}
            Err(error) = reader.follow(&view) => {
                if matches!(error, PeerError::Refused(_)) {
                    tracing::warn!("cannot read the state of shared registers from the peer: {error}");
                }
                backoff.wait().await;
            }
        }
    }
}

struct NoteReader<'a> {
    bridge: &'a Bridge,
    /// The labels whose earlier notes have been read.
    loaded: BTreeSet<String>,
    /// When the latest note arrived, by the peer's clock, which may differ from the bridge's; 0: there is no
    /// note.
    read_until_unix_ms: u64,
}

impl NoteReader<'_> {
    async fn follow(&mut self, view: &PeerView) -> Result<Infallible, PeerError> {
        let bridge = self.bridge;
        let channels = private_channels(view);
        let now = now_unix_ms();
        let latest_unix_ms = AtomicU64::new(0);
        let insert = |message: Message| {
            latest_unix_ms.fetch_max(message.header.received_unix_ms, Ordering::Relaxed);
            insert_note(bridge, &channels, &message);
        };
        let mut labels: Vec<String> = channels.keys().cloned().collect();
        match bridge.peer.read_since(now, &[OPEN_NOTES.to_owned()], &[]).await {
            // The peer does not hold the label, or the bridge's token does not cover it.
            Err(PeerError::Refused(reason)) => {
                tracing::warn!("offers of public registers cannot be read: {reason}");
            }
            opened => labels.push(opened.map(|_| OPEN_NOTES.to_owned())?),
        }
        let (known, new): (Vec<String>, Vec<String>) =
            labels.iter().cloned().partition(|label| self.loaded.contains(label));
        let mut subscriptions = read_stored(bridge, now - READ_BACK_MS, &new, &[], &insert).await?;
        // Older choices count if they could not be published again: the bridge has not run for days, or was
        // removed from the register.
        let is_fresh =
            |entry: &NoteEntry| entry.origin == view.uri && entry.published_unix_ms + 2 * DAY_MS > now;
        let has_run = {
            let notes = bridge.notes.borrow();
            notes.is_loaded || notes.all().any(is_fresh)
        };
        let is_removed =
            |label: &String| channels.get(label).is_some_and(|channel| !view.shares[channel].is_member);
        let older: Vec<String> = new.iter().filter(|label| !has_run || is_removed(label)).cloned().collect();
        read_stored(bridge, 0, &older, &[&view.uri], &insert).await?;
        let since = self.read_until_unix_ms.saturating_sub(OVERLAP_MS).max(now - READ_BACK_MS);
        subscriptions.extend(read_stored(bridge, since, &known, &[], &insert).await?);
        self.read_until_unix_ms = latest_unix_ms.load(Ordering::Relaxed);
        self.loaded = labels.into_iter().collect();
        // Before any new note, which would make the next start take the bridge for one that has run.
        publish_due_notes(bridge).await;
        bridge.notes.send_modify(|notes| {
            notes.is_loaded = true;
            notes.is_complete = notes.is_complete || view.is_caught_up();
        });
        let next = async |mut subscription: Subscription| Some((subscription.next().await, subscription));
        let mut messages =
            stream::select_all(subscriptions.into_iter().map(|it| Box::pin(stream::unfold(it, next))));
        while let Some(message) = messages.next().await {
            if let Some(message) = message? {
                self.read_until_unix_ms = self.read_until_unix_ms.max(message.header.received_unix_ms);
                insert(message);
            }
        }
        std::future::pending().await
    }
}

fn insert_note(bridge: &Bridge, channels: &BTreeMap<String, Channel>, message: &Message) {
    let is_small = message.body.len() <= NOTE_BYTES_MAX;
    let Some(note) = is_small.then(|| message.parse::<Note>()).flatten() else { return };
    let channel =
        channels.get(&message.header.register).cloned().unwrap_or_else(|| Channel::open(&note.register));
    let entry = NoteEntry::received(channel, &message.header, note);
    let view = bridge.view();
    bridge.notes.send_if_modified(|notes| notes.insert(entry, &view.uri));
}

/// Reads the open notes that arrived shortly before a message of the same origin, which the table may not
/// have yet.
pub(super) async fn read_notes_before(bridge: &Bridge, message: &Message) -> Result<(), PeerError> {
    let since = message.header.received_unix_ms - OVERLAP_MS;
    let labels = [OPEN_NOTES.to_owned()];
    let insert = |note| insert_note(bridge, &BTreeMap::new(), &note);
    read_stored(bridge, since, &labels, &[&message.header.origin], &insert).await.map(drop)
}

/// Handles what the peer holds, of these origins or of all. Returns the subscriptions for what comes later.
async fn read_stored(
    bridge: &Bridge,
    since_unix_ms: u64,
    labels: &[String],
    origins: &[&str],
    handle: &(impl Fn(Message) + Sync),
) -> Result<Vec<Subscription>, PeerError> {
    let mut subscriptions = Vec::new();
    for labels in labels.chunks(FILTER_LABELS_MAX) {
        let mut subscription = bridge.peer.read_since(since_unix_ms, labels, origins).await?;
        while let Some(message) = subscription.next().await? {
            handle(message);
        }
        subscriptions.push(subscription);
    }
    Ok(subscriptions)
}

pub(super) async fn refresh_notes(bridge: Arc<Bridge>) {
    loop {
        sleep(REFRESH_CHECK_INTERVAL).await;
        if bridge.notes.borrow().is_loaded {
            publish_due_notes(&bridge).await;
        }
    }
}

/// Publishes this bridge's notes again before retention removes them, or readers no longer look so far back.
async fn publish_due_notes(bridge: &Bridge) {
    let view = bridge.view();
    let now = now_unix_ms();
    let is_due = |entry: &&NoteEntry| {
        let retained_ms =
            if entry.channel.is_private() { u64::MAX } else { now.saturating_sub(view.floor_unix_ms) };
        let is_needed = !entry.note.is_ended
            || matches!(entry.note.content, NoteContent::Head(_) | NoteContent::Claim(_));
        let age_ms = now.saturating_sub(entry.published_unix_ms);
        view.may_republish(entry) && is_needed && age_ms > REFRESH_AFTER_MS.min(retained_ms / 2)
    };
    let due: Vec<NoteEntry> = bridge.notes.borrow().all().filter(is_due).cloned().collect();
    for entry in due {
        if let Err(error) = bridge.publish_again(&entry.channel, entry.note).await {
            tracing::debug!("cannot republish the state of a register: {error}");
        }
    }
}

pub(super) async fn read_heartbeats(bridge: Arc<Bridge>) {
    let follow = async || -> Result<Infallible, PeerError> {
        let since = now_unix_ms() - HEARTBEATS_READ_BACK_MS;
        let mut heartbeats = bridge.peer.read_since(since, &[HEARTBEATS.to_owned()], &[]).await?;
        loop {
            if let Some(Message { header, .. }) = heartbeats.next().await? {
                bridge.heartbeats.lock().insert(header.origin, header.received_unix_ms);
            }
        }
    };
    let mut backoff = Backoff::new(&bridge);
    loop {
        let Err(error) = follow().await;
        tracing::debug!("heartbeats cannot be read: {error}");
        backoff.wait().await;
    }
}

/// Sends one heartbeat for all registers of this home. It sends none that could not leave, or while it cannot
/// see new dockets.
pub(super) async fn send_heartbeats(bridge: Arc<Bridge>) {
    let interval = bridge.config.heartbeat;
    let mut views = bridge.view.subscribe();
    let heartbeat = to_json(&Heartbeat { interval_ms: interval.as_millis() as u64 });
    loop {
        let is_home = bridge.registers.read().iter().any(|register| {
            register.assignment.role == Role::Home && register.observed.lock().head.is_some()
        });
        let is_outdated =
            bridge.registers.read().iter().any(|register| register.observed.lock().is_note_outdated);
        if is_home && !is_outdated && bridge.view().has_links() && bridge.records.borrow().error.is_none() {
            let sent = bridge.peer.publish(HEARTBEATS, false, "", heartbeat.clone()).await;
            bridge.is_heartbeat_refused.store(matches!(sent, Err(PeerError::Refused(_))), Ordering::Relaxed);
            sleep(interval).await;
        } else {
            drop(tokio::time::timeout(interval, views.changed()).await);
        }
    }
}
