//! How the value of a state file is turned into bytes and back.

use serde::Serialize;
use serde::de::DeserializeOwned;

/// Why the bytes of a file are not a valid value.
pub type DecodeError = Box<dyn std::error::Error + Send + Sync>;

/// The encoding of a file. It must stay compatible with the releases, so that a user can upgrade and go back.
#[derive(Debug)]
pub struct Format<T> {
    pub encode: fn(&T) -> Vec<u8>,
    pub decode: fn(&[u8]) -> Result<T, DecodeError>,
}

impl<T: Serialize + DeserializeOwned> Format<T> {
    /// JSON on one line. All maps in `T` must have text or numbers as keys.
    pub const JSON: Self = Self {
        encode: |value| serde_json::to_vec(value).expect("the keys of all maps are text"),
        decode: |bytes| Ok(serde_json::from_slice(bytes)?),
    };

    /// As [`Self::JSON`], but indented, for files that administrators read.
    pub const PRETTY_JSON: Self = Self {
        encode: |value| serde_json::to_vec_pretty(value).expect("the keys of all maps are text"),
        decode: Self::JSON.decode,
    };
}

impl<T: prost::Message + Default> Format<T> {
    /// One protobuf message.
    pub const PROTOBUF: Self = Self { encode: T::encode_to_vec, decode: |bytes| Ok(T::decode(bytes)?) };
}

impl Format<Vec<u8>> {
    /// The bytes themselves, for content that the owner of the file parses.
    pub const BYTES: Self = Self { encode: Vec::clone, decode: |bytes| Ok(bytes.to_vec()) };
}
