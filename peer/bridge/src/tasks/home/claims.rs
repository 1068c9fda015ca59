//! Tells a home's rivals (see `registers/rivals.rs`) that this installation seals the register too, and finds
//! the docket from which they differ.
//!
//! Each home publishes a claim with the hashes of a few dockets. The other compares them with its own, and
//! answers with hashes from the range that is still in doubt. The result is only shown: no claim stops a home
//! from sealing.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::installation::http_client::ServiceError;
use crate::network::channel::Channel;
use crate::network::messages::{Claim, Note, NoteContent};
use crate::registers::rivals::{Overlap, Rival, is_acquainted};
use crate::tasks::context::{RegisterContext, TaskError};

/// How often the notes of other homes are looked at, unless the heartbeat is very short.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Compares and answers whenever a rival's notes or the register have changed.
pub(super) async fn exchange(context: RegisterContext) {
    let RegisterContext { bridge, register, channel } = &context;
    context.await_publishing().await;
    let mut answered = None;
    loop {
        tokio::time::sleep(CHECK_INTERVAL.min(bridge.config.heartbeat / 4)).await;
        let is_offered = bridge.notes.borrow().offer(channel, context.home()).is_some();
        let record = register.observed.lock().record.clone();
        let Some(record) = record.filter(|_| is_offered) else { continue };
        let inputs = (bridge.rivals(context.id()), record);
        if answered.as_ref() != Some(&inputs) {
            let result = answer(&context, &inputs.0, inputs.1.height).await;
            let result =
                result.map_err(|error| format!("cannot compare the register with its other home: {error}"));
            answered = register.warn_of("claims", result).map(|()| inputs);
        }
    }
}

async fn answer(context: &RegisterContext, rivals: &[Rival], height: u64) -> Result<(), TaskError> {
    let mut running = Vec::new();
    for rival in rivals {
        if rival.is_running {
            running.push((rival.clone(), find_overlap(context, rival, height).await?));
        }
    }
    context.register.observed.lock().rivals.clone_from(&running);
    let view = context.bridge.view();
    for channel in view.channels_of(context.id()) {
        if view.has_access(&channel, context.home()) {
            let readers = find_readers(context, &channel, rivals);
            update_claim(context, &channel, readers, &running, height).await?;
        }
    }
    Ok(())
}

/// A binary search, because chains that differ at one docket differ at all later ones.
async fn find_overlap(
    context: &RegisterContext,
    rival: &Rival,
    own_height: u64,
) -> Result<Overlap, ServiceError> {
    let heights: Vec<u64> =
        rival.hashes.keys().copied().filter(|height| (1..=own_height).contains(height)).collect();
    let mut overlap = Overlap::default();
    let mut unchecked = heights.as_slice();
    while !unchecked.is_empty() {
        let middle = unchecked.len() / 2;
        let height = unchecked[middle];
        if context.hash_at(height).await?.as_ref() == rival.hashes.get(&height) {
            overlap.common = height;
            unchecked = &unchecked[middle + 1..];
        } else {
            overlap.differing = Some(height);
            unchecked = &unchecked[..middle];
        }
    }
    Ok(overlap)
}

/// The rivals (SPIFFE URIs) that are answered on a channel.
fn find_readers(context: &RegisterContext, channel: &Channel, rivals: &[Rival]) -> Vec<String> {
    let notes = context.bridge.notes.borrow();
    let readers = rivals.iter().filter(|rival| {
        rival.channels.contains(channel) && is_acquainted(&notes, channel, context.home(), &rival.peer)
    });
    readers.map(|rival| rival.peer.clone()).collect()
}

async fn update_claim(
    context: &RegisterContext,
    channel: &Channel,
    readers: Vec<String>,
    running: &[(Rival, Overlap)],
    height: u64,
) -> Result<(), TaskError> {
    let bridge = &context.bridge;
    let published = bridge.notes.borrow().claim(channel, context.home()).cloned();
    if readers.is_empty() {
        if let Some(claim) = published {
            let note = bridge.new_note(channel, NoteContent::Claim(claim));
            bridge.publish_again(channel, Note { is_ended: true, ..note }).await?;
        }
        return Ok(());
    }
    let mut heights: BTreeSet<u64> = running
        .iter()
        .filter(|(rival, _)| readers.contains(&rival.peer))
        .flat_map(|(_, overlap)| overlap.heights_in_doubt())
        .collect();
    // A home that may be lost for good is told once, and not of every new docket.
    if heights.is_empty() && published.as_ref().is_some_and(|claim| claim.rivals == readers) {
        return Ok(());
    }
    heights.insert(height);
    let mut hashes = BTreeMap::new();
    for height in heights {
        if let Some(hash) = context.hash_at(height).await? {
            hashes.insert(height, hash);
        }
    }
    let copied_until_unix_ms = bridge.notes.borrow().copied_until(context.id(), context.home());
    let claim = Claim { rivals: readers, copied_until_unix_ms, hashes };
    if published.as_ref() != Some(&claim) {
        bridge.publish_note(channel, NoteContent::Claim(claim)).await?;
    }
    Ok(())
}
