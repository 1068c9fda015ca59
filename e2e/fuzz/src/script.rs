//! Reads a fuzz input as a script: a sequence of choices, numbers and byte strings.
//!
//! Every input is a valid script: missing bytes at the end read as zeros. `Writer` makes seeds in the same
//! format.

/// The rest of a script.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Script<'a>(&'a [u8]);

impl<'a> Script<'a> {
    pub(crate) fn new(input: &'a [u8]) -> Self {
        Self(input)
    }

    pub(crate) fn is_over(&self) -> bool {
        self.0.is_empty()
    }

    fn number<const N: usize>(&mut self) -> [u8; N] {
        let (taken, rest) = self.0.split_at(self.0.len().min(N));
        self.0 = rest;
        let mut bytes = [0; N];
        bytes[..taken.len()].copy_from_slice(taken);
        bytes
    }

    /// One byte, used as a choice.
    pub(crate) fn byte(&mut self) -> u8 {
        let [byte] = self.number();
        byte
    }

    /// Two bytes, big-endian.
    pub(crate) fn short(&mut self) -> u16 {
        u16::from_be_bytes(self.number())
    }

    /// Eight bytes, big-endian.
    pub(crate) fn long(&mut self) -> u64 {
        u64::from_be_bytes(self.number())
    }

    /// A length-prefixed byte string, truncated if the input ends early.
    pub(crate) fn part(&mut self) -> &'a [u8] {
        let length = usize::from(self.short());
        let (part, rest) = self.0.split_at(self.0.len().min(length));
        self.0 = rest;
        part
    }

    /// Everything that follows.
    pub(crate) fn rest(self) -> &'a [u8] {
        self.0
    }
}

/// Writes scripts.
#[derive(Debug, Clone, Default)]
pub(crate) struct Writer(Vec<u8>);

impl Writer {
    /// Appends raw bytes, for choices and numbers.
    pub(crate) fn raw(mut self, bytes: &[u8]) -> Self {
        self.0.extend(bytes);
        self
    }

    /// Appends a byte string for [`Script::part`] to read.
    pub(crate) fn part(self, bytes: &[u8]) -> Self {
        let length = u16::try_from(bytes.len()).expect("a seed is short");
        self.raw(&length.to_be_bytes()).raw(bytes)
    }

    /// The script.
    pub(crate) fn done(self) -> Vec<u8> {
        self.0
    }
}
