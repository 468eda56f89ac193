//! Follows the manual if a claim has left a compacted log in conflict: the log is kept, and the bucket's records return as
//! another topic. Each expected record must then be in one of the two.
use std::collections::BTreeSet;

use private_api::tier::{Keep, ResolveTierConflict, TierState};

use super::reader::read_log;
use super::restore_command::{Outcome, RestoreCommand};
use super::{NOT_RESTORED, Run};
use crate::operator::tiering::Scenario;
use crate::operator::tiering::user::User;
use crate::operator::write_history::{DISCARDED, PartitionName};
use crate::operator::{Failure, HEALTHY_MAX, within};

impl Run {
    pub(super) async fn recover_from_conflict(&mut self, earlier_conflicts: usize) -> Result<(), Failure> {
        let topic = self.topic();
        self.scenario.operator.note("reached: a claim leaves a log in conflict", topic);
        self.scenario.pause_clients().await?;

        // The restore may end by itself just before the command.
        let is_restoring =
            |run: &Run| run.scenario.operator.hosts.image().operations.restoring_topics().next().is_some();
        if is_restoring(self) {
            let cancelled = self.command(&format!("ottla topic restore {topic} --cancel --yes")).await;
            cancelled.or_else(|failure| if is_restoring(self) { Err(failure) } else { Ok(()) })?;
        }

        for place in self.places() {
            let Scenario { operator, user, .. } = &mut self.scenario;
            within!(operator, HEALTHY_MAX, keep_log(user, place).await)
                .map_err(|why| operator.failure("a conflict does not end", &format!("{place}: {why}")))?;
        }

        // The command has only named an earlier incident's conflict, so the topic itself must have all records.
        if self.watch.conflict_count() == earlier_conflicts {
            return Ok(());
        }

        // Without `--since` the copy would have the records of an earlier conflict again.
        let world = self.scenario.user.world.clone();
        let elapsed = self.recovered_at.map(|at| world.now().since(at).as_secs() + 1);
        let since = elapsed.map_or(String::new(), |seconds| format!(" --since=-{seconds}s"));
        let line = format!("ottla topic restore {topic} --as {DISCARDED} --discarded-only{since} --yes");
        let user = self.scenario.user.another();
        let mut command = RestoreCommand {
            user,
            line,
            new_topic: Some(DISCARDED),
            interruptions: 0,
            expects_conflict: false,
            has_conflict_warning: false,
        };
        let outcome = command.run().await?;
        if outcome != Outcome::Restored {
            return Err(self.scenario.operator.failure(NOT_RESTORED, &format!("after a conflict: {outcome:?}")));
        }

        for place in self.places() {
            self.check_both_topics(place).await?;
        }
        self.delete(DISCARDED).await
    }

    /// Deletes a copy that a restore has made. The records that have returned in it need not return again.
    pub(super) async fn give_up_copy(&mut self, topic: &'static str) -> Result<(), Failure> {
        for place in self.places() {
            let Scenario { operator, user, .. } = &mut self.scenario;
            let copy = PartitionName(topic, place.1);
            user.model.copy(place, copy);
            let log = within!(operator, HEALTHY_MAX, read_log(user, copy, false).await)
                .map_err(|why| operator.failure(NOT_RESTORED, &format!("{copy}: {why}")))?;

            let returned: BTreeSet<_> = log.records().collect();
            self.expected.excuse(place, |offset, record| returned.contains(&(offset, record.id)));
        }
        self.delete(topic).await
    }

    /// Afterwards the topic need not have the records below its log start.
    async fn check_both_topics(&mut self, place: PartitionName) -> Result<(), Failure> {
        self.expected.excuse_unsaved(place, self.watch.take_highest_start(place));
        let Scenario { operator, user, .. } = &mut self.scenario;
        let copy = PartitionName(DISCARDED, place.1);
        user.model.copy(place, copy);

        let (mut found, mut log_start) = (BTreeSet::new(), 0);
        for name in [copy, place] {
            let log = within!(operator, HEALTHY_MAX, read_log(user, name, false).await)
                .map_err(|why| operator.failure(NOT_RESTORED, &format!("{name}: {why}")))?;
            found.extend(log.records());
            log_start = log.start;
        }

        let required = self.expected.required(place, i64::MAX, user.client.wall_ms());
        if let Some((offset, _)) = required.difference(&found).next() {
            return Err(operator.failure(NOT_RESTORED, &format!("neither {place} nor {copy} has offset {offset}")));
        }
        self.expected.excuse(place, |offset, _| offset < log_start);
        Ok(())
    }
}

/// Resolves the partition's conflict if it has one. Succeeds once the leader has found that its log fits.
async fn keep_log(user: &mut User, place: PartitionName) -> Result<(), String> {
    match user.tier_status(place).await?.state {
        TierState::UpToDate | TierState::Waiting | TierState::Uploading => Ok(()),
        TierState::Conflict => {
            let query = ResolveTierConflict { topic: place.0.to_owned(), partition: place.1, keep: Keep::Log };
            let done = user.ask_leader(place, query).await?;
            user.event_log.note(&user.world, "command: tier resolve", &done);
            Err("the log was in conflict".to_owned())
        }
        state => Err(format!("its state is {state:?}")),
    }
}
