//! Records the queries that change something in the audit log, each under the Kafka API that is most like it.
use data_plane::pending_audit_event::PendingChange;
use data_plane::request_context::Call;
use data_plane::resource_descriptions::Subjects;
use protocol::ApiKey;

use super::refusal::Refusal;

/// Makes the change, and records it with its outcome.
pub(super) async fn audited<T>(
    call: &Call,
    api: ApiKey,
    subjects: Subjects,
    change: impl Future<Output = Result<T, Refusal>>,
) -> Result<T, Refusal> {
    let pending = pending_change(call, api, subjects);
    let result = change.await;
    if let Some(pending) = pending {
        pending.answered(result.as_ref().err().map(|Refusal(error)| error.code).as_slice());
    }
    result
}

/// Records a change that has been made.
pub(super) fn record(call: &Call, api: ApiKey, subjects: Subjects) {
    if let Some(pending) = pending_change(call, api, subjects) {
        pending.answered(&[]);
    }
}

fn pending_change(call: &Call, api: ApiKey, subjects: Subjects) -> Option<PendingChange> {
    let audit = call.broker.audit.as_ref().filter(|_| !subjects.0.is_empty())?;
    Some(PendingChange::new(audit, &call.peer.principal, call.peer.address.ip(), api, subjects))
}
