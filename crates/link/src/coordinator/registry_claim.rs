//! Gives the promoted topic of schemas to the brokers' registry, if the command that has promoted it has not waited for that.
use std::time::Duration;

use private_api::admin_messages::{Operation, RegistryOperation};
use private_api::links::TopicState;

use super::Coordinator;

/// The command has this long to make the claim, which it then reports.
const INTERVAL: Duration = Duration::from_secs(10);

impl Coordinator {
    /// The registry of another product may still write to its topic, so only an operator claims that.
    pub(super) async fn claim_registry_topic(&self) {
        while self.link.is_atomic() {
            self.context().sleep(INTERVAL).await;
            let claimed = if self.is_claim_due() { Box::pin(self.claim()).await } else { Ok(()) };
            self.state.lock().claim_failure = claimed.err();
        }
    }

    fn is_claim_due(&self) -> bool {
        let image = self.context().image();
        image.linked_topic_by_name(&self.context().config.registry_topic).is_some_and(|(topic, linked)| {
            let is_unclaimed =
                image.registry_topic().is_none() && image.operations.registry_released() != Some(topic.id);
            is_unclaimed && linked.link == self.name() && linked.state == TopicState::Promoted
        })
    }

    async fn claim(&self) -> Result<(), String> {
        let described = self.context().broker.registry.describe().await?;
        let claim = RegistryOperation::Claim { topic: described.name, marks: described.highest_ids };
        self.context().ask_controller(Operation::Registry(claim)).await.map(drop)
    }
}
