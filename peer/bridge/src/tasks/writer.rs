//! Appends dockets from the peer network to a register in the local Sorcha installation.
//!
//! A replica uses `DocketWriter` to store the home's dockets. A home uses it after a restore from a backup,
//! to put back the dockets that it lost.
//!
//! Dockets can arrive twice or out of order. The writer buffers (*parks*) early ones, and writes each docket
//! once, in order, to Sorcha's Register Service. It then reads the docket back to check that it was stored
//! unchanged.
//!
//! The writer saves no state of its own. On start it asks the Register Service for the register's height, and
//! continues with the first docket that is missing.

use std::sync::atomic::Ordering;
use std::time::Duration;

use super::context::{RegisterContext, TaskError};
use super::parked::ParkedDockets;
use crate::installation::docket::{Docket, DocketError};
use crate::installation::services::Register;
use crate::network::messages::DocketMessage;
use crate::registers::plan::Role;

/// Attempts to write a docket before the error is shown, and the pause between them.
const WRITES_MAX: u32 = 3;
const WRITE_PAUSE: Duration = Duration::from_millis(200);

/// Why the next docket was not written.
#[derive(Debug)]
pub(super) enum Rejection {
    /// It does not match its own hashes.
    Invalid(DocketError),
    /// The docket of this number here is not the one of the chain that is being written.
    Differs(u64),
}

pub(super) struct DocketWriter {
    context: RegisterContext,
    pub(super) has_record: bool,
    /// Number of the next docket, and hash of the one before it.
    pub(super) next: u64,
    pub(super) previous_hash: String,
    /// The height that the record had while dockets before its last one were missing.
    height_over_gap: Option<u64>,
    /// Dockets that arrived early.
    parked: ParkedDockets,
}

impl DocketWriter {
    /// Finds out what the Register Service holds.
    pub(super) async fn open(context: &RegisterContext) -> Result<Self, TaskError> {
        let id = context.id();
        let services = &context.bridge.services;
        let _writing = context.register.writing.lock().await;
        let height = context.record().await?.map(|record| record.height);
        let mut next = height.unwrap_or_default();
        // The height is too low if the Register Service ended between storing a docket and raising the
        // height.
        while height.is_some() && services.docket_hash(id, next).await?.is_some() {
            next += 1;
        }
        // Writing the latest docket again sets the height. A validator that is just writing it does that
        // itself.
        if height.is_some_and(|height| next > height) && context.record().await?.map(|it| it.height) == height
        {
            let latest = services.docket(id, next - 1).await?.ok_or(TaskError::NotStored(next - 1))?;
            services.write_docket(id, &latest).await?;
        }
        // A restore during a write leaves that one docket above a gap.
        let mut height_over_gap = None;
        if next > 1 && services.docket_hash(id, next - 2).await?.is_none() {
            height_over_gap = Some(next);
            next -= 2;
            while next > 0 && services.docket_hash(id, next - 1).await?.is_none() {
                next -= 1;
            }
        }
        let previous_hash = context.hash_at(next).await?.unwrap_or_default();
        Ok(Self {
            context: context.clone(),
            has_record: height.is_some(),
            next,
            previous_hash,
            height_over_gap,
            parked: ParkedDockets::default(),
        })
    }

    /// Whether a register of this height is as the writer has left it.
    pub(super) fn expects_height(&self, height: u64) -> bool {
        height == self.next || Some(height) == self.height_over_gap
    }

    /// Whether dockets wait for earlier ones.
    pub(super) fn has_parked(&self) -> bool {
        !self.parked.is_empty()
    }

    pub(super) fn drop_parked(&mut self) {
        self.parked = ParkedDockets::default();
    }

    /// Takes a docket that has `bytes` as a message, and writes all that are next.
    pub(super) async fn add(
        &mut self,
        message: DocketMessage,
        bytes: usize,
    ) -> Result<Option<Rejection>, TaskError> {
        let context = self.context.clone();
        let _writing = context.register.writing.lock().await;
        if !self.has_record {
            self.create_record(message.register).await?;
        }
        self.parked.add(message.docket, bytes, self.next);
        while let Some(docket) = self.parked.take(self.next) {
            if let Some(rejection) = self.write(&docket).await? {
                if matches!(rejection, Rejection::Differs(_)) {
                    self.drop_parked();
                }
                return Ok(Some(rejection));
            }
        }
        Ok(None)
    }

    async fn create_record(&mut self, at_home: Register) -> Result<(), TaskError> {
        let register = &self.context.register;
        let services = &self.context.bridge.services;
        let tenant_id = register.assignment.organisation.clone().unwrap_or(at_home.tenant_id);
        // The register may have been renamed since this docket was published, so prefer the name that the
        // home announced last.
        let noted = self.context.head_note().map(|head| head.name);
        let name = noted.filter(|name| !name.is_empty()).unwrap_or(at_home.name);
        let record = Register { id: register.id().to_owned(), name, tenant_id, ..at_home };
        let is_created =
            register.assignment.role == Role::Replica && services.create_placeholder(&record).await?;
        if !is_created {
            self.create_without_genesis(&record).await?;
        }
        self.has_record = self.context.record().await?.is_some();
        Ok(())
    }

    /// Creates a register as a user would, while the bridge intercepts the register's genesis transaction.
    async fn create_without_genesis(&self, record: &Register) -> Result<(), TaskError> {
        let register = &self.context.register;
        let services = &self.context.bridge.services;
        register.awaits_genesis.store(true, Ordering::Relaxed);
        let created = services.create_register(record).await;
        let has_missed_genesis = register.awaits_genesis.swap(false, Ordering::Relaxed);
        created?;
        if has_missed_genesis {
            // The genesis transaction went to a real validator, not to this bridge. That validator would seal
            // a first docket of its own within seconds, and the home's dockets would no longer fit.
            services.delete_register(record).await?;
            return Err(TaskError::OtherValidator);
        }
        Ok(())
    }

    async fn write(&mut self, docket: &Docket) -> Result<Option<Rejection>, TaskError> {
        let register = &self.context.register;
        let services = &self.context.bridge.services;
        let number = docket.number;
        let root = match docket.verify(register.id(), None) {
            Ok(root) => root,
            Err(error) => return Ok(Some(Rejection::Invalid(error))),
        };
        if docket.previous_hash.as_deref().unwrap_or_default() != self.previous_hash {
            return Ok(Some(Rejection::Differs(number.saturating_sub(1))));
        }
        for attempt in 1..=WRITES_MAX {
            // The Register Service accepts a gap, and a docket that it has would lower the height.
            if !self.context.record().await?.is_some_and(|record| self.expects_height(record.height)) {
                return Err(TaskError::Moved);
            }
            // The status is not reliable: it may be 201 for a docket that was dropped, and 500 for one that
            // was stored.
            let written = services.write_docket(register.id(), docket).await;
            let (stored, before) =
                tokio::try_join!(services.docket(register.id(), number), self.context.hash_at(number))?;
            if before.as_ref() != Some(&self.previous_hash) {
                return Err(TaskError::Moved);
            }
            match stored {
                Some(stored) if stored.hash != docket.hash => return Ok(Some(Rejection::Differs(number))),
                Some(stored) => {
                    stored.verify(register.id(), None).map_err(TaskError::Altered)?;
                    // The height is set last, so a write that failed may have stored the docket without it.
                    if written.is_ok()
                        || self.context.record().await?.is_some_and(|record| record.height > number)
                    {
                        self.note_written(docket, root.is_none());
                        return Ok(None);
                    }
                }
                None => written?,
            }
            tokio::time::sleep(WRITE_PAUSE * attempt).await;
        }
        Err(TaskError::NotStored(number))
    }

    fn note_written(&mut self, docket: &Docket, is_partly_verified: bool) {
        let register = &self.context.register;
        let mut submissions = register.submissions.lock();
        docket.transaction_ids.iter().for_each(|id| submissions.remove(id));
        drop(submissions);
        register.add_docket(docket.number, docket.transaction_ids.len(), is_partly_verified);
        self.next = docket.number + 1;
        self.previous_hash.clone_from(&docket.hash);
        // Otherwise a restore to the state before this docket would look like no change.
        if let Some(record) = &mut register.observed.lock().record {
            record.height = self.next;
        }
    }
}
