//! A consumer that keeps reading old records again: it picks a partition and an isolation level, begins at the log start
//! or at a time, and reads on for a while.
use std::ops::Range;

use protocol::ErrorCode;

use super::PLACES;
use super::log_checks::Cursor;
use super::user::User;
use super::workloads::{Attempt, Workload};

#[derive(Default)]
pub struct Consumer {
    cursor: Option<Cursor>,
}

impl Workload for Consumer {
    fn pause_ms(&self) -> Range<u64> {
        50..700
    }

    fn step<'a>(&'a mut self, user: &'a mut User) -> Attempt<'a> {
        Box::pin(async move {
            let mut cursor = match self.cursor.take().filter(|_| user.chance.happens(0.75)) {
                Some(cursor) => cursor,
                None => {
                    let (place, is_committed) = (*user.chance.pick(&PLACES), user.chance.happens(0.5));
                    let is_by_time = user.chance.happens(0.5);
                    let next = if is_by_time { user.look_up_time(place).await? } else { user.log_start(place).await? };
                    Cursor { place, next, is_committed }
                }
            };
            let bytes_max = *user.chance.pick(&[1, 2 << 10, 16 << 10]);
            let result = user.fetch(&mut cursor, bytes_max).await;
            self.cursor = (!matches!(result, Err(ErrorCode::OffsetOutOfRange))).then_some(cursor);
            result.map(drop).map_err(|error| format!("a fetch of {cursor:?} gets {error}"))
        })
    }

    fn restart(&mut self) {
        self.cursor = None;
    }
}
