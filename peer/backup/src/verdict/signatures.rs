//! Checks the signatures of transactions, declarations and erasures against the roots in a backup.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use jiff::Timestamp;
use sorcha_peer_core::envelope::Envelope;
use sorcha_peer_core::tree::Body;
use sorcha_peer_core::types::PeerId;
use sorcha_peer_identity::verify::{SignatureCache, check_signature};
use sorcha_pki::{CheckError, TrustBundle, VerifiedChain};
use sorcha_proto::v1::BatchedTransaction;
use sorcha_proto::{declaration, v1};
use sorcha_registers::{DECLARATION_DOMAIN, ERASURE_DOMAIN, RegisterId};

use crate::journal::Journal;
use crate::names::Checksum;
use crate::pack::{Pack, mark_transaction};

/// Why a signed item was not confirmed.
#[derive(Debug)]
pub(super) enum SignatureFault {
    /// No root in the backup confirms its certificate. The item may well be sound.
    Unchecked,
    /// Its certificate had expired at the item's date, or was not valid yet.
    OutsideValidity,
    /// Says what is wrong with it.
    Invalid(String),
}

impl From<String> for SignatureFault {
    fn from(why: String) -> Self {
        Self::Invalid(why)
    }
}

/// The roots of a backup. Each has its own bundle, because a backup may outlive more roots than one bundle
/// takes.
pub(crate) struct Roots(Vec<TrustBundle>);

impl Roots {
    /// Parses roots in DER, and skips invalid ones.
    pub(crate) fn parse(roots: &BTreeSet<Bytes>) -> Self {
        Self(roots.iter().filter_map(|root| TrustBundle::from_der(&[root.to_vec()]).ok()).collect())
    }

    fn find_chain(&self, certificate: &[u8], at_unix_ms: u64) -> Result<VerifiedChain, SignatureFault> {
        let at = i64::try_from(at_unix_ms)
            .ok()
            .and_then(|ms| Timestamp::from_millisecond(ms).ok())
            .unwrap_or(Timestamp::MAX);
        let mut fault = SignatureFault::Unchecked;
        for roots in &self.0 {
            match roots.check_chain(certificate, &[] as &[&[u8]], at) {
                Ok(chain) => return Ok(chain),
                Err(CheckError::Expired(_) | CheckError::NotYetValid(_)) => {
                    fault = SignatureFault::OutsideValidity;
                }
                Err(_) => {}
            }
        }
        Err(fault)
    }

    /// The chain of a transaction's certificate at the transaction's date. `known` remembers the chains of
    /// one pack.
    fn find_signer<'a>(
        &self,
        envelope: &Envelope,
        transaction: &BatchedTransaction,
        known: &'a mut BTreeMap<u32, VerifiedChain>,
    ) -> Result<&'a VerifiedChain, SignatureFault> {
        let published = envelope.key().published.as_unix_ms();
        let is_valid_then = |chain: &VerifiedChain| {
            (chain.not_before.as_millisecond()..=chain.not_after.as_millisecond())
                .contains(&(published as i64))
        };
        if !known.get(&transaction.certificate).is_some_and(is_valid_then) {
            known.insert(transaction.certificate, self.find_chain(envelope.certificate(), published)?);
        }
        Ok(&known[&transaction.certificate])
    }

    /// The positions of the transactions that are dated outside the validity of their certificates.
    pub(crate) fn find_outside_validity(&self, pack: &Pack) -> BTreeSet<u64> {
        let mut chains = BTreeMap::new();
        pack.transactions()
            .filter(|(envelope, one)| {
                matches!(self.find_signer(envelope, one, &mut chains), Err(SignatureFault::OutsideValidity))
            })
            .map(|(_, one)| one.position)
            .collect()
    }

    /// Checks a declaration or an erasure.
    fn check_signer(
        &self,
        signer: &str,
        at_unix_ms: u64,
        certificate: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), SignatureFault> {
        let chain = self.find_chain(certificate, at_unix_ms)?;
        if chain.uri.as_str() != signer {
            return Err(format!("it is signed by {} in another's name", chain.uri).into());
        }
        chain.key.verify(message, signature).map_err(|error| SignatureFault::Invalid(error.to_string()))
    }

    fn check_declaration(&self, proto: &v1::SignedDeclaration) -> Result<(), SignatureFault> {
        let signed = declaration::from_proto(proto)?;
        let content = &signed.declaration;
        let message = [DECLARATION_DOMAIN, &signed.signed].concat();
        self.check_signer(
            &content.signer,
            content.issued_unix_ms,
            &signed.certificate,
            &message,
            &signed.signature,
        )
    }
}

/// What the check of one pack has found.
#[derive(Debug, Default)]
pub(super) struct CheckedPack {
    /// The first invalid transaction, and the marks of all.
    pub(super) invalid: Option<(String, Vec<u64>)>,
    /// The marks of the transactions whose certificates no root confirms.
    pub(super) unchecked: Vec<u64>,
    /// The marks of the transactions that are dated outside the validity of their certificates.
    pub(super) outside_validity: Vec<u64>,
    /// The publication times of its first and last transaction.
    pub(super) times: Option<(u64, u64)>,
    /// The latest publication time, by which the other peers decide whether they accept all of them yet.
    pub(super) latest_unix_ms: u64,
    pub(super) missed: u64,
    /// The register and the id of each private transaction without a body.
    pub(super) bodiless: Vec<(RegisterId, [u8; 32])>,
}

/// Checks the signature and the body of each transaction.
pub(super) fn check_pack(pack: &Pack, roots: &Roots) -> CheckedPack {
    let signatures = SignatureCache::default();
    let mut chains = BTreeMap::new();
    let mut check = |envelope: &Envelope, transaction: &BatchedTransaction| -> Result<(), SignatureFault> {
        let header = envelope.header();
        let signer = &roots.find_signer(envelope, transaction, &mut chains)?.uri;
        if PeerId::of_uri(signer.as_str()) != header.origin {
            return Err(format!("it is signed by {signer} in another's name").into());
        }
        check_signature(&signatures, envelope)?;
        match &transaction.body {
            Some(body)
                if body.len() as u64 == header.body_bytes
                    && Body::new(body.clone()).root() == header.body_root =>
            {
                Ok(())
            }
            None if header.private.is_some() => Ok(()),
            _ => Err("its body does not match its header".to_owned().into()),
        }
    };
    let mut checked = CheckedPack { missed: pack.count_missed(), ..CheckedPack::default() };
    for (envelope, transaction) in pack.transactions() {
        let mark = mark_transaction(envelope.id().as_bytes());
        match check(envelope, transaction) {
            Ok(()) => {}
            Err(SignatureFault::Unchecked) => checked.unchecked.push(mark),
            Err(SignatureFault::OutsideValidity) => checked.outside_validity.push(mark),
            Err(SignatureFault::Invalid(why)) => {
                let id = hex::encode(envelope.id().as_bytes());
                checked.invalid.get_or_insert_with(|| (format!("{id}: {why}"), Vec::new())).1.push(mark);
            }
        }
        if let (Some(register), None) = (envelope.header().private, &transaction.body) {
            checked.bodiless.push((register, *envelope.id().as_bytes()));
        }
        checked.latest_unix_ms = checked.latest_unix_ms.max(envelope.key().published.as_unix_ms());
        let published = envelope.header().published.as_unix_ms();
        checked.times = Some((checked.times.map_or(published, |(first, _)| first), published));
    }
    checked
}

/// How a journal's `accepted_items` name this definition of a register.
pub(crate) fn mark_register(register: &v1::BackedUpRegister) -> u64 {
    let signatures: Vec<u8> =
        register.declarations.iter().flat_map(|it| it.signature.iter().copied()).collect();
    Checksum::of(&signatures).short_hash()
}

/// Returns the register definitions and erasures that are not confirmed, each with its mark and words that
/// name it.
pub(super) fn check_journal(journal: &Journal, roots: &Roots) -> Vec<(u64, String, SignatureFault)> {
    let mut faults = Vec::new();
    for register in journal.registers.values() {
        // A register may keep an earlier owner's declaration whose root had gone before the backup began.
        let mut results: Vec<_> =
            register.declarations.iter().map(|signed| roots.check_declaration(signed)).collect();
        if results.iter().all(Result::is_err)
            && let Some(Err(fault)) = results.pop()
        {
            faults.push((
                mark_register(register),
                format!("definition of register {}", register.name),
                fault,
            ));
        }
    }
    for (mark, signed) in journal.erasures.iter().map(|(mark, erasure)| (mark, &erasure.signed)) {
        let erasure = &signed.erasure;
        let message = [ERASURE_DOMAIN, &signed.signed].concat();
        if let Err(fault) = roots.check_signer(
            &erasure.signer,
            erasure.issued_unix_ms,
            &signed.certificate,
            &message,
            &signed.signature,
        ) {
            faults.push((*mark, format!("erasure {mark:016x} of register {}", erasure.name), fault));
        }
    }
    faults
}

#[cfg(test)]
mod tests {
    use jiff::SignedDuration;
    use sorcha_pki::{Authority, IssueRequest, certificates_from_pem};

    use super::*;

    #[test]
    fn a_date_outside_the_validity_is_not_blamed_on_a_missing_root() {
        const NOW_MS: u64 = 1_800_000_000_000;
        let now = Timestamp::from_millisecond(NOW_MS as i64).unwrap();
        let authority = Authority::generate("example.org", now, SignedDuration::from_hours(10_000)).unwrap();
        let request = IssueRequest::new("spiffe://example.org/ledger/a".parse().unwrap(), now);
        let issued = authority.issue(&request).unwrap();
        let certificate = certificates_from_pem(issued.cert_pem.as_bytes()).unwrap().remove(0);
        let roots = Roots::parse(&[Bytes::copy_from_slice(authority.certificate())].into());
        assert!(roots.find_chain(&certificate, NOW_MS).is_ok());
        for date_ms in [0, 2 * NOW_MS] {
            assert!(matches!(roots.find_chain(&certificate, date_ms), Err(SignatureFault::OutsideValidity)));
        }
        assert!(matches!(Roots(Vec::new()).find_chain(&certificate, NOW_MS), Err(SignatureFault::Unchecked)));
    }
}
