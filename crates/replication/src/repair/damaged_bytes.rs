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
    for segment in log.damaged_segments() {
        let mut ranges = segment.faulty_ranges();
        ranges.retain(|range| offsets.iter().any(|it| it.start < range.end && range.start < it.end));
        if !ranges.is_empty() {
            let save = move || segment.set_damage_aside(&ranges);
            run_blocking(&*env.spawn, "set damage aside", save).await.or(Err(STOPPING))??;
        }
    }
    Ok(())
}

/// A move must go on without the copy, since its purpose may be to empty a full or failing disk.
pub(crate) async fn set_damage_aside_for_move(env: &Env, log: &Arc<Log>, offsets: &[Range<Offset>]) {
    if let Err(error) = set_damage_aside(env, log, offsets).await {
        tracing::warn!(partition = %log.name(), %error, "the damaged bytes of a replica that moves are not set aside");
    }
}
