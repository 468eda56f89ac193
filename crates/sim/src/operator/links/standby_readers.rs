//! The clients that stay in one cluster. They matter while that is the standby.
use std::collections::BTreeMap;
use std::ops::Range;

use private_api::links::RESERVED_PREFIX;
use protocol::ErrorCode;
use record::{BatchBuilder, Compression, Timestamp};

use super::applications::{Application, Context};
use super::checks::GROUPS;
use super::history::{FIRST_ID_OF_DRILL, KnownRecord, Survival};
use super::{LINK, PLACES, Site};
use crate::operator::tiering::user::{EARLIEST, LATEST};
use crate::operator::tiering::workloads::Attempt;
use crate::operator::write_history::{IDLE, PartitionName};

/// A group that has committed [`IDLE_GROUP_OFFSET`] for the idle partition, and nothing since.
pub const IDLE_GROUP: &str = "auditors";
pub const IDLE_GROUP_OFFSET: i64 = 0;

/// A `read_committed` consumer of all partitions. What it gets from the standby must survive every transition.
#[derive(Default)]
pub struct Reader {
    positions: BTreeMap<PartitionName, i64>,
}

/// Tries to write to the standby, and compares the offsets of its groups with its partitions and its recovery point.
pub struct Prober;

impl Application for Reader {
    fn pause_ms(&self) -> Range<u64> {
        100..600
    }

    fn step<'a>(&'a mut self, context: &'a mut Context) -> Attempt<'a> {
        Box::pin(async move {
            // An error in one partition must not keep the reader from the others.
            let mut result = Ok(());
            for place in PLACES {
                result = result.and(self.read(context, place).await);
            }
            result.map_err(|error| error.to_string())
        })
    }
}

impl Reader {
    async fn read(&mut self, context: &mut Context, place: PartitionName) -> Result<(), ErrorCode> {
        let Context { client, history, event_log } = context;
        let site = client.site;
        let is_standby = || history.state().standby == Some(site);
        if !is_standby() {
            self.positions.remove(&place);
            return Ok(());
        }

        let position = match self.positions.remove(&place) {
            Some(position) => position,
            None => client.list_offset(place, EARLIEST).await?,
        };
        let fetched = client.fetch(place, position, 1 << 20).await?;
        // The end of a drill removes records that were read.
        self.positions.insert(place, fetched.offsets.end.min(fetched.high_watermark));

        for (offset, id) in fetched.records.into_iter().filter(|(_, id)| *id < FIRST_ID_OF_DRILL && is_standby()) {
            history.note_record(site, id, KnownRecord { place, offset, survival: Survival::Mirrored });
            event_log.count("records read on the standby", 1);
        }
        Ok(())
    }
}

impl Application for Prober {
    fn pause_ms(&self) -> Range<u64> {
        100..600
    }

    fn step<'a>(&'a mut self, context: &'a mut Context) -> Attempt<'a> {
        Box::pin(async move {
            let Some(span) = closed_span(context, context.client.site) else { return Ok(()) };
            let finding = probe(context).await.map_err(|error| error.to_string())?;

            if closed_span(context, context.client.site) == Some(span) {
                context.event_log.count("probes of the standby", 1);
                finding.into_iter().for_each(|(kind, details)| context.history.fail(kind, details));
            }
            Ok(())
        })
    }
}

fn closed_span(context: &Context, site: Site) -> Option<u64> {
    let state = context.history.state();
    state.closed_span.filter(|_| state.standby == Some(site))
}

/// The writes do no harm if they arrive after a promotion.
async fn probe(context: &mut Context) -> Result<Option<(&'static str, String)>, ErrorCode> {
    let Context { client, history, .. } = context;
    // The link's reserved group has the high watermarks of the recovery point as its offsets.
    let reserved = format!("{RESERVED_PREFIX}{LINK}");
    let point = client.committed_offsets(&reserved).await?;
    history.state().points.insert(point.clone());
    for (group, place) in GROUPS {
        let Some(offset) = client.committed_offset(group).await? else { continue };
        let end = client.list_offset(place, LATEST).await?;
        let details = format!("{group} has {offset}, {place} ends at {end}, and the point at {:?}", point.get(&place));

        if offset > end {
            return Ok(Some(("an offset is beyond its mirror", details)));
        }
        if point.get(&place).is_some_and(|end| offset > *end) && client.committed_offsets(&reserved).await? == point {
            return Ok(Some(("an offset is beyond its recovery point", details)));
        }
    }

    let mut batch = BatchBuilder::new(Compression::None);
    let id = history.next_id().to_be_bytes();
    batch.append_with_headers(Timestamp(client.client.wall_ms()), None, None, &[(b"id", Some(&id))]);
    if let Ok(offset) = client.produce(IDLE, &batch.build().into(), None).await {
        return Ok(Some(("a mirror takes a record", format!("{IDLE} has appended it at {offset}"))));
    }

    let commit = client.commit_offset(IDLE_GROUP, IDLE, IDLE_GROUP_OFFSET).await;
    Ok(commit.ok().map(|()| ("a held group takes a commit", IDLE_GROUP.to_owned())))
}
