//! Derives a cursor's owner from its stored name, and limits how many cursors and subscriptions one owner may
//! have.
//!
//! The stored name is `application/cursor` for an application that connects to the port for applications, and
//! `application:cursor` for an application of the local API. The administrator's cursors have no prefix.

/// The `limit` that `has_room` gets for a caller's open streams, and separately for its cursors with
/// consumers. Guess: far more than an application needs.
pub const SUBSCRIPTIONS_MAX: usize = 256;
/// A fixed cap on the streams, and on the cursors with consumers, of each application on the port for
/// applications. Such an application must stay below this cap and also pass `has_room`.
pub const SUBSCRIPTIONS_PER_APPLICATION_MAX: usize = SUBSCRIPTIONS_MAX / 4;
/// A fixed cap on the stored cursors of one application on the port for applications, so that it cannot use
/// up all cursors of the store. It applies instead of `has_room`, which limits the stored cursors of the
/// administrator and of the local API's applications.
pub(crate) const CURSORS_PER_APPLICATION_MAX: usize = 256;

/// Whether the cursor with this stored name is replicated to other peers. Only cursors of the port for
/// applications are.
pub fn fails_over(name: &str) -> bool {
    name.contains('/')
}

/// The prefix that all cursors of one owner share.
pub(crate) fn owner_of(name: &str) -> &str {
    name.find([':', '/']).map_or("", |separator| &name[..=separator])
}

/// Whether a caller that holds `own` of the `total` items in use may have one more. The capacity is twice
/// `limit`, and a caller is refused once it holds as many items as remain free. So the first greedy caller
/// gets `limit`, the second gets half of that, and the third a quarter. This is not the only rule: the fixed
/// caps above refuse an application on the port for applications even if the peer is otherwise idle.
pub fn has_room(own: usize, total: usize, limit: usize) -> bool {
    own + total < 2 * limit
}
