//! The nonce by which a router recognises this peer's mapping (PCP, RFC 6887 § 11.2). It is stored, because
//! after a crash the router refuses the port to any other nonce until the mapping expires.

use std::path::Path;

use sorcha_state_file::{Format, OnDamage, OnFailedWrite, Policy, StateFile};

use super::pcp::Nonce;

/// In the state directory, in hexadecimal digits.
const FILE: &str = "port-mapping";
const POLICY: Policy<Nonce> = Policy {
    format: Format {
        encode: |nonce| hex::encode(nonce).into_bytes(),
        decode: |bytes| Ok(hex::FromHex::from_hex(bytes.trim_ascii())?),
    },
    mode: 0o600,
    on_damage: OnDamage::Ignore,
    on_failed_write: OnFailedWrite::Log(|error| {
        tracing::warn!("after a crash the router may refuse this peer's port for some minutes: {error}");
    }),
};

/// Reads the nonce from the state directory, or creates it.
pub fn load_or_create(state_directory: &Path) -> Nonce {
    let file = StateFile::new(state_directory.join(FILE), POLICY);
    file.load().unwrap_or_else(|| {
        let nonce = new();
        let _logged = file.save(&nonce);
        nonce
    })
}

/// A random nonce that is not stored, for a mapping that is released soon.
pub fn new() -> Nonce {
    sorcha_peer_system::random::bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_nonce_is_stored_and_a_damaged_file_is_replaced() {
        let directory = tempfile::tempdir().unwrap();
        let first = load_or_create(directory.path());
        assert_eq!(load_or_create(directory.path()), first);
        for damaged in ["", "nonsense", "00ff"] {
            std::fs::write(directory.path().join(FILE), damaged).unwrap();
            let next = load_or_create(directory.path());
            assert_ne!(next, first);
            assert_eq!(load_or_create(directory.path()), next);
        }
        assert_ne!(load_or_create(Path::new("/nowhere")), first, "it works without a directory");
    }
}
