//! Checks a client's ACLs for the schema registry, and writes its changes to the audit log.
use std::net::IpAddr;

use metadata::Operation;
use network::audit_events::{Event, truncated};
use private_api::registry::{CallRegistry, RegistryResponse};
use protocol::ApiKey;
use registry::{Caller, ErrorCode, Permission, Registry, Request};
use security::Principal;

use super::context::RegistryContext;
use crate::authorizer::{AclSubject, AuthorizationContext};
use crate::required_acl_permissions::{OF_OWN_APIS, On};

/// The API that carries queries. Logs name it also for requests over HTTP.
const API: ApiKey = ApiKey::DescribeCluster;

#[derive(Clone, Copy)]
pub(super) struct Access<'a> {
    pub context: &'a RegistryContext,
    pub principal: &'a Principal,
    pub address: IpAddr,
}

impl Access<'_> {
    /// Anybody may read a schema by its id. So where the operator has not switched the registry on, it must show the
    /// records of another registry's topic only to those who could consume them. A denial is not audited: searches,
    /// `ottla consume` and `ottla export` ask by themselves, for users who have named neither the registry nor its topic.
    pub fn check_topic(self) -> Result<(), String> {
        let settings = &self.context.settings;
        if settings.has_listener || self.context.leadership().is_none() {
            return Ok(());
        }
        match self.authorization().map(|it| it.finds(Some(Operation::Read), On::Topic(&settings.topic))) {
            None | Some(true) => Ok(()),
            Some(false) => Err(format!(
                "This broker has no ottla.registry.listener, so reading schemas needs an ACL that allows Read on the topic \
                 '{}'. Add that ACL, or set that key.",
                settings.topic
            )),
        }
    }

    /// Checks what the request names. A denial is logged and audited.
    pub fn authorize(self, registry: &Registry, request: &Request) -> Result<(), RegistryResponse> {
        self.check_topic().map_err(|reason| ErrorCode::Forbidden.response(&reason))?;
        let Some(authorization) = self.authorization() else { return Ok(()) };
        registry.authorize(request, &|permission| {
            let (operation, on) = acl_of(permission);
            authorization.check(Some(operation), on).is_ok()
        })
    }

    /// Reads from a state that has passed a barrier.
    pub fn read(self, registry: &Registry, request: &Request) -> RegistryResponse {
        let authorized = self.authorize(registry, request);
        authorized.err().unwrap_or_else(|| self.as_caller(|caller| registry.read(request, caller)))
    }

    pub fn read_if_known(self, registry: &Registry, request: &Request) -> Option<RegistryResponse> {
        let authorized = self.authorize(registry, request);
        authorized.err().or_else(|| self.as_caller(|caller| registry.read_if_known(request, caller)))
    }

    /// What the caller may not see is left out of lists, which is no denial.
    fn as_caller<T>(self, read: impl FnOnce(&Caller<'_>) -> T) -> T {
        let authorization = self.authorization();
        let allows = |permission: Permission<'_>| {
            let (operation, on) = acl_of(permission);
            authorization.as_ref().is_none_or(|it| it.finds(Some(operation), on))
        };
        read(&Caller { allows: &allows, cluster_id: &self.context.cluster_id })
    }

    fn authorization(&self) -> Option<AuthorizationContext<'_>> {
        Some(AuthorizationContext {
            authorizer: self.context.authorizer.as_deref()?,
            image: self.context.controller.image(),
            who: AclSubject::new(self.principal, self.address),
            request: (API, 0),
            permissions: OF_OWN_APIS,
        })
    }
}

fn acl_of(permission: Permission<'_>) -> (Operation, On<'_>) {
    let (operation, on) = match permission {
        Permission::Cluster(operation) => (operation, On::Cluster),
        Permission::Topic(operation, topic) => (operation, On::Topic(topic)),
    };
    let operation = match operation {
        registry::Operation::AlterConfigs => Operation::AlterConfigs,
        registry::Operation::Delete => Operation::Delete,
        registry::Operation::Describe => Operation::Describe,
        registry::Operation::Write => Operation::Write,
    };
    (operation, on)
}

/// A write that is audited when it is dropped, so that a client cannot avoid the audit log by disconnecting.
pub(super) struct AuditedWrite<'a> {
    pub access: Access<'a>,
    pub call: &'a CallRegistry,
    /// The HTTP status of the response.
    pub status: Option<u16>,
}

impl Drop for AuditedWrite<'_> {
    fn drop(&mut self) {
        let Access { context, principal, address } = self.access;
        let Some(audit) = &context.audit else { return };
        let errors = self.status.map(|status| match status {
            ..400 => &[][..],
            400..500 => &[protocol::ErrorCode::PolicyViolation],
            _ => &[protocol::ErrorCode::UnknownServerError],
        });
        let subjects = [truncated(&format!("schema registry {} {}", self.call.method, self.call.target))];
        audit.record(principal, address, &Event::Changed { api: API, subjects: &subjects, errors });
    }
}
