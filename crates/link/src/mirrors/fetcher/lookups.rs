//! The requests between two fetches, which ask the source for what a cursor needs to know before it goes on.
use std::collections::BTreeMap;
use std::time::Duration;

use client::{CallError, Connection, epoch_lookup};
use env::collections::Collect;
use private_api::links::Extent;
use protocol::ErrorCode;
use record::TopicPartition;

use super::Fetcher;
use crate::batch_reads;
use crate::mirrors::cursor::{Cursor, FetchError};
use crate::mirrors::mirror::SourceCompaction;
use crate::mirrors::session::{BACK_PRESSURE_POLL, Entry, Key, Partitions};
use crate::mirrors::start_check;
use crate::source::offsets::{self, Bound, SourcePosition};
use crate::source::{REQUEST_TIMEOUT, catalog};

/// The source pauses the connection after each throttled read.
const THROTTLED_READS_MAX: usize = 3;

impl Fetcher {
    /// `in_doubt` are the partitions whose bounds at the source must decide how they go on.
    pub(super) async fn look_up(
        &self,
        connection: &Connection,
        partitions: &mut Partitions,
        in_doubt: &[Key],
    ) -> Result<(), CallError> {
        self.resolve(connection, partitions, in_doubt).await?;
        self.probe_gaps(connection, partitions).await?;
        self.validate(connection, partitions).await?;
        self.append_held_batches(connection, partitions).await?;
        self.read_configs(partitions).await;
        Ok(())
    }

    async fn resolve(
        &self,
        connection: &Connection,
        partitions: &mut Partitions,
        keys: &[Key],
    ) -> Result<(), CallError> {
        if keys.is_empty() {
            return Ok(());
        }
        let keys = keys.iter().collect_set();
        let positions: Vec<_> = keys.iter().map(|key| partitions.position_of(key)).collect();
        let starts = offsets::list(connection, &positions, Bound::LogStart).await?;
        let ends = offsets::list(connection, &positions, Bound::HighWatermark).await?;

        for (key, (start, end)) in keys.into_iter().zip(starts.into_iter().zip(ends)) {
            let Some(cursor) = partitions.entries.get_mut(key).and_then(|entry| entry.cursor.as_mut()) else {
                continue;
            };
            match start
                .and_then(|start| Ok(start..end?))
                .map_err(FetchError::of_code)
                .and_then(|it| cursor.resolve(self.context(), it))
            {
                Ok(()) => drop(partitions.changed.insert(key.clone())),
                Err(error) => self.handle_error(partitions, key.clone(), error),
            }
        }
        Ok(())
    }

    pub(super) async fn check_starts(
        &self,
        connection: &Connection,
        partitions: &mut Partitions,
    ) -> Result<(), CallError> {
        for (key, error) in start_check::check(connection, partitions, self.context().wall_ms()).await? {
            self.handle_error(partitions, key, error);
        }
        Ok(())
    }

    /// A partition also gets nothing while others fill the responses, so only a request for it alone shows a gap.
    async fn probe_gaps(&self, connection: &Connection, partitions: &mut Partitions) -> Result<(), CallError> {
        for key in std::mem::take(&mut partitions.possible_gaps) {
            let Some(Entry { target, cursor: Some(cursor), .. }) = partitions.entries.get_mut(&key) else { continue };
            let (from, now) = (cursor.fetch_offset(), self.context().now());

            if cursor.may_be_in_gap(now) {
                let position = SourcePosition { topic: &key.0, index: key.1, leader_epoch: target.leader_epoch };
                let read = batch_reads::fetch(connection, position, from.0, Extent::OneBatch, Duration::ZERO).await?;
                let is_empty = read.is_ok_and(|read| read.parts.iter().all(|part| part.is_empty()));
                if let Err(error) = cursor.note_probe(self.context(), is_empty) {
                    self.handle_error(partitions, key, error);
                    continue;
                }
            }
            partitions.changed.extend((cursor.fetch_offset() != from).then(|| key.clone()));
            partitions.unvalidated.extend(cursor.epoch_to_validate().map(|_| key.clone()));
            partitions.possible_gaps.extend(cursor.lacks_batches().then_some(key));
        }
        Ok(())
    }

    async fn validate(&self, connection: &Connection, partitions: &mut Partitions) -> Result<(), CallError> {
        let mut asked = BTreeMap::new();
        for key in std::mem::take(&mut partitions.unvalidated) {
            let Some(Entry { target, cursor: Some(cursor), .. }) = partitions.entries.get(&key) else { continue };
            if let Some(epoch) = cursor.epoch_to_validate() {
                asked.insert(TopicPartition::new(&*key.0, key.1), ((target.leader_epoch, epoch.0), key));
            }
        }
        if asked.is_empty() {
            return Ok(());
        }

        let request = epoch_lookup::request(asked.keys(), |partition| asked[partition].0);
        let response = connection.call_within(&request, epoch_lookup::VERSIONS, REQUEST_TIMEOUT).await?;
        let found = epoch_lookup::results(response);

        for (partition, (_, key)) in asked {
            let Some(Entry { cursor: Some(cursor), .. }) = partitions.entries.get_mut(&key) else { continue };
            let found = found.get(&partition).ok_or(FetchError::Retry);
            match found.and_then(|found| cursor.validate(found, self.context().now())) {
                Ok(()) => partitions.possible_gaps.extend(cursor.lacks_batches().then_some(key)),
                Err(error) => self.handle_error(partitions, key, error),
            }
        }
        Ok(())
    }

    async fn append_held_batches(&self, connection: &Connection, partitions: &mut Partitions) -> Result<(), CallError> {
        for key in std::mem::take(&mut partitions.with_held_batches) {
            let Some(Entry { target, cursor: Some(cursor), .. }) = partitions.entries.get_mut(&key) else { continue };
            if !cursor.holds_batches() {
                continue;
            }

            let position = SourcePosition { topic: &key.0, index: key.1, leader_epoch: target.leader_epoch };
            let appended = match search_transactions(connection, position, cursor).await? {
                Ok(()) => cursor.append_held(self.context()).await,
                Err(error) => Err(error),
            };
            match appended {
                Ok(size_bytes) => {
                    self.count_mirrored(size_bytes as u64);
                    let retry_at = self.context().now() + BACK_PRESSURE_POLL;
                    partitions.delayed.extend(cursor.must_wait().then(|| (key.clone(), retry_at)));
                    partitions.possible_gaps.extend(cursor.lacks_batches().then(|| key.clone()));
                    partitions.changed.insert(key);
                }
                Err(error) => self.handle_error(partitions, key, error),
            }
        }
        Ok(())
    }

    async fn read_configs(&self, partitions: &mut Partitions) {
        let keys = std::mem::take(&mut partitions.without_configs);
        if keys.is_empty() {
            return;
        }
        let names = keys.iter().map(|key| key.0.to_string()).collect_set();
        let told_ms = self.context().wall_ms();
        let described = self.mirrors.source.topic_configs(&names.iter().collect::<Vec<_>>()).await;

        for key in keys {
            match described.as_ref().map(|described| described.get(&*key.0)) {
                Ok(Some(Ok(configs))) => {
                    let told =
                        SourceCompaction { told_ms, delete_retention_ms: catalog::tombstone_lifetime_ms(configs) };
                    partitions.entries[&key].target.mirror.progress.lock().source_compaction = Some(told);
                }
                Ok(Some(Err(reason))) | Err(reason) => {
                    self.handle_error(partitions, key, FetchError::Wait(reason.clone()))
                }
                Ok(None) => self.handle_error(partitions, key, FetchError::Retry),
            }
        }
    }
}

/// A throttled read is repeated, since an error would have the held batches fetched again, which uses up the next quota too.
async fn search_transactions(
    connection: &Connection,
    position: SourcePosition<'_>,
    cursor: &mut Cursor,
) -> Result<Result<(), FetchError>, CallError> {
    let mut throttled_count = 0;
    while let Some((from, extent)) = cursor.next_search() {
        let noted = match batch_reads::fetch(connection, position, from.0, extent, Duration::ZERO).await? {
            Ok(read) => {
                throttled_count = 0;
                cursor.note_search(&read.parts)
            }
            Err(code) if code == ErrorCode::ThrottlingQuotaExceeded.code() && throttled_count < THROTTLED_READS_MAX => {
                throttled_count += 1;
                continue;
            }
            Err(code) => Err(FetchError::of_code(code)),
        };
        if noted.is_err() {
            return Ok(noted);
        }
    }
    Ok(Ok(()))
}
