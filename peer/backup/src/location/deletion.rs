//! The result of a deletion, which a bucket and a directory share.

/// What became of an object that was to be deleted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Deletion {
    /// No version of it is left.
    Deleted,
    /// It is locked, or the credentials may not delete it.
    Refused,
}
