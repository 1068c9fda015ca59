//! Decides which transactions of a revoked signer come back: those that the backup held before the
//! revocation.
//!
//! A transaction's own date proves nothing, because the thief of a key chooses it. What counts is the series
//! that holds the transaction.

use sorcha_cli::Failure;
use sorcha_pki::{Denied, Revoked, SpiffeId, TrustBundle};
use sorcha_proto::v1::BackupSource;

use crate::loaded::LoadedSeries;
use crate::options::RestoreArgs;

/// What a restore does with the transactions that one certificate has signed in one series.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum SignerStanding {
    /// They are sent like any others.
    Accepted,
    /// The peer has revoked the certificate, and is asked to accept them all the same.
    RevokedLater,
    /// They are refused, because they may have been signed after the revocation of this signer.
    Revoked(SpiffeId),
    /// They are refused, because only the peer has the revocation, and nothing shows that the series ended
    /// before it.
    Unproven(SpiffeId),
}

impl SignerStanding {
    /// Why the transactions are refused, if they are.
    pub(super) fn describe_refusal(&self) -> Option<String> {
        match self {
            Self::Accepted | Self::RevokedLater => None,
            Self::Revoked(uri) => Some(format!(
                "the certificate of {uri} was revoked when the backup was written; --ignore-revocations overrides that"
            )),
            Self::Unproven(uri) => Some(format!(
                "the peer has revoked the certificate of {uri}, and nothing shows that the backup ended before that; if you are sure \
                 that it has no forged transactions, restore again with --revoked-only --ignore-revocations"
            )),
        }
    }
}

/// The revocations of the peer and of each series, each as a bundle without roots.
pub(super) struct Revocations<'a> {
    of_peer: TrustBundle,
    /// The times in the peer's revocations.
    issued_before: Revoked,
    of_series: Vec<(&'a LoadedSeries, TrustBundle)>,
    ignores_backup: bool,
    /// The administrator vouches for the series that lack a revocation of the peer.
    accepts_unproven: bool,
}

fn parse_revocations(text: &str, uri: &str) -> Revoked {
    uri.parse().map_or_default(|own: SpiffeId| Denied::parse_valid_lines(text.as_bytes(), &own).0.revoked)
}

impl<'a> Revocations<'a> {
    pub(super) fn new(peer: &BackupSource, sources: &[&'a LoadedSeries], args: &RestoreArgs) -> Self {
        let parse = |text: &str| TrustBundle::default().with_revocations(parse_revocations(text, &peer.uri));
        let of_series =
            sources.iter().map(|source| (*source, parse(&source.checkpoint.revocations))).collect();
        let issued_before = parse_revocations(&peer.revocations, &peer.uri);
        Self {
            of_peer: parse(&peer.revocations),
            issued_before,
            of_series,
            ignores_backup: args.ignore_revocations,
            accepts_unproven: args.ignore_revocations && args.revoked_only,
        }
    }

    /// A revocation is taken to be no older than the time that it names. One without a time proves nothing.
    fn has_ended_before_revocation(&self, source: &LoadedSeries, uri: &SpiffeId) -> bool {
        let time = self.issued_before.get(uri).copied().flatten();
        time.and_then(|time| u64::try_from(time.as_millisecond()).ok())
            .is_some_and(|unix_ms| (1..=unix_ms).contains(&source.checkpoint.written_unix_ms))
    }

    pub(super) fn find_standing(&self, certificate: &[u8], source: &LoadedSeries) -> SignerStanding {
        let signer = sorcha_pki::describe(certificate)
            .ok()
            .and_then(|it| Some((it.uris.first()?.parse::<SpiffeId>().ok()?, it.not_before)));
        // The peer refuses a certificate that cannot be read.
        let Some((uri, issued)) = signer else { return SignerStanding::Accepted };
        let revoking = || {
            let all = self.of_series.iter().filter(|(_, revoked)| revoked.is_revoked(&uri, issued));
            all.map(|(other, _)| &other.series.name)
        };
        let is_revoked_at_peer = self.of_peer.is_revoked(&uri, issued);
        if is_revoked_at_peer && revoking().next().is_none() {
            let is_vouched = self.accepts_unproven || self.has_ended_before_revocation(source, &uri);
            return if is_vouched { SignerStanding::RevokedLater } else { SignerStanding::Unproven(uri) };
        }
        // Either the series' own peer stopped accepting the signer, or the series had ended before any other
        // knew of the revocation.
        let is_history = revoking().any(|name| *name == source.series.name)
            || revoking().all(|name| (1..=name.started_unix_ms).contains(&source.checkpoint.written_unix_ms));
        if is_history && is_revoked_at_peer {
            SignerStanding::RevokedLater
        } else if is_history || self.ignores_backup && !is_revoked_at_peer {
            SignerStanding::Accepted
        } else {
            SignerStanding::Revoked(uri)
        }
    }
}

/// Fails if the backup has a revocation that the peer does not enforce. The revoked key could read what is
/// restored.
pub(super) fn check_revocations(peer: &BackupSource, sources: &[&LoadedSeries]) -> Result<(), Failure> {
    let enforced = parse_revocations(&peer.revocations, &peer.uri);
    let mut all = Denied { revoked: enforced.clone(), ..Denied::default() };
    for source in sources {
        let revoked = parse_revocations(&source.checkpoint.revocations, &peer.uri);
        all.add_all(&Denied { revoked, ..Denied::default() });
    }
    all.revoked.retain(|uri, before| enforced.get(uri) != Some(&*before));
    if all.revoked.is_empty() {
        return Ok(());
    }
    let lines: Vec<String> = all.to_text().lines().map(|line| format!("`{line}`")).collect();
    Err(Failure::Refused(format!(
        "nothing was restored, because the peer lacks revocations that the backup has: add {} to the file denied on every peer, or \
         the same to spec.revoked. If you have lifted them on purpose, restore with --ignore-revocations",
        lines.join(" and ")
    )))
}
