//! Decides whether a peer that asks the enrolment server for a certificate gets one, and issues it.
//!
//! The peer proves its identity with its pod's service-account token, a single-use join token, or the
//! certificate that it renews. The request is refused if the manifest revokes that identity, or has scaled
//! the peer away and its StatefulSet no longer keeps its pod. A peer that is scaled away must use its pod's
//! token.

use std::net::IpAddr;
use std::time::Duration;

use jiff::Timestamp;
use parking_lot::Mutex;
use sorcha_operator_plan::status::Note;
use sorcha_operator_plan::{Validated, denied, names};
use sorcha_pki::authority::{BACKDATED, LEAF_VALIDITY};
use sorcha_pki::enrolment::{BACKUP, JoinToken, NetworkRef, OPERATOR, RENEWAL_GRACE};
use sorcha_pki::{CheckError, Denied, IssueRequest, PublicKey, SpiffeId, TrustBundle, describe};
use sorcha_proto::v1::enrol_request::Proof;
use sorcha_proto::v1::{EnrolRequest, EnrolResponse};
use tokio::time::Instant;
use tonic::Status;
use tracing::{info, warn};

use super::rate_limit::RateLimiter;
use super::{IdentitySource, Refusal};
use crate::Signer;

/// Longest request: names, a signing request of 200 bytes, and a token (a projected one has about 1,200).
pub(super) const REQUEST_BYTES_MAX: usize = 16 * 1024;
/// Burst of requests allowed per address. A peer asks once in ten days, but peers behind a NAT or a load
/// balancer share an address (guess).
const BURST: u32 = 30;
/// Time until an address may send another request. Each costs the API server five reads.
const INTERVAL: Duration = Duration::from_secs(2);

#[derive(Debug, Clone)]
pub(super) struct Caller {
    pub(super) source: IpAddr,
    /// The network that it connects to.
    pub(super) place: NetworkRef,
    /// The certificate chain (DER) of the handshake, which proves only that the caller has the leaf's key.
    pub(super) chain: Vec<Vec<u8>>,
}

/// Issues certificates to peers that generate their own keys, or refuses.
pub(super) struct CertificateIssuer {
    pub(super) source: Box<dyn IdentitySource>,
    limiter: Mutex<RateLimiter>,
}

struct IssuedCertificate {
    response: EnrolResponse,
    uri: SpiffeId,
    expires: Timestamp,
}

impl CertificateIssuer {
    /// `source` has the manifests and authorities.
    pub(super) fn new(source: impl IdentitySource) -> Self {
        Self { source: Box::new(source), limiter: Mutex::new(RateLimiter::new(BURST, INTERVAL)) }
    }

    /// Answers a request and logs the outcome. If a peer that has proven its identity is refused, records an
    /// Event on the network.
    pub(super) async fn answer(
        &self,
        caller: &Caller,
        request: EnrolRequest,
        now: Timestamp,
    ) -> Result<EnrolResponse, Status> {
        let proof = proof_kind(&request);
        let source = caller.source;
        let network = caller.place.to_string();
        let asked: String = request.uri.chars().take(300).collect();
        let mut proven = None;
        match self.decide(caller, request, now, &mut proven).await {
            Ok(IssuedCertificate { response, uri, expires }) => {
                self.source.count("issued");
                info!(%source, network, peer = %uri, proof, until = %format_args!("{expires:.0}"), "a certificate was issued");
                Ok(response)
            }
            Err(refusal) => {
                let reason = refusal.reason();
                let message = refusal.message();
                self.source.count(reason);
                warn!(%source, network, ?asked, proof, reason, "no certificate was issued: {message}");
                if let Some((peer, manifest)) = proven {
                    let note = format!("{} gets no certificate: {message}.", peer.peer());
                    let note = Note { is_warning: true, reason: "EnrolmentRefused".to_owned(), note };
                    self.source.record_event(&caller.place, &manifest, &note).await;
                }
                Err(refusal.status())
            }
        }
    }

    /// Issues or refuses. Once the caller has proven its identity, `proven` gets it with `metadata.uid` of
    /// the manifest, for the Event about a refusal.
    async fn decide(
        &self,
        caller: &Caller,
        request: EnrolRequest,
        now: Timestamp,
        proven: &mut Option<(SpiffeId, String)>,
    ) -> Result<IssuedCertificate, Refusal> {
        let allowed = self.limiter.lock().take(caller.source, Instant::now());
        allowed.map_err(|wait| Refusal::TooOften {
            source_address: caller.source,
            seconds: wait.as_secs() + 1,
        })?;
        let bytes = request_bytes(&request);
        if bytes > REQUEST_BYTES_MAX {
            return Err(Refusal::TooLarge { bytes, most: REQUEST_BYTES_MAX });
        }
        let asked = PublicKey::of_request(&request.signing_request)?;
        let uri: SpiffeId = request.uri.parse()?;
        let network = self.network(&caller.place).await?;
        let mut join_token = None;
        let mut is_kept = false;
        let (peer, signer) = match request.proof {
            Some(Proof::PodToken(token)) => {
                let peer = self.source.pod_peer(&token, &caller.place, &network, now).await?;
                is_kept = peer.is_kept;
                (SpiffeId::new(&network.spec.tls.trust_domain, &network.network_id, &peer.name)?, None)
            }
            Some(Proof::JoinToken(text)) => {
                let token: JoinToken = text
                    .parse()
                    .map_err(|error: sorcha_pki::enrolment::TokenError| Refusal::Token(error.to_string()))?;
                if token.place != caller.place {
                    return Err(Refusal::JoinUnknown);
                }
                let uri = token.uri.clone();
                join_token = Some(token);
                (uri, None)
            }
            None => {
                let signer = self.source.signer(&caller.place, &network, now).await?;
                let denied = revocations(&network, &uri);
                (renewing_peer(&caller.chain, &signer, &denied, now)?, Some(signer))
            }
        };
        if join_token.is_none() {
            *proven = network.uid.clone().map(|manifest| (peer.clone(), manifest));
        }
        if peer != uri {
            return Err(Refusal::OtherIdentity { proven: peer.to_string(), asked: uri });
        }
        if !is_kept {
            check_planned(&network, uri.peer())?;
        }
        let host = network
            .find_pool_of(uri.peer())
            .map(|(pool, _)| names::host(uri.peer(), &network.name, &pool.name, &caller.place.namespace));
        let mut issue = IssueRequest {
            optional_dns_names: host.into_iter().collect(),
            ..IssueRequest::new(uri.clone(), now)
        };
        match revocations(&network, &uri).revoked.get(&uri) {
            None => {}
            // A certificate that begins after the revocation is valid.
            Some(Some(before)) if *before <= now => issue.not_before = issue.not_before.max(*before),
            Some(_) => return Err(Refusal::Revoked(uri)),
        }
        if let Some(token) = &join_token {
            self.source.redeem(&caller.place, token, now).await?;
        }
        // Read last, so that no root signs after it was replaced.
        let signer = match signer {
            Some(signer) => signer,
            None => self.source.signer(&caller.place, &network, now).await?,
        };
        let certificate = signer.authority.issue_for_request(&issue, &asked)?;
        let response = EnrolResponse {
            certificate,
            trust: signer.seen.trusted_with(&network.federated_roots()),
            retired: signer.seen.retired_with(&network.retired_partner_roots()),
        };
        Ok(IssuedCertificate { response, uri, expires: issue.not_after.min(signer.authority.not_after()) })
    }

    pub(super) async fn network(&self, place: &NetworkRef) -> Result<Validated, Refusal> {
        let network = self.source.network(place).await?;
        network.ok_or_else(|| Refusal::NoNetwork(place.to_string()))
    }
}

fn request_bytes(request: &EnrolRequest) -> usize {
    let proof = match &request.proof {
        Some(Proof::PodToken(token) | Proof::JoinToken(token)) => token.len(),
        None => 0,
    };
    request.uri.len() + request.signing_request.len() + proof
}

fn proof_kind(request: &EnrolRequest) -> &'static str {
    match request.proof {
        Some(Proof::PodToken(_)) => "pod",
        Some(Proof::JoinToken(_)) => "join",
        None => "certificate",
    }
}

/// The identities that the manifest revokes. The plan has validated this text.
fn revocations(network: &Validated, beside: &SpiffeId) -> Denied {
    Denied::parse(denied::text(network).as_bytes(), beside).unwrap_or_default()
}

/// Refuses the names of the operator and of its backup, and ordinals beyond the pool's replicas.
fn check_planned(network: &Validated, peer: &str) -> Result<(), Refusal> {
    if [OPERATOR, BACKUP].contains(&peer) || network.is_scaled_away(peer) {
        Err(Refusal::NotWanted(peer.to_owned()))
    } else {
        Ok(())
    }
}

/// The identity that a peer proves with the certificate that it renews. The certificate may have expired
/// within the grace period, and may have been issued by a former root while that root was in use.
fn renewing_peer(
    chain: &[Vec<u8>],
    signer: &Signer,
    denied: &Denied,
    now: Timestamp,
) -> Result<SpiffeId, Refusal> {
    let (leaf, intermediates) = chain.split_first().ok_or(Refusal::NoProof)?;
    let details = describe(leaf)?;
    let seen = &signer.seen;
    let roots = format!("{}{}", seen.bundle, seen.retired);
    let roots = TrustBundle::from_pem(roots.as_bytes())
        .map_err(|error| Refusal::Certificate(CheckError::Unreadable(error.to_string())))?;
    let found = roots.with_revocations(denied.revoked.clone()).check_chain(
        leaf,
        intermediates,
        now.min(details.not_after),
    )?;
    // A stolen key of a former root can sign certificates with any date. Later dates are refused here, and
    // earlier ones expire, so the key is useless after 60 days.
    let is_former = hex::encode(found.root_sha256) != seen.root;
    if is_former && signer.signs_since.is_some_and(|since| details.not_before > since) {
        return Err(Refusal::AfterItsRoot);
    }
    let ended = details.not_after.min(details.not_before + LEAF_VALIDITY + BACKDATED);
    if now > ended + RENEWAL_GRACE {
        return Err(Refusal::GraceOver { ended });
    }
    Ok(found.uri)
}
