//! The result of authenticating an application, and whether it still holds while a stream is open.

use std::fmt;
use std::sync::Arc;

use sorcha_peer_core::shared_key::SharedKey;
use tokio::sync::{Mutex, watch};

use crate::auth::application_table::{ApplicationTable, Authenticated};
use crate::auth::applications_file::{ApplicationsFile, REREAD_AFTER};
use crate::auth::refusal::{PORT_LIST, TokenRefusal};
use crate::error::{ApiError, ErrorKind};

/// Where the applications of an API come from.
#[derive(Debug, Clone)]
pub(crate) enum ApplicationSource {
    /// `listen.applicationsFile`, for the local API and the admin port.
    File(Arc<ApplicationsFile>),
    /// `applications.yaml`, for the port for applications.
    Port(watch::Sender<Arc<ApplicationTable>>),
}

impl ApplicationSource {
    async fn table(&self) -> Arc<ApplicationTable> {
        match self {
            Self::File(file) => file.table().await,
            Self::Port(tables) => Arc::clone(&tables.borrow()),
        }
    }

    /// `token` is cleaned. Callers with the same `turn` have one place in the queue for checks of signatures.
    pub(crate) async fn authenticate(&self, token: &str, turn: &Mutex<()>) -> Result<Grant, TokenRefusal> {
        let table = self.table().await;
        let caller = table.authenticate(token, turn).await?;
        Ok(Grant { caller, token: Some(token.into()), table, source: self.clone() })
    }
}

/// An application as it was listed when its request began.
#[derive(Clone)]
pub(crate) struct Grant {
    pub(crate) caller: Authenticated,
    /// `None`: the grant lasts as long as the application is unchanged.
    token: Option<Box<str>>,
    table: Arc<ApplicationTable>,
    source: ApplicationSource,
}

impl fmt::Debug for Grant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Grant").field("application", &self.caller.application.name).finish_non_exhaustive()
    }
}

impl Grant {
    pub(super) fn is_on_application_port(&self) -> bool {
        matches!(self.source, ApplicationSource::Port(_))
    }

    /// Where a person changes the application.
    pub(super) fn listed_in(&self) -> &'static str {
        if self.is_on_application_port() { PORT_LIST } else { "listen.applicationsFile" }
    }

    /// `None` unless the caller's idempotency keys count at all serving peers.
    pub(super) fn shared_key(&self, key: &str) -> Option<SharedKey> {
        let ApplicationSource::Port(tables) = &self.source else { return None };
        // A stream follows changes of the serving peers.
        let latest = tables.borrow();
        let name = &self.caller.application.name;
        let table = if latest.application(name).is_some() { &latest } else { &self.table };
        table.shared_key(name, key)
    }

    pub(super) fn without_token(&self) -> Self {
        Self { token: None, ..self.clone() }
    }

    /// Fails if the token has expired, or a new request with it would not get the same rights. The error is
    /// one that clients retry.
    pub(super) async fn check_unchanged(&self) -> Result<(), ApiError> {
        let name = &self.caller.application.name;
        let message = if self.token.is_some() && self.caller.has_expired() {
            format!("the token of application '{name}' has expired: open the stream again with a new one")
        } else if !self.holds_in(&self.source.table().await).await {
            format!("application '{name}' has changed in {}: open the stream again", self.listed_in())
        } else {
            return Ok(());
        };
        Err(ApiError::new(ErrorKind::Unavailable, message))
    }

    async fn holds_in(&self, table: &Arc<ApplicationTable>) -> bool {
        if Arc::ptr_eq(table, &self.table) {
            return true;
        }
        let application = self.caller.application.as_ref();
        if table.application(&application.name) != Some(application) {
            return false;
        }
        let Some(token) = &self.token else { return true };
        // The token may have been given to another application.
        let caller = table.authenticate(token, &Mutex::new(())).await;
        caller.is_ok_and(|caller| caller.application.name == application.name)
    }

    /// Waits until [`Self::check_unchanged`] fails.
    pub(super) async fn changed(&self) -> ApiError {
        let mut tables = match &self.source {
            ApplicationSource::File(_) => None,
            ApplicationSource::Port(tables) => Some(tables.subscribe()),
        };
        loop {
            match &mut tables {
                // The grant has a sender, so the channel stays open.
                Some(tables) => drop(tokio::time::timeout(REREAD_AFTER, tables.changed()).await),
                None => tokio::time::sleep(REREAD_AFTER).await,
            }
            if let Err(error) = self.check_unchanged().await {
                return error;
            }
        }
    }
}
