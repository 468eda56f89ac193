//! An idempotent producer. It keeps its producer id and its sequence numbers when it moves to the other cluster, and sends
//! each batch until that is acknowledged.
use std::ops::Range;

use bytes::Bytes;
use protocol::ErrorCode;

use super::PLAIN;
use super::applications::{Application, Context};
use super::history::{KnownRecord, Survival};
use super::site_client::ProducerSession;
use crate::operator::tiering::workloads::Attempt;
use crate::operator::write_history::PartitionName;

/// The group that commits the end of [`PLAIN`] without a transaction.
pub const PLAIN_GROUP: &str = "readers";

pub struct Producer {
    places: Vec<PartitionName>,
    kind: ProducerKind,
    session: Option<ProducerSession>,
    /// The batch that is not acknowledged yet, with the ids of its records.
    pending: Option<(PartitionName, Vec<u64>, Bytes)>,
}

#[derive(Clone, Copy, Eq, PartialEq)]
pub enum ProducerKind {
    /// It keeps one producer id, and commits each acknowledged offset of [`PLAIN`] for [`PLAIN_GROUP`].
    Lasting,
    /// It often takes a new producer id.
    Restarting,
}

impl Application for Producer {
    fn pause_ms(&self) -> Range<u64> {
        10..300
    }

    fn step<'a>(&'a mut self, context: &'a mut Context) -> Attempt<'a> {
        Box::pin(async move { self.write(context).await.map_err(|error| error.to_string()) })
    }

    fn is_finished(&self) -> bool {
        self.pending.is_none()
    }
}

impl Producer {
    pub fn new(places: &[PartitionName], kind: ProducerKind) -> Self {
        Self { places: places.to_vec(), kind, session: None, pending: None }
    }

    async fn write(&mut self, context: &mut Context) -> Result<(), ErrorCode> {
        let Context { client, history, event_log } = context;
        if self.kind == ProducerKind::Restarting && self.pending.is_none() && client.chance.happens(0.1) {
            self.session = None;
        }
        let session = match &mut self.session {
            Some(session) => session,
            empty => empty.insert(client.begin_session(None).await?),
        };
        let (place, ids, batch) = self.pending.get_or_insert_with(|| {
            let place = *client.chance.pick(&self.places);
            let ids: Vec<u64> = (0..client.chance.in_range(1..4)).map(|_| history.next_id()).collect();
            let batch = client.build_batch(session, place, &ids);
            (place, ids, batch)
        });
        let place = *place;

        let base_offset = client.produce(place, batch, None).await.inspect_err(|error| {
            if !error.is_retriable() {
                let details = format!("producer {} gets {error} from {place} in {:?}", session.id, client.site);
                history.fail("an idempotent producer has a fatal error", details);
            }
        })?;
        let end = base_offset + ids.len() as i64;
        for (offset, id) in (base_offset..).zip(ids) {
            history.note_record(client.site, *id, KnownRecord { place, offset, survival: Survival::Acknowledged });
        }
        self.pending = None;
        event_log.count("batches acknowledged", 1);

        if self.kind == ProducerKind::Lasting && place == PLAIN {
            history.state().unknown_commits.insert(end);
            client.commit_offset(PLAIN_GROUP, PLAIN, end).await?;
            if !history.is_lost(client.site) {
                let mut state = history.state();
                state.unknown_commits.remove(&end);
                state.plain_commit = Some(end);
            }
        }
        Ok(())
    }
}
