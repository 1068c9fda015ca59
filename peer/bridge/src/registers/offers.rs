//! The registers that other bridges offer to this one.

use serde::{Deserialize, Serialize};

use super::status::Visibility;
use crate::installation::services::SYSTEM_REGISTER;
use crate::network::channel::Channel;
use crate::network::messages::NoteContent;
use crate::network::notes::Notes;
use crate::network::view::PeerView;

/// A peer's claim to be the home of a register, as REST and the command line show it.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Offer {
    pub(crate) id: String,
    pub(crate) name: String,
    pub(crate) description: Option<String>,
    /// SPIFFE URI of the peer.
    pub(crate) home: String,
    pub(crate) dockets: u64,
    pub(crate) sharing: Visibility,
    pub(crate) may_submit: bool,
    /// Whether this bridge copies it from that peer.
    pub(crate) subscribed: bool,
}

impl Offer {
    pub(crate) fn channel(&self) -> Channel {
        match self.sharing {
            Visibility::Private => Channel::private(&self.id, &self.home),
            _ => Channel::open(&self.id),
        }
    }
}

/// Sorted by register and home. `is_subscribed` takes the two.
pub(crate) fn list(notes: &Notes, view: &PeerView, is_subscribed: impl Fn(&str, &str) -> bool) -> Vec<Offer> {
    let current = notes.all().filter(|entry| entry.origin != view.uri && !entry.note.is_ended);
    let offers = current.filter_map(|entry| {
        let NoteContent::Head(head) = &entry.note.content else { return None };
        let may_submit = !entry.channel.is_private()
            || view.shares.get(&entry.channel).filter(|share| share.is_member)?.writers.contains(&view.uri);
        Some(Offer {
            id: entry.note.register.clone(),
            name: head.name.clone(),
            description: head.description.clone(),
            home: entry.origin.clone(),
            dockets: head.height,
            sharing: Visibility::of(Some(&entry.channel)),
            may_submit,
            subscribed: is_subscribed(&entry.note.register, &entry.origin),
        })
    });
    let mut offers: Vec<Offer> = offers.filter(|offer| offer.id != SYSTEM_REGISTER).collect();
    // While a register changes from public to private, its home has two offers.
    offers.sort_by_cached_key(|offer| {
        (offer.id.clone(), offer.home.clone(), offer.sharing != Visibility::Private)
    });
    offers.dedup_by(|later, first| (&later.id, &later.home) == (&first.id, &first.home));
    offers
}
