//! Lists, creates and deletes ACLs.
use protocol::access_control_entry_record::AccessControlEntryRecord;
use protocol::create_acls_request::{AclCreation, CreateAclsRequest};
use protocol::delete_acls_request::{DeleteAclsFilter, DeleteAclsRequest};
use protocol::describe_acls_request::DescribeAclsRequest;
use serde::Serialize;

use super::PartialResult;
use crate::{Error, Session};

/// Version 1 added prefixed resource patterns, in Kafka 2.0.
const VERSIONS: std::ops::RangeInclusive<i16> = 1..=3;
/// The code of ANY, which is the same in all fields of an ACL filter.
const ANY: i8 = 1;

pub type AclBinding = AccessControlEntryRecord;

/// An ACL with names in place of the protocol's codes.
#[derive(Serialize)]
pub struct AclDescription {
    pub resource: String,
    pub name: String,
    pub pattern: String,
    pub principal: String,
    pub permission: String,
    pub operation: String,
    pub host: String,
}

impl From<&AclBinding> for AclDescription {
    fn from(acl: &AclBinding) -> AclDescription {
        let resources = "topic group cluster transactional-id delegation-token user";
        AclDescription {
            resource: name_of(acl.resource_type, 2, resources),
            name: acl.resource_name.clone(),
            pattern: name_of(acl.pattern_type, 3, "literal prefixed"),
            principal: acl.principal.clone(),
            permission: name_of(acl.permission_type, 2, "deny allow"),
            operation: operation_name(acl.operation),
            host: acl.host.clone(),
        }
    }
}

/// Returns the name of an `AclOperation` code, such as `describe-configs`.
pub fn operation_name(code: i8) -> String {
    let names = "all read write create delete alter describe cluster-action describe-configs alter-configs \
                 idempotent-write create-tokens describe-tokens two-phase-commit";
    name_of(code, 2, names)
}

/// Looks up `code` in `names`, which has the names of consecutive codes from `first` on, separated by spaces.
fn name_of(code: i8, first: i8, names: &str) -> String {
    let found = names.split(' ').zip(first..).find(|(_, other)| *other == code);
    found.map_or_else(|| format!("unknown-{code}"), |(name, _)| name.to_owned())
}

/// Returns the ACLs that were created, and the errors of the others.
pub async fn create(session: &Session, acls: Vec<AclBinding>) -> PartialResult<AclBinding> {
    let creation = |acl: &AclBinding| AclCreation {
        resource_type: acl.resource_type,
        resource_name: acl.resource_name.clone(),
        resource_pattern_type: acl.pattern_type,
        principal: acl.principal.clone(),
        host: acl.host.clone(),
        operation: acl.operation,
        permission_type: acl.permission_type,
        ..Default::default()
    };
    let request = CreateAclsRequest { creations: acls.iter().map(creation).collect(), ..Default::default() };
    let response =
        session.call_controller(&request, VERSIONS, |it| it.results.first().map_or(0, |it| it.error_code)).await?;
    let (mut created, mut errors) = (Vec::new(), Vec::new());
    for (acl, result) in acls.into_iter().zip(response.results) {
        match check(&acl, result.error_code, result.error_message) {
            Ok(()) => created.push(acl),
            Err(error) => errors.push(error),
        }
    }
    Ok((created, errors))
}

/// Deletes exactly these ACLs. Returns the errors of those that were not deleted.
pub async fn delete(session: &Session, acls: &[AclBinding]) -> Result<Vec<Error>, Error> {
    let filter = |acl: &AclBinding| DeleteAclsFilter {
        resource_type_filter: acl.resource_type,
        resource_name_filter: Some(acl.resource_name.clone()),
        pattern_type_filter: acl.pattern_type,
        principal_filter: Some(acl.principal.clone()),
        host_filter: Some(acl.host.clone()),
        operation: acl.operation,
        permission_type: acl.permission_type,
        ..Default::default()
    };
    let request = DeleteAclsRequest { filters: acls.iter().map(filter).collect(), ..Default::default() };
    let response = session
        .call_controller(&request, VERSIONS, |it| it.filter_results.first().map_or(0, |it| it.error_code))
        .await?;
    let results = acls.iter().zip(response.filter_results);
    Ok(results.filter_map(|(acl, result)| check(acl, result.error_code, result.error_message).err()).collect())
}

fn check(acl: &AclBinding, code: i16, message: Option<String>) -> Result<(), Error> {
    let AclDescription { resource, name, principal, permission, operation, .. } = acl.into();
    Error::check(&format!("{permission} {principal} {operation} on {resource} {name}"), code, message.as_deref())
}

/// Returns all ACLs of the cluster, sorted by resource.
pub async fn describe(session: &Session) -> Result<Vec<AclBinding>, Error> {
    let request = DescribeAclsRequest {
        resource_type_filter: ANY,
        resource_name_filter: None,
        pattern_type_filter: ANY,
        principal_filter: None,
        host_filter: None,
        operation: ANY,
        permission_type: ANY,
        ..Default::default()
    };
    let response = session.call_any(&request, VERSIONS).await?;
    Error::check("the ACLs", response.error_code, response.error_message.as_deref())?;
    let mut entries: Vec<AclBinding> = Vec::new();
    for resource in response.resources {
        entries.extend(resource.acls.into_iter().map(|acl| AclBinding {
            resource_type: resource.resource_type,
            resource_name: resource.resource_name.clone(),
            pattern_type: resource.pattern_type,
            principal: acl.principal,
            host: acl.host,
            operation: acl.operation,
            permission_type: acl.permission_type,
            ..Default::default()
        }));
    }
    let order = |entry: &AclBinding| {
        let resource = (entry.resource_type, entry.resource_name.clone(), entry.pattern_type);
        (resource, entry.principal.clone(), entry.permission_type, entry.operation, entry.host.clone())
    };
    entries.sort_by_cached_key(order);
    Ok(entries)
}
