//! A warning about the configuration, and who may read it.

/// A mistake in the configuration, or in a file that belongs to it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfigWarning {
    pub text: String,
    /// The text may name a private register, even one that this peer does not hold.
    pub is_private: bool,
    /// The mistake makes the peer refuse all applications of a port.
    pub refuses_applications: bool,
}

impl ConfigWarning {
    /// A warning about a setting or a file that names no private registers.
    pub fn public(text: String) -> Self {
        Self { text, is_private: false, refuses_applications: false }
    }

    /// A warning about a file that may name private registers, such as a list of applications.
    pub fn private(text: String) -> Self {
        Self { text, is_private: true, refuses_applications: false }
    }

    /// A warning about a list of applications that is not valid as a whole.
    pub fn invalid_applications(text: String) -> Self {
        Self { refuses_applications: true, ..Self::private(text) }
    }
}
