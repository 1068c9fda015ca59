//! Turns errors of the API server into messages and exit codes.

use kube::client::UpgradeConnectionError;
use sorcha_cli::Failure;
use sorcha_operator_services::error_chain;

pub(super) fn api_failure(what: &str, error: &kube::Error) -> Failure {
    match error {
        kube::Error::Api(status) if status.is_forbidden() => Failure::Refused(format!(
            "{what}: {}; ask your cluster administrator for this permission",
            status.message
        )),
        kube::Error::Api(status) if status.code == 401 => Failure::Refused(format!(
            "{what}: the API server rejected your credentials: log in again, or choose another --context"
        )),
        kube::Error::Api(status) => Failure::Refused(format!("{what}: {}", status.message)),
        kube::Error::UpgradeConnection(UpgradeConnectionError::ProtocolSwitch(code)) => match code.as_u16() {
            403 => Failure::Refused(format!(
                "{what}: permission denied; ask your cluster administrator for `create` on pods/portforward"
            )),
            404 => Failure::Unreachable(format!("{what}: there is no such pod any more")),
            _ => Failure::Unreachable(format!(
                "{what}: the node of the pod does not answer (the API server says {code})"
            )),
        },
        error => Failure::Unreachable(format!(
            "{what}: the API server cannot be reached: {}; look at `kubectl cluster-info`, or choose another --context",
            error_chain(error)
        )),
    }
}
