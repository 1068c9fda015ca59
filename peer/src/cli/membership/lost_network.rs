//! What a backup says about a lost network, and how much of that the recovery code confirms. No I/O.
//!
//! The network key, which is derived from the recovery code, has signed the roots of the issuers, and those
//! have signed the members. So write access to the backup is not enough to forge the roster. A root that the
//! roster does not list has no such proof.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use sha2::{Digest as _, Sha256};
use sorcha_backup::BackedUpNetwork;
use sorcha_cli::Failure;
use sorcha_pki::SpiffeId;
use sorcha_roster::{Roster, RosterError};

/// A network of `init`, as its backup knows it.
#[derive(Debug)]
pub(super) struct LostNetwork {
    /// The peer that was backed up last, among those that know of the most removed issuers.
    pub(super) uri: SpiffeId,
    /// When that peer's backup last changed.
    pub(super) written_unix_ms: u64,
    /// All verified rosters, merged.
    pub(super) roster: Roster,
    /// False for an older backup, which has no rosters, and for a backup that has lost its rosters.
    pub(super) has_roster: bool,
    /// Why other rosters in the backup are ignored.
    pub(super) ignored: Vec<RosterError>,
    /// Lines of the peers' files `denied`.
    pub(super) revocations: BTreeSet<String>,
    /// All roots in the backup (DER), by fingerprint.
    pub(super) roots: BTreeMap<String, Bytes>,
}

impl LostNetwork {
    /// Verifies the series of a backup against the network's public key.
    pub(super) fn verify(all: &[BackedUpNetwork], network_key: [u8; 32]) -> Result<Self, Failure> {
        let mut roster = Roster::new(network_key);
        let mut ignored = Vec::new();
        let (mut usable, with_roster): (Vec<&BackedUpNetwork>, Vec<&BackedUpNetwork>) =
            all.iter().partition(|series| series.roster.is_empty());
        let rosters: Vec<&Bytes> = with_roster.iter().map(|series| &series.roster).collect();
        for (result, series) in roster.merge_backups(&rosters).into_iter().zip(with_roster) {
            match result {
                Ok(()) => usable.push(series),
                Err(error) => ignored.push(error),
            }
        }
        let has_roster = roster.issuers().next().is_some();
        if !has_roster && let Some(error) = ignored.first() {
            return Err(Failure::Refused(format!(
                "the recovery code does not fit this backup, because {error}: check the code and the location"
            )));
        }
        let latest = usable
            .iter()
            .filter_map(|series| Some((series.uri.parse::<SpiffeId>().ok()?, *series)))
            // `init` uses one name for both.
            .filter(|(uri, _)| uri.trust_domain() == uri.network())
            .max_by_key(|(_, series)| (count_removed_issuers(series), series.written_unix_ms));
        let Some((uri, latest)) = latest else {
            return Err(Failure::Refused(
                "the location has no finished backup of a network that `sorcha-peer init` created: for other networks, start a \
                 peer and run `sorcha-peer backup restore`"
                    .to_owned(),
            ));
        };
        let revocations =
            usable.iter().flat_map(|series| series.revocations.lines()).map(str::to_owned).collect();
        let roots = all.iter().flat_map(|series| &series.roots);
        let roots = roots.map(|root| (hex::encode(Sha256::digest(root)), root.clone())).collect();
        Ok(Self {
            uri,
            written_unix_ms: latest.written_unix_ms,
            roster,
            has_roster,
            ignored,
            revocations,
            roots,
        })
    }

    /// The roots that the network key has not signed, each after its fingerprint.
    pub(super) fn unverified_roots(&self) -> impl Iterator<Item = (&String, &Bytes)> {
        self.roots.iter().filter(|(_, root)| self.roster.issuers().all(|issuer| issuer.root[..] != root[..]))
    }
}

/// `None` if the series has no valid roster. Only the network key removes an issuer, so a thief cannot invent
/// such removals.
fn count_removed_issuers(series: &BackedUpNetwork) -> Option<usize> {
    let roster = Roster::from_bytes(&series.roster).ok()?;
    Some(roster.issuers().filter(|issuer| issuer.is_removed).count())
}

#[cfg(test)]
mod tests {
    use jiff::Timestamp;
    use sorcha_pki::PublicKey;
    use sorcha_roster::{Issuer, RecoveryCode};

    use super::*;

    /// The public key of a new network, and the backup of its only issuer.
    fn back_up(name: &str, written_unix_ms: u64) -> ([u8; 32], BackedUpNetwork) {
        let key = RecoveryCode::generate().unwrap().network_key();
        let now = Timestamp::now();
        let authority = Issuer::generate_root("acme", now).unwrap();
        let mut roster = Roster::new(key.public_key());
        roster.set_issuer(&key, (name, authority.certificate()), false, now).unwrap();
        let series = BackedUpNetwork {
            uri: format!("spiffe://acme/acme/{name}"),
            written_unix_ms,
            roots: vec![Bytes::copy_from_slice(authority.certificate())],
            roster: roster.to_bytes().into(),
            revocations: String::new(),
        };
        (key.public_key(), series)
    }

    #[test]
    fn the_code_selects_its_own_network_and_confirms_no_other_root() {
        let (key, own) = back_up("office", 1);
        let (_, other) = back_up("trial", 2);
        let other_roots = other.roots.clone();
        let lost = LostNetwork::verify(&[own, other], key).unwrap();
        assert_eq!((lost.uri.peer(), lost.written_unix_ms), ("office", 1));
        assert_eq!(lost.ignored, [RosterError::OtherNetwork]);
        assert!(lost.unverified_roots().map(|(_, root)| root).eq(&other_roots));
    }

    #[test]
    fn the_series_of_a_removed_issuer_removes_no_member_in_any_order() {
        let key = RecoveryCode::generate().unwrap().network_key();
        let now = Timestamp::now();
        let mut honest = Roster::new(key.public_key());
        let [office, paris] = ["office", "paris"].map(|name| {
            let issuer = Issuer::new(Issuer::generate_root("acme", now).unwrap()).unwrap();
            honest.set_issuer(&key, (name, issuer.root()), false, now).unwrap();
            issuer
        });
        let shop = SpiffeId::new("acme", "acme", "shop").unwrap();
        let shop_key =
            PublicKey::of_certificate(Issuer::generate_root("acme", now).unwrap().certificate()).unwrap();
        office.admit(&mut honest, &shop, &shop_key, now).unwrap();
        let mut stolen = honest.clone();
        honest.set_issuer(&key, ("paris", paris.root()), true, now).unwrap();
        paris.remove(&mut stolen, "shop", now).unwrap();

        let mut all = [("office", 1, honest), ("paris", 2, stolen)].map(|(name, written_unix_ms, roster)| {
            BackedUpNetwork {
                uri: format!("spiffe://acme/acme/{name}"),
                written_unix_ms,
                roster: roster.to_bytes().into(),
                ..BackedUpNetwork::default()
            }
        });
        for _ in 0..2 {
            let lost = LostNetwork::verify(&all, key.public_key()).unwrap();
            assert_eq!(lost.roster.key_of("shop"), Some(&shop_key));
            assert_eq!((lost.uri.peer(), lost.written_unix_ms), ("office", 1));
            all.reverse();
        }
    }

    #[test]
    fn a_wrong_code_is_refused() {
        let failure = LostNetwork::verify(&[back_up("office", 1).1], [7; 32]).unwrap_err();
        assert!(failure.to_string().contains("another network"), "{failure}");
    }

    #[test]
    fn a_roster_with_a_wrong_signature_is_refused() {
        let (key, mut series) = back_up("office", 1);
        let mut roster = series.roster.to_vec();
        *roster.last_mut().unwrap() ^= 1;
        series.roster = roster.into();
        let failure = LostNetwork::verify(&[series], key).unwrap_err();
        assert!(failure.to_string().contains("without a valid signature"), "{failure}");
    }

    #[test]
    fn a_backup_without_a_roster_has_only_unverified_roots() {
        let (key, series) = back_up("office", 1);
        let lost = LostNetwork::verify(&[BackedUpNetwork { roster: Bytes::new(), ..series }], key).unwrap();
        assert!(!lost.has_roster);
        assert_eq!(lost.unverified_roots().count(), 1);
    }
}
