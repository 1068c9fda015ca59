//! Names of a network's Kubernetes objects, and the objects that the operator could not apply.

/// Kind and name of an object in the network's namespace.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct ObjectName {
    /// Such as `StatefulSet`.
    pub kind: String,
    pub name: String,
}

/// An object under a planned name that the network does not own.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ForeignObject {
    pub object: ObjectName,
    /// Its owner, by owner references and labels.
    pub owner: ForeignOwner,
}

/// The owner of an object that the network does not own.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ForeignOwner {
    /// A deleted network of this name. Kubernetes deletes its objects by itself.
    EarlierNetwork(String),
    /// The kind and name of another object, or the name of a program.
    Other(String),
}

impl std::fmt::Display for ForeignOwner {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::EarlierNetwork(name) => {
                write!(out, "an earlier {} {name}, whose objects are still being deleted", sorcha_crds::KIND)
            }
            Self::Other(owner) => out.write_str(owner),
        }
    }
}

/// An object that the API server refused.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RefusedObject {
    pub object: ObjectName,
    /// `Invalid`, `Forbidden`, ...
    pub reason: String,
    pub message: String,
}
