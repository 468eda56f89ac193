//! Describes the registered nodes and the state of a takeover from Kafka, as this broker's metadata has them.
use broker_services::required_acl_permissions::On;
use data_plane::request_context::Call;
use metadata::configs::Layers;
use metadata::{Features, Image, MetadataVersion, Resource, ottla_version};
use private_api::takeover::{DescribeTakeover, Registration, TakeoverMetadata, TakeoverState};
use protocol::ApiKey;

use super::refusal::Refusal;

const MIN_ISR: &str = "min.insync.replicas";
const KRAFT_VERSION: (&str, i16) = ("kraft.version", 1);

pub(super) async fn describe(call: &Call, _: DescribeTakeover) -> Result<TakeoverMetadata, Refusal> {
    call.check_as(ApiKey::DescribeLogDirs, On::Cluster)?;
    let (broker, image) = (&call.broker, call.broker.image());
    let brokers = image.brokers.iter().map(|it| Registration {
        id: it.id.value(),
        is_ottla: it.features.contains_key(ottla_version::FEATURE),
        metadata_version_max: it.features.get(MetadataVersion::FEATURE).map(|levels| *levels.end()),
    });
    let controllers = image.controllers.iter().map(|(id, it)| {
        let feature = |name: &str| it.features.iter().find(|feature| feature.name == name);
        Registration {
            id: id.value(),
            is_ottla: feature(ottla_version::FEATURE).is_some(),
            metadata_version_max: feature(MetadataVersion::FEATURE).map(|feature| feature.max_supported_version),
        }
    });
    let target = MetadataVersion::of_new_cluster(broker.controller.broker_configs());
    let target_levels = [KRAFT_VERSION].into_iter().chain(Features::of_new_cluster(target));
    let layers = Layers::of_broker(&image.configs, broker.node_id, broker.controller.broker_configs());
    let cluster_min_isr = image.configs.value(&Resource::BrokerDefault, MIN_ISR);
    Ok(TakeoverMetadata {
        state: state(&image, broker.quorum.kraft_version(), target),
        brokers: brokers.collect(),
        controllers: controllers.collect(),
        voters: broker.quorum.voters().iter().map(|voter| voter.key.id.0).collect(),
        target_levels: target_levels.map(|(name, level)| (name.to_owned(), level)).collect(),
        release: env!("CARGO_PKG_VERSION").to_owned(),
        withholds_vote: broker.quorum.is_suspect(),
        min_isr: i32::try_from(layers.number(MIN_ISR)).unwrap_or(i32::MAX),
        cluster_min_isr: cluster_min_isr.and_then(|text| text.trim().parse().ok()),
    })
}

/// The other features rise together with `metadata.version`. They do not count here, since an operator may lower them
/// again. Neither does a level that a later release adds.
fn state(image: &Image, kraft_version: i16, target: MetadataVersion) -> TakeoverState {
    let version = image.metadata_version();
    let has_risen = kraft_version >= KRAFT_VERSION.1 && (version >= target || version.has_controller_unregistration());
    match image.operations.is_takeover_finished() {
        true if has_risen => TakeoverState::Finished,
        true => TakeoverState::Finishing,
        false if image.is_takeover_open() => TakeoverState::Open,
        false => TakeoverState::None,
    }
}
