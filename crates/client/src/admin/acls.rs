//! Lists, creates and deletes ACLs.
use std::fmt;
use std::net::IpAddr;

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

// The names of consecutive codes, from 2 on.
const RESOURCES: &str = "topic group cluster transactional-id delegation-token user";
const OPERATIONS: &str = "all read write create delete alter describe cluster-action describe-configs alter-configs \
                          idempotent-write create-tokens describe-tokens two-phase-commit";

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
        AclDescription {
            resource: resource_name(acl.resource_type),
            name: acl.resource_name.clone(),
            pattern: name_of(acl.pattern_type, 3, "literal prefixed"),
            principal: acl.principal.clone(),
            permission: name_of(acl.permission_type, 2, "deny allow"),
            operation: operation_name(acl.operation),
            host: acl.host.clone(),
        }
    }
}

/// Formats an ACL as in `allow User:alice read on topic orders*`.
impl fmt::Display for AclDescription {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let AclDescription { resource, name, pattern, principal, permission, operation, host } = self;
        write!(f, "{permission} {principal} {operation} on {resource} {name}")?;
        match pattern.as_str() {
            "prefixed" => f.write_str("*")?,
            _ if name.len() > 1 && name.ends_with('*') => f.write_str(" (literal)")?,
            _ => {}
        }
        if host == "*" { Ok(()) } else { write!(f, " from {host}") }
    }
}

/// Returns the name of an `AclOperation` code, such as `describe-configs`.
pub fn operation_name(code: i8) -> String {
    name_of(code, 2, OPERATIONS)
}

/// Returns the name of a `ResourceType` code, such as `transactional-id`.
pub fn resource_name(code: i8) -> String {
    name_of(code, 2, RESOURCES)
}

pub fn operation_code(name: &str) -> Option<i8> {
    code_of(name, OPERATIONS)
}

pub fn resource_code(name: &str) -> Option<i8> {
    code_of(name, RESOURCES)
}

/// Returns the codes that an operation's name stands for on a resource type, or none if it is unknown there. `produce`
/// and `consume` match `kafka-acls --producer` and `--consumer`.
pub fn operation_codes(name: &str, resource_type: i8) -> Vec<i8> {
    let names = match (name, resource_name(resource_type).as_str()) {
        ("produce", "topic") => &["write", "create", "describe"][..],
        ("produce", "transactional-id") => &["write", "describe"],
        ("consume", "topic") => &["read", "describe"],
        ("consume", "group") => &["read"],
        _ => std::slice::from_ref(&name),
    };
    names.iter().copied().filter_map(operation_code).collect()
}

/// Returns why an ACL that a broker accepts would still match no client, if there is such a reason.
pub fn warning(acl: &AclBinding) -> Option<String> {
    let AclBinding { principal, host, .. } = acl;
    if principal.split_once(':').is_some_and(|(kind, _)| kind != "User" && kind.eq_ignore_ascii_case("User")) {
        return Some(format!("{principal} matches no client, since the type of a principal is written `User`"));
    }
    let reason = match host.parse() {
        _ if host == "*" || host.contains('/') => return None,
        Ok(IpAddr::V6(address)) => {
            // Kafka compares the text, as Java writes it.
            let written = address.segments().map(|group| format!("{group:x}")).join(":");
            (written != *host).then(|| format!("this address is written {written}"))?
        }
        Ok(IpAddr::V4(_)) => return None,
        Err(_) => "an ACL is compared with IP addresses".to_owned(),
    };
    Some(format!("the host {host} matches no client, since {reason}"))
}

fn code_of(name: &str, names: &str) -> Option<i8> {
    names.split(' ').zip(2..).find(|(other, _)| *other == name).map(|(_, code)| code)
}

/// Looks up `code` in `names`, which has the names of consecutive codes from `first` on, separated by spaces.
fn name_of(code: i8, first: i8, names: &str) -> String {
    let found = names.split(' ').zip(first..).find(|(_, other)| *other == code);
    found.map_or_else(|| format!("unknown-{code}"), |(name, _)| name.to_owned())
}

/// Returns the ACLs that were created, and the errors of the others.
pub async fn create(session: &Session, acls: Vec<AclBinding>) -> PartialResult<AclBinding> {
    let results = create_each(session, &acls).await?;
    let (mut created, mut errors) = (Vec::new(), Vec::new());
    for (acl, result) in acls.into_iter().zip(results) {
        match result {
            Ok(()) => created.push(acl),
            Err(error) => errors.push(error),
        }
    }
    Ok((created, errors))
}

/// Creates ACLs, and returns the result for each, in their order.
pub async fn create_each(session: &Session, acls: &[AclBinding]) -> Result<Vec<Result<(), Error>>, Error> {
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
    Ok(acls.iter().zip(response.results).map(|(acl, it)| check(acl, it.error_code, it.error_message)).collect())
}

/// Deletes exactly these ACLs. Returns the errors of those that were not deleted.
pub async fn delete(session: &Session, acls: &[AclBinding]) -> Result<Vec<Error>, Error> {
    Ok(delete_each(session, acls).await?.into_iter().filter_map(Result::err).collect())
}

/// Deletes exactly these ACLs, and returns the result for each, in their order.
pub async fn delete_each(session: &Session, acls: &[AclBinding]) -> Result<Vec<Result<(), Error>>, Error> {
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
    Ok(acls.iter().zip(response.filter_results).map(|(acl, it)| check(acl, it.error_code, it.error_message)).collect())
}

/// Waits for a few seconds until a broker lists these ACLs, or no longer does, because brokers lag behind the controller.
pub async fn await_listing(session: &Session, acls: &[AclBinding], are_listed: bool) {
    let deadline = session.propagation_deadline();
    while let Ok(listed) = describe(session).await {
        if acls.iter().all(|acl| listed.contains(acl) == are_listed) || !session.backoff(deadline).await {
            return;
        }
    }
}

fn check(acl: &AclBinding, code: i16, message: Option<String>) -> Result<(), Error> {
    Error::check(&AclDescription::from(acl).to_string(), code, message.as_deref())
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
