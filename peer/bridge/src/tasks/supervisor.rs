//! The bridge's reconcile loop. The plan (`registers/plan.rs`) says which Sorcha registers the bridge should
//! share or copy. To match it, the supervisor starts and stops each register's tasks, updates the members of
//! the peer's private registers, and updates the offers to other bridges.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use sorcha_config::RegisterHome;
use sorcha_tasks::mark_essential;
use tokio::sync::Mutex;
use tokio::task::JoinSet;

use super::context::RegisterContext;
use super::{home, replica, tracking};
use crate::bridge::Bridge;
use crate::network::channel::{Channel, Topic, join_peer_names, peer_name, peer_uri};
use crate::network::error::PeerError;
use crate::network::members::set_members;
use crate::network::messages::{Note, NoteContent};
use crate::network::notes::NoteEntry;
use crate::registers::plan::{Assignment, Role};
use crate::registers::roles::KnownRoles;
use crate::registers::shared::{Repair, SharedRegister};

pub(crate) struct Supervisor {
    pub(crate) bridge: Arc<Bridge>,
    /// By register.
    tasks: Mutex<HashMap<String, JoinSet<()>>>,
    /// What this process has last written to its file.
    stored_roles: Mutex<KnownRoles>,
    /// Held while a command or the settings change what is shared.
    pub(crate) changing: Mutex<()>,
}

impl Supervisor {
    pub(crate) fn new(bridge: Arc<Bridge>) -> Self {
        Self { bridge, tasks: Mutex::default(), stored_roles: Mutex::default(), changing: Mutex::default() }
    }

    pub(super) async fn run(self: Arc<Self>) {
        let mut views = self.bridge.view.subscribe();
        let mut notes = self.bridge.notes.subscribe();
        drop(notes.wait_for(|notes| notes.is_loaded).await);
        loop {
            let changing = self.changing.lock().await;
            self.reconcile().await;
            self.apply_stated_members().await;
            drop(changing);
            // The view changes every second, which also brings the latest notes and records in.
            drop(views.changed().await);
        }
    }

    /// Starts and stops tasks as the plan says now. The caller holds `changing`.
    pub(crate) async fn reconcile(&self) {
        let bridge = &self.bridge;
        let mut tasks = self.tasks.lock().await;
        let is_complete = bridge.notes.borrow().is_complete;
        let plan = bridge.plan();
        // Before any task can create a copy.
        let stored = self.store_roles(&plan, is_complete).await;
        let before = bridge.registers.read().clone();
        let (kept, ended): (Vec<_>, Vec<_>) =
            before.into_iter().partition(|it| plan.contains(&it.assignment));
        for register in &ended {
            if let Some(mut running) = tasks.remove(register.id()) {
                running.shutdown().await;
            }
        }
        let registers = plan.into_iter().map(|assignment| {
            kept.iter().find(|it| it.assignment == assignment).cloned().unwrap_or_else(|| {
                let register = Arc::new(SharedRegister::new(assignment));
                if let Some(before) = ended.iter().find(|before| before.id() == register.id()) {
                    take_over(before, &register);
                }
                tasks.insert(register.id().to_owned(), start(bridge, &register));
                register
            })
        });
        let registers: Vec<_> = registers.collect();
        for register in &registers {
            register.warn_of("state", stored.clone());
        }
        *bridge.registers.write() = registers;
        bridge.is_planned.send_replace(true);
        if is_complete && !bridge.is_plan_complete.send_replace(true) {
            let registers = bridge.registers.read();
            let homes = registers.iter().filter(|register| register.assignment.role == Role::Home);
            homes.for_each(|register| register.request_repair(Repair::Search));
        }
        for register in ended {
            self.delete_cursors(&register.assignment).await;
        }
        self.mark_private_registers().await;
        self.end_notes().await;
    }

    /// Remembers the roles of a plan for the next start. The error is a warning for the user.
    async fn store_roles(&self, plan: &[Assignment], is_complete: bool) -> Result<(), String> {
        let bridge = &self.bridge;
        let view = self.bridge.view();
        let mut roles = bridge.roles.lock().clone();
        roles.update(&view.uri, plan, bridge.records.borrow().by_id.as_ref());
        roles.is_complete |= is_complete;
        bridge.roles.lock().clone_from(&roles);
        let mut stored = self.stored_roles.lock().await;
        if *stored != roles {
            tokio::task::block_in_place(|| roles.store(&KnownRoles::path(&bridge.config))).map_err(|error| {
                format!(
                    "cannot write to {} ({error}), so after a restart without its peer the bridge may mistake an own register for a copy: set state.directory to a writable directory",
                    bridge.config.state.directory.display()
                )
            })?;
            *stored = roles;
        }
        Ok(())
    }

    async fn mark_private_registers(&self) {
        let bridge = &self.bridge;
        let registers = self.bridge.registers.read().clone();
        let is_private = |it: &Assignment| {
            it.role == Role::Home && it.channel().is_some_and(Channel::is_private)
                || bridge.config.sharing.members().any(|member| member.id == it.id)
        };
        for register in registers.iter().filter(|register| is_private(&register.assignment)) {
            let marked = bridge.mark_private(register.id()).await;
            register.warn_of(
                "mark",
                marked.map_err(|error| format!("cannot record that the register is private, so it could become public if the peer loses its disk: {error}")),
            );
        }
    }

    /// A cursor that nothing reads falls behind, and would raise the peer's alert.
    async fn delete_cursors(&self, ended: &Assignment) {
        let Some(channel) = ended.channel() else { return };
        let now = self.bridge.register(&ended.id);
        let role_now = now.filter(|it| it.assignment.channel() == Some(channel)).map(|it| it.assignment.role);
        let unused: &[&str] = match (ended.role, role_now) {
            (Role::Replica, None | Some(Role::Home)) => &[replica::CURSOR],
            // Another home now serves the same open labels.
            (Role::Home, Some(Role::Replica)) => &home::CURSORS,
            _ => &[],
        };
        for task in unused {
            drop(self.bridge.peer.delete_cursor(channel.cursor(task)).await);
        }
    }

    /// Withdraws this bridge's offers and reports for what it no longer shares or copies.
    async fn end_notes(&self) {
        let bridge = &self.bridge;
        let view = self.bridge.view();
        if !view.is_settled() || bridge.records.borrow().by_id.is_none() {
            return;
        }
        let registers = bridge.registers.read().clone();
        let is_outdated = |entry: &&NoteEntry| {
            let is_active = || {
                let register = registers.iter().find(|it| it.id() == entry.note.register);
                let active = register.and_then(|it| Some((it.assignment.role, it.assignment.channel()?)));
                match entry.note.content {
                    NoteContent::Choice(_) => true,
                    NoteContent::Head(_) => active == Some((Role::Home, &entry.channel)),
                    NoteContent::Progress(_) => active == Some((Role::Replica, &entry.channel)),
                    NoteContent::Claim(_) => matches!(active, Some((Role::Home, _))),
                }
            };
            view.may_republish(entry) && !entry.note.is_ended && !is_active()
        };
        let outdated: Vec<NoteEntry> = bridge.notes.borrow().all().filter(is_outdated).cloned().collect();
        for NoteEntry { channel, mut note, .. } in outdated {
            // The note is published again and again, also for a register that has become private.
            if let NoteContent::Head(head) = &mut note.content {
                head.name = String::new();
                head.description = None;
            }
            // It keeps its time, up to which the dockets were searched.
            let ended = Note { is_ended: true, unix_ms: note.unix_ms + 1, ..note };
            if let Err(error) = bridge.publish_again(&channel, ended).await {
                tracing::debug!("cannot announce that a register is no longer shared or copied: {error}");
            }
        }
    }

    /// Gives the registers of `share.with` and `share.readers` these members.
    async fn apply_stated_members(&self) {
        let settings = &self.bridge.config.sharing;
        let view = self.bridge.view();
        // A peer with a new disk would create its private registers a second time.
        if !view.is_caught_up() {
            return;
        }
        for id in settings.members().map(|member| &member.id).collect::<BTreeSet<_>>() {
            let uris = |list: &[RegisterHome]| -> BTreeSet<String> {
                let of_register = list.iter().filter(|member| member.id == *id);
                of_register
                    .map(|member| peer_uri(&member.peer, &view.uri))
                    .filter(|uri| *uri != view.uri)
                    .collect()
            };
            let writers = uris(&settings.writers);
            let share = view.shares.get(&Channel::private(id, &view.uri));
            let readers = &uris(&settings.readers) - &writers;
            let Some(register) = self.bridge.register(id) else { continue };
            let unknown = writers.iter().chain(&readers).find(|uri| view.peer(uri).is_none());
            let warning = unknown.map(|uri| {
                format!("no peer {} is known at the moment: check its name", peer_name(uri, &view.uri))
            });
            register.warn_of("members", warning.map_or(Ok(()), Err));
            let apply = async {
                if share.is_none_or(|share| share.writers != writers || share.readers != readers) {
                    set_members(self.bridge.peer.client().await?, id, &view.uri, &writers, &readers).await?;
                }
                Ok::<_, PeerError>(())
            };
            match apply.await {
                Ok(()) => register.clear_error("members"),
                Err(error) => {
                    let former = share
                        .map_or_default(|share| &(&share.writers | &share.readers) - &(&writers | &readers));
                    register.set_error("members", &describe_failure(id, &view.uri, &former, &error));
                }
            }
        }
    }
}

/// Why stated members could not be set. `former`: the members that are no longer stated.
fn describe_failure(id: &str, own_uri: &str, former: &BTreeSet<String>, error: &PeerError) -> String {
    let names = join_peer_names(former, own_uri);
    let effect = if names.is_empty() {
        names
    } else {
        format!(", and nothing is published until {names} is removed from its members")
    };
    let label = Channel::private(id, own_uri).label(Topic::Dockets);
    let dockets = label.rsplit('/').next().unwrap_or_default();
    format!(
        "its members cannot be set{effect}: {error}. Its private registers are {dockets}, .notes and .submissions"
    )
}

/// Keeps what a register's new state could not find out by itself while it is inactive.
fn take_over(before: &SharedRegister, register: &SharedRegister) {
    let observed = before.observed.lock().clone();
    register.set_record(observed.record.as_ref());
    register.observed.lock().next = observed.next;
    tracking::carry_over(before, register);
}

fn start(bridge: &Arc<Bridge>, register: &Arc<SharedRegister>) -> JoinSet<()> {
    let Assignment { id, home, role, activity, .. } = &register.assignment;
    tracing::info!(register = id, home, ?role, ?activity, "shared");
    let mut tasks = JoinSet::new();
    let channel = register.assignment.channel().cloned().unwrap_or_else(|| Channel::open(id));
    let context = RegisterContext { bridge: Arc::clone(bridge), register: Arc::clone(register), channel };
    tasks.spawn(mark_essential("submission tracking", tracking::read_back_once_caught_up(context.clone())));
    if register.assignment.channel().is_some() {
        match role {
            Role::Home => home::start(&mut tasks, context),
            Role::Replica => replica::start(&mut tasks, context),
        }
    }
    tasks
}
