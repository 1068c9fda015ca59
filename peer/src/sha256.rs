//! SHA-256 by ring, whose assembly is faster than the core's own function on processors without SHA
//! instructions.

use ring::digest::{Context, SHA256};

/// Makes the core hash with ring, unless its own function can use SHA instructions: then that one is faster
/// for short inputs.
pub(crate) fn use_fastest() {
    #[cfg(target_arch = "x86_64")]
    if is_x86_feature_detected!("sha") {
        return;
    }
    sorcha_peer_core::sha256::install(by_ring);
}

/// Replaces `sorcha_peer_core::sha256::portable`.
fn by_ring(parts: &[&[u8]]) -> [u8; 32] {
    let mut context = Context::new(&SHA256);
    for part in parts {
        context.update(part);
    }
    context.finish().as_ref().try_into().expect("SHA-256 has 32 bytes")
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use sorcha_peer_core::sha256::portable;

    use super::*;

    proptest! {
        #[test]
        fn both_functions_return_the_same(parts in prop::collection::vec(prop::collection::vec(any::<u8>(), 0..200), 0..4)) {
            let parts: Vec<&[u8]> = parts.iter().map(Vec::as_slice).collect();
            prop_assert_eq!(by_ring(&parts), portable(&parts));
        }
    }
}
