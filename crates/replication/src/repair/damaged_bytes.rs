//! Saves the damaged bytes of a log before they are deleted. One flipped bit costs a whole batch, of which an operator
//! may still read most.
use std::ops::Range;
use std::sync::Arc;

use env::Env;
use env::spawn::run_blocking;
use record::Offset;
use storage::{Log, RepairError};

use super::attempt::STOPPING;

/// Copies the bytes of the faulty ranges that overlap any of `offsets` to `set-aside/`.
pub(crate) async fn set_damage_aside(env: &Env, log: &Arc<Log>, offsets: &[Range<Offset>]) -> Result<(), RepairError> {
    if offsets.is_empty() || log.faulty_ranges().is_empty() {
        return Ok(());
    }

    let (log, offsets) = (log.clone(), offsets.to_vec());
    run_blocking(&*env.spawn, "set damage aside", move || log.set_damage_aside(&offsets)).await.or(Err(STOPPING))?
}

/// Must precede the deletion of the log's files below `end`. Returns below which offset they may be deleted.
pub(crate) async fn set_restored_batches_aside(env: &Env, log: &Arc<Log>, end: Offset) -> Offset {
    let log = log.clone();
    let save = move || log.set_restored_batches_aside(end);
    run_blocking(&*env.spawn, "set damage aside", save).await.unwrap_or(Offset::ZERO)
}

/// Must precede the deletion of a log that has moved or was copied again (blocking). Returns whether it may be deleted.
pub(crate) fn save_before_deletion(log: &Arc<Log>, lost: &[Range<Offset>]) -> bool {
    warn_unless_saved(log, log.set_damage_aside(lost));

    let end = Offset(i64::MAX);
    log.set_restored_batches_aside(end) == end
}

pub(crate) async fn set_damage_aside_for_move(env: &Env, log: &Arc<Log>, offsets: &[Range<Offset>]) {
    warn_unless_saved(log, set_damage_aside(env, log, offsets).await);
}

/// A move must go on without the damaged bytes, since its purpose may be to empty a full or failing disk.
fn warn_unless_saved(log: &Log, saved: Result<(), RepairError>) {
    if let Err(error) = saved {
        tracing::warn!(partition = %log.name(), %error, "the damaged bytes of a replica that moves are not set aside");
    }
}
