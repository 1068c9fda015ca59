//! The version of a peer, as the peer reports it or as the tag of its image names it.

use std::fmt;

/// A major and a minor version. Releases that differ only in the patch number work with the same peers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Version {
    major: u32,
    minor: u32,
}

impl Version {
    /// The oldest version that today's peers link with. It links with all earlier ones.
    pub const OLDEST_SUPPORTED: Self = Self { major: 0, minor: 4 };

    pub(crate) fn parse(text: &str) -> Option<Self> {
        let mut numbers = text.split('.');
        Some(Self { major: numbers.next()?.parse().ok()?, minor: numbers.next()?.parse().ok()? })
    }

    /// The version in the tag of an image; `None` for a tag such as `latest`, or a digest without a tag.
    pub fn from_image(image: &str) -> Option<Self> {
        let (_, tag) = image.split('@').next()?.rsplit_once(':')?;
        Self::parse(tag.trim_start_matches('v'))
    }
}

impl fmt::Display for Version {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}.{}.0", self.major, self.minor)
    }
}
