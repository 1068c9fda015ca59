//! What the stored name of a cursor says about its owner, and how many cursors one owner may have.
//!
//! The name is `application/cursor` on the port for applications, `application:cursor` for an application of the local API, and has no
//! prefix for the administrator.

/// Streams of one caller at a time, and as many cursors with consumers. Guess: far more than an application needs.
pub const SUBSCRIPTIONS_MAX: usize = 256;
/// The share of one application on the port for applications.
pub const SUBSCRIPTIONS_PER_APPLICATION_MAX: usize = SUBSCRIPTIONS_MAX / 4;
/// Stored cursors of one application on that port, so that it cannot use up those of the store.
pub(crate) const CURSORS_PER_APPLICATION_MAX: usize = 256;

/// Whether a cursor of this stored name belongs to the port for applications, and so has other keepers.
pub fn fails_over(name: &str) -> bool {
    name.contains('/')
}

/// The prefix that all cursors of one owner share.
pub(crate) fn owner_of(name: &str) -> &str {
    name.find([':', '/']).map_or("", |separator| &name[..=separator])
}

/// Whether a caller that has `own` of `total` items may have one more. It is refused once it has as many as remain free of twice the
/// limit. So the first greedy caller gets the limit, the second half of it, and the third a quarter.
pub fn has_room(own: usize, total: usize, limit: usize) -> bool {
    own + total < 2 * limit
}
