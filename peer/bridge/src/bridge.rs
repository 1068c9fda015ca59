//! The state that all tasks of a running bridge share.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};

use parking_lot::{Mutex, RwLock};
use sorcha_cli::text::now_unix_ms;
use tokio::sync::watch;

use crate::config::Config;
use crate::installation::blueprints::BlueprintCache;
use crate::installation::callers::Callers;
use crate::installation::http_client::ServiceError;
use crate::installation::services::{Register, SorchaServices};
use crate::link_counters::LinkCounters;
use crate::metrics::Metrics;
use crate::network::channel::{Channel, Topic};
use crate::network::error::PeerError;
use crate::network::messages::{Choice, Head, Note, NoteContent};
use crate::network::notes::{NoteEntry, Notes};
use crate::network::peer_api::PeerApi;
use crate::network::view::PeerView;
use crate::redis_address::RedisAddress;
use crate::registers::offers::{self, Offer};
use crate::registers::plan::{Activity, Assignment, Planner, Role, provisional, pseudonym};
use crate::registers::rivals::{Rival, find_rivals};
use crate::registers::roles::KnownRoles;
use crate::registers::shared::SharedRegister;
use crate::registers::status::{RegisterStatus, StatusInputs};

/// A peer that takes longer to answer counts as down.
const PEER_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a request waits for a bridge that starts. The health check of the Compose file gives up after 5
/// s.
const PLAN_WAIT: Duration = Duration::from_secs(2);

/// The last list of the Register Service.
#[derive(Debug, Default)]
pub(crate) struct Records {
    /// `None` until it has been read.
    pub(crate) by_id: Option<BTreeMap<String, Register>>,
    /// Why it is out of date.
    pub(crate) error: Option<String>,
}

/// A bridge between one peer and the Sorcha installation beside it.
pub(crate) struct Bridge {
    pub(crate) config: Config,
    /// The parsed form of `services.redis`.
    pub(crate) redis: Option<RedisAddress>,
    pub(crate) peer: PeerApi,
    pub(crate) services: SorchaServices,
    pub(crate) callers: Callers,
    pub(crate) blueprints: Option<BlueprintCache>,
    pub(crate) view: watch::Sender<Arc<PeerView>>,
    /// Held while the view is read, so that an older one cannot replace a newer.
    reading_view: tokio::sync::Mutex<()>,
    pub(crate) link_counters: Mutex<LinkCounters>,
    pub(crate) notes: watch::Sender<Notes>,
    /// When the last heartbeat of each home arrived, by SPIFFE URI.
    pub(crate) heartbeats: Mutex<HashMap<String, u64>>,
    /// Whether the peer refuses the label of heartbeats.
    pub(crate) is_heartbeat_refused: AtomicBool,
    pub(crate) records: watch::Sender<Records>,
    /// Changes when the peer or the Register Service answers again, which ends every backoff.
    pub(crate) recoveries: watch::Sender<()>,
    /// The registers of the plan, in its order.
    pub(crate) registers: RwLock<Vec<Arc<SharedRegister>>>,
    /// Whether `registers` includes the user's choices, which are in the peer.
    pub(crate) is_planned: watch::Sender<bool>,
    /// Whether it also includes the choices that the peer has got back from other peers.
    pub(crate) is_plan_complete: watch::Sender<bool>,
    /// Which registers are copies, also before there is a plan.
    pub(crate) roles: Mutex<KnownRoles>,
    /// Registers that the Register Service has announced. Their records decide what is shared.
    pub(crate) advertised: Mutex<BTreeSet<String>>,
    pub(crate) metrics: Metrics,
    pub(crate) started: Instant,
}

impl Bridge {
    pub(crate) fn new(config: Config, redis: Option<RedisAddress>) -> Self {
        let registers =
            provisional(&config.sharing).into_iter().map(|planned| Arc::new(SharedRegister::new(planned)));
        Self {
            peer: PeerApi::new(config.peer.api.clone(), config.peer.token_file.clone()),
            services: SorchaServices::new(config.services.clone()),
            callers: Callers::default(),
            blueprints: redis.clone().map(BlueprintCache::new),
            view: watch::Sender::default(),
            reading_view: tokio::sync::Mutex::default(),
            link_counters: Mutex::default(),
            notes: watch::Sender::default(),
            heartbeats: Mutex::default(),
            is_heartbeat_refused: AtomicBool::new(false),
            records: watch::Sender::default(),
            recoveries: watch::Sender::default(),
            registers: RwLock::new(registers.collect()),
            is_planned: watch::Sender::default(),
            is_plan_complete: watch::Sender::default(),
            roles: Mutex::new(KnownRoles::load(&KnownRoles::path(&config))),
            advertised: Mutex::default(),
            metrics: Metrics::default(),
            started: Instant::now(),
            config,
            redis,
        }
    }

    pub(crate) fn register(&self, id: &str) -> Option<Arc<SharedRegister>> {
        self.registers.read().iter().find(|register| register.id().eq_ignore_ascii_case(id)).cloned()
    }

    pub(crate) fn view(&self) -> Arc<PeerView> {
        Arc::clone(&self.view.borrow())
    }

    /// Whether a home may publish. A peer that was restored may lack the choice that has made a public
    /// register private.
    pub(crate) fn may_publish(&self, channel: &Channel) -> bool {
        channel.is_private() || self.is_listed_as_public(&channel.register) || *self.is_plan_complete.borrow()
    }

    /// Whether the setting `registers` has this register.
    pub(crate) fn is_listed_as_public(&self, id: &str) -> bool {
        self.config.sharing.public.iter().any(|listed| listed.id == id)
    }

    /// The latest note of a home, also if the home has ended it.
    pub(crate) fn head_note(&self, channel: &Channel, home: &str) -> Option<Head> {
        self.notes.borrow().head(channel, home).map(|(_, head)| head.clone())
    }

    /// Whether a register outside the plan is a copy. Its record is consulted only if the bridge has never
    /// known its role.
    pub(crate) async fn is_copy(&self, record: &Register) -> Result<bool, ServiceError> {
        let role = self.roles.lock().role(&record.id, &self.config.sharing);
        match role {
            Some(role) => Ok(role == Role::Replica),
            None => self.services.is_copy(record).await,
        }
    }

    /// Reads the view from the peer now.
    pub(crate) async fn refresh_view(&self) -> Result<Arc<PeerView>, PeerError> {
        let _reading = self.reading_view.lock().await;
        let read =
            tokio::time::timeout(PEER_TIMEOUT, async { PeerView::read(self.peer.client().await?).await });
        let late = || PeerError::Unreachable(format!("no response within {PEER_TIMEOUT:?}"));
        let result = read.await.unwrap_or_else(|_| Err(late())).map(Arc::new);
        let before = self.view();
        match &result {
            Ok(view) => {
                self.link_counters.lock().observe(&view.peers);
                self.view.send_replace(Arc::clone(view));
                if before.error.is_some() {
                    self.recoveries.send_replace(());
                }
            }
            Err(error) => {
                if before.error.is_none() {
                    tracing::warn!("{error}");
                }
                self.view.send_replace(Arc::new(before.outdated(error)));
            }
        }
        result
    }

    /// Waits briefly for the first plan, unless the peer is down. Before that plan, `registers` has only what
    /// the settings state.
    pub(crate) async fn await_plan(&self) {
        if *self.is_planned.borrow() {
            return;
        }
        let planned = async {
            // The peer may have started since it was last polled.
            let is_peer_up = self.view().error.is_none() || self.refresh_view().await.is_ok();
            if is_peer_up {
                drop(self.is_planned.subscribe().wait_for(|is_planned| *is_planned).await);
            }
        };
        tokio::time::timeout(PLAN_WAIT, planned).await.unwrap_or_default();
    }

    pub(crate) async fn publish_note(
        &self,
        channel: &Channel,
        content: NoteContent,
    ) -> Result<(), PeerError> {
        self.publish_again(channel, self.new_note(channel, content)).await
    }

    pub(crate) fn new_note(&self, channel: &Channel, content: NoteContent) -> Note {
        let own_uri = &self.view().uri;
        let unix_ms = self.notes.borrow().next_time(&channel.register, &content, own_uri, now_unix_ms());
        Note { register: channel.register.clone(), unix_ms, is_ended: false, content }
    }

    /// Publishes a note of this bridge as it is.
    pub(crate) async fn publish_again(&self, channel: &Channel, note: Note) -> Result<(), PeerError> {
        self.peer.send(channel, Topic::Notes, &note).await?;
        // The note counts now, and not only when the peer delivers it.
        let view = self.view();
        let now = now_unix_ms();
        let channel = channel.clone();
        let origin = view.uri.clone();
        let entry = NoteEntry { channel, origin, note, published_unix_ms: now, received_unix_ms: now };
        self.notes.send_if_modified(|notes| notes.insert(entry, &view.uri));
        Ok(())
    }

    /// Keeps earlier choices and settings from making a private register public again.
    pub(crate) async fn mark_private(&self, id: &str) -> Result<(), PeerError> {
        if !self.with_planner(|planner| planner.lacks_private_mark(id)) {
            return Ok(());
        }
        self.publish_note(&Channel::open(&pseudonym(id)), NoteContent::Choice(Choice::Unshare)).await
    }

    pub(crate) fn with_planner<T>(&self, work: impl FnOnce(&Planner<'_>) -> T) -> T {
        let view = self.view();
        let records = self.records.borrow();
        let none = BTreeMap::new();
        let settings = &self.config.sharing;
        let records = records.by_id.as_ref().unwrap_or(&none);
        let known_roles = &self.roles.lock().by_id.clone();
        work(&Planner { settings, view: &view, notes: &self.notes.borrow(), records, known_roles })
    }

    #[expect(
        clippy::redundant_closure_for_method_calls,
        reason = "the method is not general over the planner's lifetime"
    )]
    pub(crate) fn plan(&self) -> Vec<Assignment> {
        self.with_planner(|planner| planner.plan())
    }

    fn with_status_inputs<T>(&self, work: impl FnOnce(&StatusInputs<'_>) -> T) -> T {
        let view = self.view();
        let service_error = self.records.borrow().error.clone();
        work(&StatusInputs {
            config: &self.config,
            view: &view,
            notes: &self.notes.borrow(),
            heartbeats: &self.heartbeats.lock(),
            service_error,
            now_unix_ms: now_unix_ms(),
        })
    }

    pub(crate) fn status(&self, register: &SharedRegister) -> RegisterStatus {
        self.with_status_inputs(|inputs| inputs.describe(register))
    }

    pub(crate) fn statuses(&self) -> Vec<RegisterStatus> {
        let registers = self.registers.read().clone();
        registers.iter().map(|register| self.status(register)).collect()
    }

    /// The other installations that claim to be the home of a register.
    pub(crate) fn rivals(&self, id: &str) -> Vec<Rival> {
        self.with_status_inputs(|it| find_rivals(id, it.notes, it.view, it.heartbeats, it.now_unix_ms))
    }

    /// What other bridges offer to this one.
    pub(crate) fn offers(&self) -> Vec<Offer> {
        let view = self.view();
        let registers = self.registers.read().clone();
        offers::list(&self.notes.borrow(), &view, |id, home| {
            registers.iter().map(|register| &register.assignment).any(|it| {
                it.id == id
                    && it.home == home
                    && it.role == Role::Replica
                    && it.activity != Activity::Unsubscribed
            })
        })
    }
}
