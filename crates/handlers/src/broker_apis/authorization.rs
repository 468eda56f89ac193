//! What the client of a call may do. Without an authorizer it may do everything, and nothing is looked up: Produce and
//! Fetch check every partition.
use broker::authorizer::{AclSubject, AuthorizationContext, cluster_operations, operations};
use broker::permissions::{OF_BROKERS, On};
use coordinator::group::Sight;
use metadata::{Operation, ResourceType};
use protocol::ErrorCode;

use super::call::Call;

impl Call {
    /// Checks that the client has the right that this API needs on the resource; the error belongs into the answer.
    /// Callers check before they look whether the resource exists.
    pub fn check(&self, on: On<'_>) -> Result<(), ErrorCode> {
        self.authorization().map_or(Ok(()), |authorization| authorization.check(None, on))
    }

    /// Like `check`, for one of several rights that the API needs.
    pub fn check_to(&self, operation: Operation, on: On<'_>) -> Result<(), ErrorCode> {
        self.authorization().map_or(Ok(()), |authorization| authorization.check(Some(operation), on))
    }

    /// Like `check`, for resources that the client has not named: the answer leaves out what it may not see.
    pub fn may(&self, on: On<'_>) -> bool {
        self.authorization().is_none_or(|authorization| authorization.finds(None, on))
    }

    pub fn may_to(&self, operation: Operation, on: On<'_>) -> bool {
        self.authorization().is_none_or(|authorization| authorization.finds(Some(operation), on))
    }

    /// Whether there can be a topic that the client may write to.
    pub fn may_write_somewhere(&self) -> bool {
        self.authorization().is_none_or(|authorization| authorization.writes_somewhere())
    }

    /// The operations that the client may use on a resource, as bits of Kafka's `AclOperation` codes.
    pub fn operations(&self, on: On<'_>) -> i32 {
        operations(self.authorization().as_ref(), on)
    }

    pub fn cluster_operations(&self, is_asked: bool) -> i32 {
        cluster_operations(self.authorization().as_ref(), is_asked)
    }

    /// Which topics the client may describe, for use after the request.
    pub fn topic_visibility(&self) -> Sight {
        let Some(authorizer) = self.broker.authorizer.clone() else { return Sight::default() };
        let (controller, peer) = (self.broker.controller.clone(), self.peer.clone());
        Sight::of(move |topic| {
            let who = AclSubject::new(&peer.principal, peer.address.ip());
            let resource = (ResourceType::Topic, topic);
            authorizer.rule(&controller.image(), &who, Operation::Describe, resource).is_allowed()
        })
    }

    pub fn has_authorizer(&self) -> bool {
        self.broker.authorizer.is_some()
    }

    fn authorization(&self) -> Option<AuthorizationContext<'_>> {
        let authorizer = self.broker.authorizer.as_deref()?;
        Some(AuthorizationContext {
            authorizer,
            image: self.broker.image(),
            who: AclSubject::new(&self.peer.principal, self.peer.address.ip()),
            request: (self.api_key, self.version),
            permissions: OF_BROKERS,
        })
    }
}
