//! A bitmap of chunks. A peer sends one to say which chunks of a body it has.

/// Chunk `i` is bit `i % 8` of byte `i / 8`, as on the wire. Missing bytes are zero.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ChunkSet(pub Vec<u8>);

impl ChunkSet {
    pub(crate) fn contains(&self, index: u32) -> bool {
        self.byte(index as usize / 8) >> (index % 8) & 1 == 1
    }

    pub(crate) fn insert(&mut self, index: u32) {
        let at = index as usize / 8;
        self.0.resize(self.0.len().max(at + 1), 0);
        self.0[at] |= 1 << (index % 8);
    }

    pub(crate) fn remove(&mut self, index: u32) {
        if let Some(byte) = self.0.get_mut(index as usize / 8) {
            *byte &= !(1 << (index % 8));
        }
    }

    /// The chunks, in order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = u32> {
        indices(self.0.iter().copied())
    }

    /// The chunks that are in both sets, in order.
    pub(crate) fn intersection<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = u32> + 'a {
        indices(self.0.iter().zip(&other.0).map(|(one, other)| one & other))
    }

    /// The chunks that are not in `other`, in order.
    pub(crate) fn difference<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = u32> + 'a {
        indices(self.0.iter().enumerate().map(|(at, byte)| byte & !other.byte(at)))
    }

    fn byte(&self, at: usize) -> u8 {
        self.0.get(at).copied().unwrap_or(0)
    }
}

fn indices(bytes: impl Iterator<Item = u8>) -> impl Iterator<Item = u32> {
    let used = bytes.zip(0_u32..).filter(|(byte, _)| *byte != 0);
    used.flat_map(|(byte, at)| (0..8).filter(move |bit| byte >> bit & 1 == 1).map(move |bit| at * 8 + bit))
}

impl FromIterator<u32> for ChunkSet {
    fn from_iter<T: IntoIterator<Item = u32>>(indices: T) -> Self {
        let mut set = Self::default();
        indices.into_iter().for_each(|index| set.insert(index));
        set
    }
}
