//! Why a peer does not start or keep running, and the exit code for that.

use sorcha_cli::console::Failure;
use sorcha_peer_node::assembly::AssemblyError;
use sorcha_peer_node::certificates::sources::CertificateSourceError;
use sorcha_tasks::TaskPanicked;

/// Why a peer does not run. A failed start changes nothing, except possibly the incarnation in the state
/// directory.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    /// An error in the configuration or the certificates.
    #[error("{0}")]
    Configuration(String),
    /// An error of the machine: the store, a port, threads or signals.
    #[error("{0}")]
    Machine(String),
    /// A bug has ended a task that the running peer needs.
    #[error(transparent)]
    Panicked(#[from] TaskPanicked),
}

impl From<CertificateSourceError> for RunError {
    fn from(error: CertificateSourceError) -> Self {
        Self::Configuration(error.to_string())
    }
}

impl From<AssemblyError> for RunError {
    fn from(error: AssemblyError) -> Self {
        Self::Machine(error.to_string())
    }
}

impl From<std::io::Error> for RunError {
    fn from(error: std::io::Error) -> Self {
        AssemblyError::Process(error).into()
    }
}

impl From<RunError> for Failure {
    fn from(error: RunError) -> Self {
        match error {
            RunError::Configuration(message) => Self::Usage(message),
            RunError::Machine(message) => Self::Failed(message),
            RunError::Panicked(panicked) => Self::failed(panicked),
        }
    }
}
