//! What the client of a request to a controller may do. This process may do everything; if a broker has passed the
//! request on, the client's rights count.
use broker::authorizer::{AclSubject, AuthorizationContext, cluster_operations};
use broker::permissions::{OF_CONTROLLERS, On, UNFORWARDED};
use controller::Handle;
use metadata::Operation;
use protocol::ErrorCode;

use super::call::ControllerCall;

impl ControllerCall {
    /// Checks that the client has the right that this API needs on the resource; the error belongs into the answer.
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

    /// Like `check`, for what no broker forwards.
    pub fn check_unforwarded(&self, on: On<'_>) -> Result<(), ErrorCode> {
        self.authorization().map_or(Ok(()), |authorization| {
            AuthorizationContext { permissions: UNFORWARDED, ..authorization }.check(None, on)
        })
    }

    /// Like `may`, for what no broker forwards.
    pub fn may_unforwarded(&self, on: On<'_>) -> bool {
        self.authorization().is_none_or(|authorization| {
            AuthorizationContext { permissions: UNFORWARDED, ..authorization }.finds(None, on)
        })
    }

    /// The operations that the client may use on the cluster, as bits of Kafka's `AclOperation` codes.
    pub fn cluster_operations(&self, is_asked: bool) -> i32 {
        cluster_operations(self.authorization().as_ref(), is_asked)
    }

    /// The controller, for a request that needs a right on the cluster. Without the right, it answers nothing but that
    /// error.
    pub fn controller(&self) -> Handle {
        match self.check(On::Cluster) {
            Ok(()) => self.node.controller.clone(),
            Err(error) => self.node.controller.refusing(error),
        }
    }

    /// `None` means that nothing is looked up.
    fn authorization(&self) -> Option<AuthorizationContext<'_>> {
        let authorizer = self.node.authorizer.as_deref().filter(|_| !self.requester.is_local())?;
        Some(AuthorizationContext {
            authorizer,
            image: self.node.image(),
            who: AclSubject::new(&self.requester.principal, self.requester.address),
            request: (self.api_key, self.version),
            permissions: OF_CONTROLLERS,
        })
    }
}
