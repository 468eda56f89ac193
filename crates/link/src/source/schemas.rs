//! Finds schemas that a link leaves behind. The mirrored records have their ids, which the registry here gives to other
//! schemas, so that they would be decoded into the wrong fields.
use metadata::links::Selection;
use private_api::links::{LinkSettings, NamePatterns, SourceCluster, SourceTopic, TakeRecoveryPoint, TopicState};

use super::Source;

impl Source {
    /// Returns the obstacle with its remedies, which completes a sentence about the link.
    pub async fn find_unmirrored_schemas(
        &self,
        settings: &LinkSettings,
        cluster: &SourceCluster,
    ) -> Result<Option<String>, String> {
        let (image, config) = (self.context.image(), &self.context.config);
        let name = &config.registry_topic;
        let exists_here = image.topics.by_name(name).is_some();
        let linked = image.linked_topic_by_name(name).map(|(_, linked)| linked);

        let is_mirrored = match &linked {
            Some(linked) => linked.link == self.name && image.operations.link(&self.name).is_some(),
            None => !exists_here && Selection::of(&settings.topics).has_topic(name),
        };
        if settings.has_own_schemas || is_mirrored || !(exists_here || config.serves_registry) {
            return Ok(None);
        }

        // Another link may have the same source. After its promotion, both registries give out the next id.
        let found = self.read_registry_topic(cluster).await?;
        let mirrored_id = linked.filter(|linked| linked.state != TopicState::Promoted).and_then(|it| it.source_id);
        let is_mirrored_by_other = mirrored_id.is_some() && found.as_ref().is_some_and(|it| it.id == mirrored_id);
        let has_other_schemas = !is_mirrored_by_other && self.has_schemas(found.as_ref()).await?;

        let remedy = match exists_here {
            true => {
                format!("if nothing uses the schemas here, run `ottla schema release`, delete {name}, and mirror it")
            }
            false => format!("add {name} to --topics"),
        };
        Ok(has_other_schemas.then(|| {
            format!(
                "does not mirror the source's {name}, so the registry here may decode mirrored records with other schemas; \
                 {remedy}. If `ottla schema copy` has copied them, or those records are not decoded with this registry, leave \
                 {name} out and add --own-schemas"
            )
        }))
    }

    /// Whether the source has no schemas in a topic, so that its records may name those of a hosted registry.
    pub async fn lacks_schemas(&self, cluster: &SourceCluster) -> Result<bool, String> {
        let found = self.read_registry_topic(cluster).await?;
        Ok(!self.has_schemas(found.as_ref()).await?)
    }

    async fn read_registry_topic(&self, cluster: &SourceCluster) -> Result<Option<SourceTopic>, String> {
        let name = &self.context.config.registry_topic;
        let topics = NamePatterns { included: vec![name.replace('.', "\\.")], excluded: Vec::new() };
        let query = TakeRecoveryPoint { name: self.name.clone(), topics, ..TakeRecoveryPoint::default() };
        Ok(self.read(cluster, &query).await?.topics.remove(name))
    }

    async fn has_schemas(&self, registry_topic: Option<&SourceTopic>) -> Result<bool, String> {
        let name = &self.context.config.registry_topic;
        Ok(match registry_topic {
            Some(topic) => topic.partitions.iter().any(|it| it.is_none_or(|it| it.high_watermark > 0)),
            // The log directories also show a topic that the link may not describe.
            None => self.topic_sizes().await?.is_some_and(|sizes| sizes.get(name).is_some_and(|size| *size > 0)),
        })
    }
}
