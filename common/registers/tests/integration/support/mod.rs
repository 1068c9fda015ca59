//! A register and its changes, for the tests of this crate.

use std::sync::Arc;

use bytes::Bytes;
use sorcha_registers::{
    Admission, Declaration, Declarations, Edit, Provenance, Role, Roles, SignedDeclaration, encode,
};

pub(crate) const READER: Roles = Roles { is_writer: false, is_owner: false };
pub(crate) const WRITER: Roles = Roles { is_writer: true, is_owner: false };
pub(crate) const OWNER: Roles = Roles { is_writer: true, is_owner: true };

pub(crate) fn uri(name: &str) -> String {
    format!("spiffe://example.org/net/{name}")
}

/// The first declaration: `alice` is the founder, `bob` a second owner, and `will` a writer.
pub(crate) fn founded() -> Declaration {
    let empty = Declaration::founded("net", "example.org/orders", &uri("alice"), [7; 16]);
    changed(&empty, "alice", &[("alice", Some(OWNER)), ("bob", Some(OWNER)), ("will", Some(WRITER))])
}

/// The edit that gives peers these roles; `None` removes the peer.
pub(crate) fn edit(of: &Declaration, changes: &[(&str, Option<Roles>)]) -> Edit {
    let mut edit = Edit::of(of);
    for (peer, roles) in changes {
        edit.members.remove(&uri(peer));
        edit.members.extend(roles.map(|roles| (uri(peer), roles)));
    }
    edit
}

/// The next declaration, a second later.
pub(crate) fn changed(of: &Declaration, signer: &str, changes: &[(&str, Option<Roles>)]) -> Declaration {
    let next = of.edited(&edit(of, changes), &uri(signer), of.issued_unix_ms + 1000).unwrap();
    assert_eq!(next.check(), Ok(()));
    next
}

/// The names of the peers that have a role.
pub(crate) fn names(of: &Declaration, role: Role) -> Vec<&str> {
    of.with_role(role).filter_map(|uri| uri.rsplit('/').next()).collect()
}

pub(crate) fn signed(declaration: &Declaration) -> Arc<SignedDeclaration> {
    let signed = encode(declaration);
    let signature = Bytes::new();
    let certificate = Bytes::new();
    Arc::new(SignedDeclaration { declaration: Arc::new(declaration.clone()), signed, signature, certificate })
}

/// A member that has admitted these declarations in this order.
pub(crate) fn member(declarations: &[&Declaration]) -> Declarations {
    let mut member = Declarations::new(signed(declarations[0]), Provenance::Peer);
    for declaration in &declarations[1..] {
        assert_eq!(member.admit(signed(declaration), Provenance::Peer), Admission::Kept);
    }
    member
}
