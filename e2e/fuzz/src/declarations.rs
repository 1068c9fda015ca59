//! Fuzzes the declarations of private registers: decoding, checking and admitting them. Every signature
//! counts as valid.

use std::sync::Arc;

use bytes::Bytes;
use sorcha_proto::{declaration, v1};
use sorcha_registers::{
    Admission, Declaration, Declarations, Edit, PendingRemovals, Provenance, Role, SignedDeclaration,
};

use crate::script::Script;

/// Declarations in one input: enough for a chain of owners.
const DECLARATIONS_MAX: usize = 12;
const PROVENANCES: [Provenance; 4] =
    [Provenance::Peer, Provenance::Witness, Provenance::Own, Provenance::Administrator];

fn read(declaration: Bytes) -> Result<SignedDeclaration, String> {
    declaration::from_proto(&v1::SignedDeclaration { declaration, ..Default::default() })
}

/// A sequence of encoded declarations. Those of the first one's register are offered to a member in this
/// order.
pub(crate) fn declarations(input: &[u8]) {
    let mut script = Script::new(input);
    let parts = (0..DECLARATIONS_MAX).map(|_| Bytes::copy_from_slice(script.part()));
    let mut valid = parts.filter_map(|part| read(part).ok()).map(Arc::new);
    let Some(first) = valid.next() else { return };
    let id = first.declaration.id();
    check(&first.declaration);
    let mut member = Declarations::new(first, Provenance::Peer);
    for signed in valid.filter(|signed| signed.declaration.id() == id) {
        let before = member.clone();
        // The time of signing has no other meaning here.
        let provenance = PROVENANCES[(signed.declaration.issued_unix_ms % 4) as usize];
        if member.admit(signed.clone(), provenance) == Admission::Kept {
            assert_eq!(member.admit(signed, provenance), Admission::Known);
        } else {
            assert_eq!(member, before);
        }
        let (stored, bases) = member.to_stored();
        assert_eq!(Declarations::restore(stored, &bases).as_ref(), Some(&member));
        check(member.merged());
    }
    // Reports on removed writers are read only behind the right digest, which is field 1.
    let merged = member.merged();
    let reports = [&[0x09][..], &merged.digest().to_le_bytes(), script.part()].concat();
    let removals = PendingRemovals::decode(merged, &reports);
    assert_eq!(PendingRemovals::decode(merged, &removals.encode(merged)), removals);
}

/// What a member acts on must be valid and round-trip, and so must the next declaration of an owner.
fn check(merged: &Declaration) {
    assert_eq!(merged.check(), Ok(()));
    // Merged declarations may be too large to be read.
    if let Ok(again) = read(declaration::encode(merged)) {
        assert_eq!((&*again.declaration, again.declaration.digest()), (merged, merged.digest()));
    }
    let owner = merged.with_role(Role::Owner).next().unwrap_or(&merged.founder);
    if let Ok(next) = merged.edited(&Edit::of(merged), owner, 1) {
        assert_eq!(next.check(), Ok(()));
    }
}
