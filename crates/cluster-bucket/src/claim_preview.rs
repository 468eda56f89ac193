//! Says what a claim would do to the records of the bucket's last owner, and finds the configs that keep them.
use controller::topics_with_lost_partitions;
use metadata::Image;
use metadata::inherited_configs::Inheritance;
use metadata::record_restores::RecordRestore;

/// The most differences of one kind that a preview names.
const NAMED_MAX: usize = 20;

pub(crate) fn inheritance(backup: &Image, own: &Image) -> Inheritance {
    let mut inheritance = Inheritance::new(own.clone());
    inheritance.inherit_defaults(backup);
    inheritance.inherit_topics(backup);

    // A restore of records that has ended since would undo each trim that has followed it.
    let ended = own.operations.restoring_topics().filter(|topic| backup.operations.record_restore(*topic).is_none());
    ended.for_each(|topic| inheritance.apply(RecordRestore::record(topic, None)));
    inheritance
}

/// Compares the metadata `own` with that of the owner that has made `backup`.
pub(crate) fn differences(backup: &Image, own: &Image) -> Vec<String> {
    let (mut deleted, mut unknown) = (Vec::new(), Vec::new());
    for topic in backup.topics.iter().filter(|topic| own.topics.by_id(topic.id).is_none()) {
        if own.operations.is_deleted_topic(topic.id) { &mut deleted } else { &mut unknown }
            .push(topic.name.to_string());
    }
    let Inheritance { configs, uncompacted, .. } = inheritance(backup, own);
    let configs = configs.iter().map(ToString::to_string).collect();
    let grown = topics_with_lost_partitions(backup, own).filter_map(|(topic, count)| {
        Some(format!("{} from {count} to {}", own.topics.by_id(topic.id)?.name, topic.partitions.len()))
    });

    let lists = [
        ("This cluster has deleted these topics of the last backup, and will delete their objects", deleted),
        (
            "Only the bucket has these topics. A claim leaves them as strays, and `ottla cluster restore` reads them",
            unknown,
        ),
        (
            "The claim adds the partitions that the last owner has added. Groups have no offsets there, so set those with \
             `ottla group seek`",
            grown.collect(),
        ),
        ("This cluster would delete more than the last owner, so the claim first sets", configs),
        (
            "The last owner has compacted these topics, and this cluster does not. Their backups may be discarded, \
             unless you set cleanup.policy=compact before the claim",
            uncompacted,
        ),
    ];
    let sentence = |(text, items): (&str, Vec<String>)| match items.len().saturating_sub(NAMED_MAX) {
        0 => format!("{text}: {}.", items.join(", ")),
        more => format!("{text}: {} and {more} more.", items[..NAMED_MAX].join(", ")),
    };
    lists.into_iter().filter(|(_, items)| !items.is_empty()).map(sentence).collect()
}

#[cfg(test)]
mod tests {
    use metadata::ottla_configs::config_record;
    use metadata::tier::DeletedTopic;
    use metadata::{Delta, Resource};
    use protocol::topic_record::TopicRecord;
    use protocol::{MetadataRecord, Uuid};
    use record::TopicId;

    use super::*;

    #[test]
    fn a_preview_names_deleted_topics_unknown_topics_and_a_shorter_retention() {
        let image = |records: Vec<MetadataRecord>| {
            let mut image = Image::default();
            records.into_iter().for_each(|record| image.apply(record, &mut Delta::default()).unwrap());
            image
        };
        let topic = |name: &str, id| TopicRecord { name: name.into(), topic_id: Uuid([id; 16]), ..Default::default() };
        let config = |key, value| config_record(&Resource::topic("kept"), None, key, Some(value)).into();
        let backup = image(vec![
            topic("kept", 1).into(),
            config("remote.storage.enable", "true"),
            config("retention.ms", "9"),
            topic("gone", 2).into(),
            topic("new", 3).into(),
        ]);
        let own = image(vec![
            topic("kept", 1).into(),
            config("retention.ms", "5"),
            DeletedTopic { id: TopicId([2; 16]), name: "gone".to_owned(), since_ms: None }.record().into(),
        ]);
        let found = differences(&backup, &own);
        let ends: Vec<&str> = found.iter().map(|text| text.split_once(": ").unwrap().1).collect();
        assert_eq!(ends[..2], ["gone.", "new."]);
        assert!(ends[2].ends_with(", retention.ms=9 of kept."), "{ends:?}");
        assert!(ends[2].contains("log.retention.ms=-1 of all brokers"), "a backup without brokers has no defaults");
        assert_eq!(differences(&backup, &inheritance(&backup, &own).image).len(), 2);
    }

    #[test]
    fn a_claim_ends_a_restore_of_records_that_the_last_owner_has_ended() {
        let (topic, mut own) = (TopicId([1; 16]), Image::default());
        let restore = RecordRestore { began_ms: 1, since_ms: 0, copy: None, is_discarded_only: false };
        own.apply(RecordRestore::record(topic, Some(restore)).into(), &mut Delta::default()).unwrap();

        for (backup, expected) in [(&own, Some(restore)), (&Image::default(), None)] {
            assert_eq!(inheritance(backup, &own).image.operations.record_restore(topic), expected);
        }
    }
}
