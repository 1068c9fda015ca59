//! Brings the private registers at the peers in line with `spec.registers` of the manifest.
//!
//! One pass (`Declarer::reconcile`) reads the peers' declarations, lets `plan_registers` decide, signs and
//! sends the new declarations, and reads the peers again to report the result.

mod key;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use jiff::Timestamp;
use parking_lot::Mutex;
use prost::Message as _;
use sha2::{Digest as _, Sha256};
use sorcha_operator_plan::Validated;
use sorcha_operator_plan::registers::{
    HeldRegister, PeerRegisters, PoolPeer, RegisterProblem, RegistersAnswer, RegistersPlan, RegistersState,
    RestoreStage, VerifiedDeclaration, plan_registers,
};
use sorcha_proto::v1::operate_client::OperateClient;
use sorcha_proto::{declaration, v1};
use sorcha_registers::{REGISTERS_MAX, TransactionNumber};
use tokio::sync::Semaphore;
use tonic::transport::Channel;

use self::key::DeclarationKey;
use crate::peers::{Connections, Identity, PeerError, printable};

/// Peers that are called at the same time (a guess).
const CALLS_MAX: usize = 32;
/// Timeout of a call, which may wait for the peer's disk (a guess).
const CALL_TIMEOUT: Duration = Duration::from_secs(5);
/// Declarations in one request (`operate.proto`).
const DECLARATIONS_MAX: usize = 32;
/// Pages that are read from one peer, which fills each with at least 32 registers.
const PAGES_MAX: usize = REGISTERS_MAX / 32 + 1;

/// The result of one pass.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RegistersOutcome {
    pub state: RegistersState,
    /// The declarations that were signed and reached a peer, each as a sentence.
    pub changes: Vec<String>,
}

/// Declares the registers of any number of networks.
pub struct Declarer {
    connections: Connections,
    calls: Semaphore,
}

impl Default for Declarer {
    fn default() -> Self {
        Self { connections: Connections::default(), calls: Semaphore::new(CALLS_MAX) }
    }
}

impl Declarer {
    /// Brings the peers' declarations in line with the manifest, as far as the peers answer. A paused network
    /// is only read.
    pub async fn reconcile(
        &self,
        network: &Validated,
        identity: &Arc<Identity>,
        peers: &[PoolPeer],
        restore_stage: RestoreStage,
    ) -> RegistersOutcome {
        let key = match DeclarationKey::of(identity, network, Timestamp::now()) {
            Ok(key) => key,
            Err(error) => {
                let state = RegistersState::pending(format!("The operator cannot sign: {error}."));
                return RegistersOutcome { state, changes: Vec::new() };
            }
        };
        let pass = Pass { declarer: self, identity, key, restore_stage, verified: Mutex::default() };
        let RegistersPlan { to_sign, to_send, state, .. } = pass.plan(network, peers).await;
        // A network that is scaled to 0 is not changed either: its declarations would remove every member.
        if network.spec.paused || network.peers() == 0 || (to_sign.is_empty() && to_send.is_empty()) {
            return RegistersOutcome { state, changes: Vec::new() };
        }
        let mut problems = Vec::new();
        let mut outgoing: BTreeMap<&str, Vec<v1::SignedDeclaration>> = BTreeMap::new();
        for next in &to_sign {
            match pass.key.sign(&next.declaration) {
                Ok(signed) => {
                    for uri in &next.recipients {
                        outgoing.entry(uri.as_str()).or_default().push(signed.clone());
                    }
                }
                Err(error) => problems.push(format!("The operator cannot sign: {error}.")),
            }
        }
        for (uri, signed) in &to_send {
            outgoing.entry(uri.as_str()).or_default().push(declaration::to_proto(signed));
        }
        let mut sends = Vec::new();
        for peer in peers {
            sends.extend(outgoing.remove(peer.uri.as_str()).map(|signed| pass.send(peer, signed)));
        }
        problems.extend(join_all(sends).await.into_iter().flatten());
        let after = pass.plan(network, peers).await;
        let mut changes = Vec::new();
        for next in &to_sign {
            let id = (&next.declaration.name, next.declaration.number);
            let is_kept = |one: &VerifiedDeclaration| {
                (&one.signed.declaration.name, one.signed.declaration.number) == id
            };
            if pass.verified.lock().values().flatten().any(is_kept) {
                changes.push(next.change.clone());
            }
        }
        let mut state = after.state;
        state.problems.extend(problems.into_iter().map(|message| (RegisterProblem::Refused, message)));
        RegistersOutcome { state, changes }
    }
}

struct Pass<'a> {
    declarer: &'a Declarer,
    identity: &'a Arc<Identity>,
    key: DeclarationKey,
    restore_stage: RestoreStage,
    /// Verification results by digest. Members report the same declarations, so each is verified and kept
    /// only once.
    verified: Mutex<BTreeMap<[u8; 32], Option<VerifiedDeclaration>>>,
}

impl Pass<'_> {
    async fn plan(&self, network: &Validated, peers: &[PoolPeer]) -> RegistersPlan {
        let mut reads = Vec::new();
        for peer in peers {
            reads.push(self.read(peer));
        }
        let answers = join_all(reads).await;
        let answers: Vec<_> = peers.iter().zip(answers).collect();
        let now_unix_ms = Timestamp::now().as_millisecond().try_into().unwrap_or_default();
        plan_registers(network, &answers, self.restore_stage, now_unix_ms)
    }

    async fn read(&self, peer: &PoolPeer) -> RegistersAnswer {
        let Some((address, port)) = &peer.address else { return RegistersAnswer::Silent };
        let _permit = self.declarer.calls.acquire().await;
        let mut report = PeerRegisters::default();
        let mut after = String::new();
        for _ in 0..PAGES_MAX {
            let request = v1::ReportRegistersRequest { after };
            let call = async move |mut client: OperateClient<Channel>| client.report_registers(request).await;
            let page =
                match self.declarer.connections.call(address, *port, self.identity, CALL_TIMEOUT, call).await
                {
                    Ok(page) => page,
                    Err(error) => {
                        tracing::debug!(%error, "a peer did not report its registers");
                        break;
                    }
                };
            report.earliest_unix_ms = page.earliest_unix_ms;
            report.foreign_peers.extend(page.foreign_peers);
            for register in page.registers {
                self.add_register(&mut report, register);
            }
            if page.next.is_empty() {
                return RegistersAnswer::Report(report);
            }
            after = page.next;
        }
        RegistersAnswer::Silent
    }

    fn add_register(&self, report: &mut PeerRegisters, register: v1::ReportedRegister) {
        let name = printable(&register.name);
        if register.founder != self.identity.uri.as_str() {
            report.founded_by_peers.insert(name, printable(&register.founder));
            return;
        }
        let verified = register.declarations.iter().filter_map(|signed| self.verify(signed));
        let declarations: Vec<_> = verified.filter(|one| one.signed.declaration.name == name).collect();
        let number = |last: v1::ReportedNumber| {
            (last.writer, TransactionNumber { incarnation: last.incarnation, sequence: last.sequence })
        };
        let held = HeldRegister {
            has_unverified: declarations.len() < register.declarations.len(),
            declarations,
            is_member: register.member,
            is_caught_up: register.caught_up,
            is_linked: register.linked,
            last_numbers: register.last_numbers.into_iter().map(number).collect(),
            removal_reports: register.pending_removals.unwrap_or_default().into(),
            transactions: register.transactions.unwrap_or_default(),
        };
        report.held.insert(name, held);
    }

    fn verify(&self, encoded: &[u8]) -> Option<VerifiedDeclaration> {
        let verify = || self.key.verify(&v1::SignedDeclaration::decode(encoded).ok()?);
        self.verified.lock().entry(Sha256::digest(encoded).into()).or_insert_with(verify).clone()
    }

    /// Sends declarations to a peer, and returns its refusals as sentences. Declarations that do not arrive
    /// stay pending for the next pass.
    async fn send(&self, peer: &PoolPeer, declarations: Vec<v1::SignedDeclaration>) -> Vec<String> {
        let mut refusals = Vec::new();
        let Some((address, port)) = &peer.address else { return refusals };
        let _permit = self.declarer.calls.acquire().await;
        for batch in declarations.chunks(DECLARATIONS_MAX) {
            let encoded = batch.iter().map(|signed| signed.encode_to_vec().into()).collect();
            let request = v1::DeclareRegistersRequest { declarations: encoded };
            let call =
                async move |mut client: OperateClient<Channel>| client.declare_registers(request).await;
            match self.declarer.connections.call(address, *port, self.identity, CALL_TIMEOUT, call).await {
                Ok(answer) => refusals.extend(answer.refusals),
                Err(PeerError::Refused { why, .. }) => refusals.push(why),
                Err(error) => {
                    tracing::debug!(%error, "could not send register definitions to a peer");
                    break;
                }
            }
        }
        refusals.iter().map(|why| format!("Peer {}: {}.", address.pod, printable(why))).collect()
    }
}
