//! The test vectors of `proto/vectors`, used as realistic seeds.

use std::sync::LazyLock;

use serde_json::Value;

macro_rules! vector {
    ($name:ident, $file:literal) => {
        pub(crate) static $name: LazyLock<Value> = LazyLock::new(|| {
            serde_json::from_str(include_str!(concat!("../../../proto/vectors/", $file)))
                .expect("a vector is JSON")
        });
    };
}

vector!(FRAMES, "frames.json");
vector!(GROUP, "group.json");
vector!(ODD, "odd.json");
vector!(PACKED, "packed.json");
vector!(RECORD, "record.json");
vector!(REGISTERS, "registers.json");
vector!(SIGNATURES, "signatures.json");
vector!(TRANSACTION, "transaction.json");

/// Decodes a hexadecimal string value.
pub(crate) fn bytes(value: &Value) -> Vec<u8> {
    hex::decode(value.as_str().expect("a text")).expect("hexadecimal")
}

/// The entries of a list.
pub(crate) fn list(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().expect("a list").iter()
}
