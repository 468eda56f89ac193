//! Reads a cluster, and checks it against the history and against the other cluster.
use std::collections::BTreeMap;

use private_api::links::LinkStatus;

use super::history::{FIRST_ID_OF_DRILL, HistoryState, KnownRecord, Survival};
use super::log_copy::LogCopy;
use super::plan::Feature;
use super::processor::PROCESSORS;
use super::producer::PLAIN_GROUP;
use super::schema_writer::check_schema;
use super::site_client::SiteClient;
use super::standby_readers::IDLE_GROUP;
use super::{INPUT, LATE, LINK, PLACES, PLAIN, Scenario, Site, TABLE, WAIT_MAX};
use crate::operator::write_history::{COMPACTED, IDLE, PartitionName};
use crate::operator::{Failure, within};

/// Each group with the one partition that it reads.
pub const GROUPS: [(&str, PartitionName); 4] = [PROCESSORS[0], PROCESSORS[1], (PLAIN_GROUP, PLAIN), (IDLE_GROUP, IDLE)];

/// The logs and the group offsets of a cluster in which no transaction is open.
struct ClusterCopy {
    logs: BTreeMap<PartitionName, LogCopy>,
    offsets: BTreeMap<&'static str, Option<i64>>,
}

impl Scenario {
    /// Checks a cluster in which no application works. It must have all that is known to survive at least as `required`.
    pub(super) async fn check_cluster(&mut self, site: Site, required: Survival) -> Result<(), Failure> {
        let copy = self.read_cluster(site).await?;
        let schemas = {
            let state = self.history.state();
            copy.check_records(&state, required)?;
            copy.check_transactions(&state)?;
            state.schemas.clone()
        };

        let mut client = self.client(site);
        for (id, (schema, _)) in schemas.into_iter().filter(|(_, (_, survival))| *survival >= required) {
            within!(self, WAIT_MAX, check_schema(&mut client, id, schema).await)
                .map_err(|why| Failure::new("a schema is lost", why))?;
        }
        Ok(())
    }

    /// Waits until each application has worked in the active cluster, pauses them, and checks that cluster.
    pub(super) async fn check_applications(&mut self) -> Result<(), Failure> {
        self.applications.resume();
        within!(self, WAIT_MAX, self.applications.check_worked())
            .map_err(|why| Failure::new("an application does not go on", why))?;
        self.pause_applications().await?;

        self.check_cluster(self.active, Survival::Acknowledged).await?;
        let copy = self.read_cluster(self.active).await?;
        let mut state = self.history.state();
        copy.check_points(&state)?;
        state.points.clear();
        copy.check_positions(&state)
    }

    pub(super) async fn pause_applications(&mut self) -> Result<(), Failure> {
        self.applications.pause();
        within!(self, WAIT_MAX, self.applications.check_idle())
            .map_err(|why| Failure::new("an application does not finish", why))
    }

    /// Waits until the standby equals the active cluster.
    pub(super) async fn check_caught_up(&mut self) -> Result<(), Failure> {
        self.until_in_point().await?;
        self.check_applications().await?;

        within!(self, WAIT_MAX, self.compare_clusters().await)
            .map_err(|why| Failure::new("a mirror differs from its source", why))?;
        self.until_in_point().await?;

        // Each of the hundreds of tiny objects would cost three round trips, and the clusters were just compared.
        let is_slow = self.plan.has(Feature::Tiering) && self.plan.has(Feature::Distance);
        let topics = self.client(self.standby()).link_status().await.map(|status| status.topics).unwrap_or_default();
        let depth = if is_slow && topics.iter().all(|it| it.needs_verification.is_none()) { "" } else { " --deep" };
        self.command(self.standby(), &format!("link verify {LINK}{depth}")).await?;
        self.history.state().change_survival(Survival::Acknowledged, Survival::Mirrored);

        self.note("the link has caught up", "");
        self.applications.resume();
        Ok(())
    }

    pub(super) async fn check_health(&mut self) -> Result<(), Failure> {
        self.pause_applications().await?;
        for site in Site::BOTH {
            self.operators[site as usize].until_healthy().await?;
            if self.plan.has_tables() {
                self.command(site, &format!("table flush {TABLE}")).await?;
            }
            within!(self, WAIT_MAX, self.attempt(site, "cluster health").await.or_else(excuse_set_aside))
                .map_err(|output| Failure::new("health fails without a fault", format!("{site:?}: {output}")))?;
            self.operators[site as usize].compare_replicas()?;
            self.hosts(site).check_cluster_ids()?;
        }

        let mut client = self.client(self.standby());
        within!(self, WAIT_MAX, client.link_status().await.and_then(check_no_problem))
            .map_err(|why| Failure::new("the link has a problem without a fault", why))
    }

    pub(super) async fn compare_clusters(&mut self) -> Result<(), String> {
        let mirror = ClusterCopy::read(&mut self.client(self.standby())).await?;
        let source = ClusterCopy::read(&mut self.client(self.active)).await?;
        mirror.compare(&source)
    }

    async fn read_cluster(&mut self, site: Site) -> Result<ClusterCopy, Failure> {
        let mut client = self.client(site);
        within!(self, WAIT_MAX, ClusterCopy::read(&mut client).await)
            .map_err(|why| Failure::new("a cluster cannot be read to its end", format!("{site:?}: {why}")))
    }
}

/// Health warns of the records that a failover, a drill or a reversal has set aside, until the operator removes them.
fn excuse_set_aside(output: String) -> Result<(), String> {
    let findings: Vec<&str> =
        output.lines().filter(|it| it.starts_with("error") || it.starts_with("warning")).collect();
    let is_excused = !findings.is_empty() && findings.iter().all(|line| line.contains("[records-set-aside]"));
    if is_excused { Ok(()) } else { Err(output) }
}

/// The prober is a producer that waits at a mirror.
fn check_no_problem(status: LinkStatus) -> Result<(), String> {
    status.problems.into_iter().find(|problem| !problem.starts_with("producers wait")).map_or(Ok(()), Err)
}

impl ClusterCopy {
    async fn read(client: &mut SiteClient) -> Result<Self, String> {
        let mut copy = Self { logs: BTreeMap::new(), offsets: BTreeMap::new() };
        for (group, _) in GROUPS {
            let offset = client.committed_offset(group).await.map_err(|error| format!("{group}: {error}"))?;
            copy.offsets.insert(group, offset);
        }
        for place in PLACES {
            if place != LATE || client.partition(LATE).is_ok() {
                copy.logs.insert(place, client.read_log(place).await?);
            }
        }

        // A transaction whose processor has given up may have been committed in between.
        for (group, _) in GROUPS {
            if client.committed_offset(group).await != Ok(copy.offsets[group]) {
                return Err(format!("the offset of {group} is not stable"));
            }
        }
        Ok(copy)
    }

    fn compare(&self, source: &Self) -> Result<(), String> {
        for (place, original) in &source.logs {
            let mirror = self.logs.get(place).ok_or_else(|| format!("{place} has no mirror"))?;
            mirror.compare(original, *place == COMPACTED).map_err(|why| format!("{place}: {why}"))?;
        }
        match self.offsets == source.offsets {
            true => Ok(()),
            false => {
                Err(format!("the standby has the offsets {:?}, and the source {:?}", self.offsets, source.offsets))
            }
        }
    }

    /// The offset of each committed record by its id.
    fn index(&self) -> Result<BTreeMap<u64, i64>, Failure> {
        let mut index = BTreeMap::new();
        for (place, log) in &self.logs {
            for (offset, id) in &log.records {
                if *id >= FIRST_ID_OF_DRILL {
                    return Err(Failure::new("a record of a drill remains", format!("{place} has it at {offset}")));
                }
                if let Some(first) = index.insert(*id, *offset) {
                    let details = format!("{place} has record {id} at {first} and at {offset}");
                    return Err(Failure::new("a record is written twice", details));
                }
            }
        }
        Ok(index)
    }

    /// Whether the record is at its offset, unless compaction or a purge may have removed it.
    fn has_record(&self, id: u64, known: &KnownRecord, history: &HistoryState) -> bool {
        self.logs.get(&known.place).is_some_and(|log| match log.records.get(&known.offset) {
            Some(found) => *found == id,
            None if known.place == COMPACTED => log.has_key_from(known.offset, id),
            None => known.place == INPUT && known.offset < history.purged_below,
        })
    }

    fn check_records(&self, history: &HistoryState, required: Survival) -> Result<(), Failure> {
        for (id, known) in history.records.iter().filter(|(_, known)| known.survival >= required) {
            if !self.has_record(*id, known, history) {
                let kind = match known.survival {
                    Survival::Mirrored => "a record that the standby has served is lost",
                    _ => "an acknowledged record is lost",
                };
                let offsets = self.logs.get(&known.place).map(|log| &log.offsets);
                return Err(Failure::new(kind, format!("record {id} is {known:?}, and the log has {offsets:?}")));
            }
        }
        Ok(())
    }

    /// The committed transactions of a processor must have consumed its input exactly once, up to its group's offset.
    fn check_transactions(&self, history: &HistoryState) -> Result<(), Failure> {
        let index = self.index()?;
        for (group, input) in PROCESSORS {
            let log = &self.logs[&input];
            let mut consumed_end = (history.torn_below == 0).then_some(0);

            for (id, transaction) in history.transactions.iter().filter(|(_, it)| it.group == group) {
                let offsets: Vec<_> = transaction.outputs.iter().map(|(at, record)| (at, index.get(record))).collect();
                if offsets.iter().all(|(_, offset)| offset.is_none()) {
                    continue;
                }
                let range = transaction.input_offsets.clone();
                let fail = |kind| {
                    let details = format!("transaction {id} of {group} has read {range:?} after {consumed_end:?}");
                    Err(Failure::new(kind, format!("{details}, and has the outputs {offsets:?}")))
                };
                let Some(written) = &transaction.written_before_commit else {
                    return fail("an aborted transaction is read as committed");
                };
                if *id < history.torn_below {
                    continue;
                }

                let is_whole = written.iter().all(|(record, known)| self.has_record(*record, known, history));
                let purged_below = if input == INPUT { history.purged_below } else { 0 };
                let kept = purged_below.clamp(range.start, range.end)..range.end;
                match () {
                    () if !is_whole => return fail("a transaction is torn"),
                    () if consumed_end.is_some_and(|end| end != range.start) => {
                        return fail("an input is not processed exactly once");
                    }
                    () if !transaction.inputs.range(kept.clone()).eq(log.records.range(kept.clone())) => {
                        return fail("an output was made from an input that is lost");
                    }
                    () => consumed_end = Some(range.end),
                }
            }

            let offset = self.offsets[group].unwrap_or(0);
            let details = format!("{group} has the offset {offset}, and {input} has {:?}", log.offsets);
            match consumed_end {
                Some(end) if end != offset => {
                    let details = format!("{details}, and its output was made from the records below {end}");
                    return Err(Failure::new("an offset does not match its output", details));
                }
                Some(_) if offset < log.offsets.start => {
                    return Err(Failure::new("an input is deleted before it is processed", details));
                }
                _ => {}
            }
        }

        for (group, place) in GROUPS {
            let end = self.logs[&place].offsets.end;
            if let Some(offset) = self.offsets[group].filter(|offset| *offset > end) {
                let details = format!("{group} has {offset}, and {place} ends at {end}");
                return Err(Failure::new("an offset is beyond its partition", details));
            }
        }
        Ok(())
    }

    /// A failover to any of the recovery points must have left each transaction whole or absent. Only a few of them get one.
    fn check_points(&self, history: &HistoryState) -> Result<(), Failure> {
        for (id, transaction) in history.transactions.range(history.torn_below..) {
            let marker_of = |(record, known): &(u64, KnownRecord)| {
                let log = self.logs.get(&known.place).filter(|log| log.records.get(&known.offset) == Some(record))?;
                Some((known.place, log.commit_marker_after(transaction.producer_id, known.offset)?))
            };
            let markers: Vec<_> = transaction.written_before_commit.iter().flatten().filter_map(marker_of).collect();

            for point in &history.points {
                let is_below = |(place, marker): &(PartitionName, i64)| Some(marker < point.get(place)?);
                let sides: Vec<bool> = markers.iter().filter_map(is_below).collect();
                if sides.contains(&true) && sides.contains(&false) {
                    let details = format!("transaction {id} has the markers {markers:?}, and the point is {point:?}");
                    return Err(Failure::new("a recovery point tears a transaction", details));
                }
            }
        }
        Ok(())
    }

    /// Checks the consumers and the plain group, which must have worked in this cluster.
    fn check_positions(&self, history: &HistoryState) -> Result<(), Failure> {
        for (place, (position, consumed)) in &history.consumed {
            // It may have more: a failover aborts the transactions that the source has committed after the point.
            let mut expected = self.logs[place].records.range(..position);
            if let Some((offset, id)) = expected.find(|(offset, id)| consumed.get(offset) != Some(id)) {
                let details = format!("it is at {position} of {place}, and lacks the record {id} at {offset}");
                return Err(Failure::new("a consumer skips records", details));
            }
        }

        let found = self.offsets[PLAIN_GROUP];
        let is_explained = found.is_some_and(|offset| history.unknown_commits.contains(&offset));
        match history.plain_commit {
            Some(offset) if found != Some(offset) && !is_explained => {
                Err(Failure::new("a committed offset is lost", format!("{PLAIN_GROUP} has {found:?}, not {offset}")))
            }
            _ => Ok(()),
        }
    }
}
