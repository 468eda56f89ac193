//! Gives the partitions whose heads do not fit their objects new ones, so that the elections find only whole logs.
use env::join::{BoxedFuture, join_all};
use metadata::Image;
use tier::format::Claim;
use tier::{Salvage, Tier, TierError};

use super::restored_image;
use super::survey::{Survey, plan_salvage};
use crate::drill;

/// So many heads are made at the same time, and each may have one object in memory.
const IN_FLIGHT_MAX: usize = 16;
/// A surviving cluster may write a head until it has noticed the new owner.
const ATTEMPTS_MAX: usize = 8;

/// Each head gets the generation of `lowest`, and at least its leader epoch.
pub(crate) async fn write(
    tier: &Tier,
    salvages: &[Salvage],
    name_of: &(dyn Fn(&Salvage) -> String + Sync),
    lowest: Claim,
) -> Result<(), String> {
    for salvages in salvages.chunks(IN_FLIGHT_MAX) {
        let writes = salvages
            .iter()
            .map(|it| Box::pin(write_one(tier, it, name_of(it), lowest)) as BoxedFuture<Result<(), TierError>>);
        for (salvage, written) in salvages.iter().zip(join_all(writes.collect()).await) {
            let (topic, index) = (name_of(salvage), salvage.found.key.index);
            written.map_err(|error| {
                format!("the head of {topic}-{index} cannot be written. {error} The restore may be repeated")
            })?;
        }
    }
    Ok(())
}

async fn write_one(tier: &Tier, planned: &Salvage, topic: String, lowest: Claim) -> Result<(), TierError> {
    let mut newer: Option<Salvage> = None;
    for _ in 0..ATTEMPTS_MAX {
        let salvage = newer.as_ref().unwrap_or(planned);
        let leader_epoch = lowest.leader_epoch.max(salvage.found.claim.leader_epoch);
        match salvage.write(tier, &topic, Claim { leader_epoch, ..lowest }).await {
            Err(TierError::Changed) => {}
            written => return written,
        }

        // The operator has agreed only to the losses in the plan.
        let salvage =
            newer.insert(plan_salvage(tier, planned.found.key, Some(planned.purpose), planned.end_rule).await?);
        if salvage.offsets.end < planned.offsets.end || salvage.holes().iter().any(|it| !planned.holes().contains(it)) {
            break;
        }
        if !salvage.changes_head() {
            return Ok(());
        }
    }
    Err(TierError::Source("It has changed since the plan was made. Stop whatever writes to the bucket.".to_owned()))
}

/// Puts the new heads into the metadata of a drill, as far as they fit.
pub(super) async fn substitute(tier: &Tier, survey: &mut Survey, image: &mut Image) -> Result<(), String> {
    let (mut left_bytes, mut records) = (drill::SUBSTITUTE_BYTES_MAX, Vec::new());
    for salvage in &survey.salvages {
        let (topic, index) = (topic_name(image, salvage), salvage.found.key.index);
        let Some(objects) = salvage.substitutes(tier, topic, left_bytes).await.map_err(|error| error.to_string())?
        else {
            survey.damage.push(format!(
                "Partition {index} of {topic}: A drill has no room for its new head and objects, so only a real restore is \
                 sure to serve it."
            ));
            continue;
        };
        for (key, bytes) in objects {
            left_bytes -= bytes.len();
            records.extend(drill::substitute_records(&key, &bytes));
        }
    }
    restored_image::apply(image, records)
}

pub(super) fn topic_name<'a>(image: &'a Image, salvage: &Salvage) -> &'a str {
    &image.topics.by_id(salvage.found.key.topic).expect("only the topics of the metadata are surveyed").name
}
