//! Merges the signed declarations of private registers into one definition each.

use std::collections::BTreeMap;

use sorcha_proto::declaration;
use sorcha_proto::v1::BackedUpRegister;
use sorcha_registers::{Declaration, RegisterId};

/// What the declarations of each register say together. Two registers of one name stay apart.
pub(super) fn merge_definitions<'a>(
    registers: impl IntoIterator<Item = &'a BackedUpRegister>,
) -> BTreeMap<RegisterId, Declaration> {
    merge_declarations(registers, Declaration::id)
}

pub(super) fn merge_declarations<'a, K: Ord>(
    registers: impl IntoIterator<Item = &'a BackedUpRegister>,
    key_of: fn(&Declaration) -> K,
) -> BTreeMap<K, Declaration> {
    let mut merged: BTreeMap<K, Declaration> = BTreeMap::new();
    let encoded = registers.into_iter().flat_map(|register| &register.declarations);
    for signed in encoded.filter_map(|it| declaration::from_proto(it).ok()) {
        let new = &*signed.declaration;
        merged
            .entry(key_of(new))
            .and_modify(|known| *known = known.merged(new))
            .or_insert_with(|| new.clone());
    }
    merged
}
