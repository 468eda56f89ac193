//! Handles CreateAcls and DeleteAcls, with the rules and messages of Kafka's `AclApis` and `AclControlManager`.

use std::collections::BTreeSet;

use metadata::{
    AclFilter, CLUSTER_NAME, Image, Operation, PatternType, Permission, ResourceType, check_range, is_range,
};
use protocol::access_control_entry_record::AccessControlEntryRecord;
use protocol::create_acls_request::{AclCreation, CreateAclsRequest};
use protocol::create_acls_response::{AclCreationResult, CreateAclsResponse};
use protocol::delete_acls_request::{DeleteAclsFilter, DeleteAclsRequest};
use protocol::delete_acls_response::{DeleteAclsFilterResult, DeleteAclsMatchingAcl, DeleteAclsResponse};
use protocol::remove_access_control_entry_record::RemoveAccessControlEntryRecord;
use protocol::{ErrorCode, Uuid};

use crate::api_error::ApiError;
use crate::controller_result::{Decision, ImageDraft, RECORDS_MAX, too_many_records};
use crate::controller_state::ControllerState;
use crate::kafka_compatibility;
use crate::links::check_acl_change;

pub fn create_refused(request: &CreateAclsRequest, code: ErrorCode) -> CreateAclsResponse {
    all_created(request, |_| Err(refusal(code)))
}

pub fn delete_refused(request: &DeleteAclsRequest, code: ErrorCode) -> DeleteAclsResponse {
    all_deleted(request, |_| Err(refusal(code)))
}

/// Converts an error code. Kafka adds a message only for SECURITY_DISABLED.
fn refusal(code: ErrorCode) -> ApiError {
    match code {
        ErrorCode::SecurityDisabled => ApiError::new(code, "No Authorizer is configured."),
        _ => code.into(),
    }
}

/// Creates ACLs. An ACL that exists already is not an error, and writes no record.
pub fn create(state: &ControllerState, request: &CreateAclsRequest) -> Decision<CreateAclsResponse> {
    if request.creations.iter().any(is_filter) {
        return Decision::nothing(create_refused(request, ErrorCode::UnknownServerError));
    }
    let mut draft = ImageDraft::of(&state.image);
    let mut outcomes = Vec::with_capacity(request.creations.len());
    for wanted in &request.creations {
        let checked = check_name(wanted);
        // Kafka rejects invalid resource names first, so the record limit below does not apply to them.
        let is_asked = checked.is_ok();
        let outcome = checked.and_then(|()| check(&state.image, wanted)).and_then(|()| {
            let entry = entry(wanted);
            let is_too_much = draft.records().len() > RECORDS_MAX;
            if !is_too_much && !draft.image().acls.contains_equivalent(&entry) {
                check_acl_change(&state.image, entry.resource_type)?;
                let id = new_id(state, draft.image());
                draft.push(AccessControlEntryRecord { id, ..entry });
            }
            Ok(())
        });
        outcomes.push((is_asked, outcome));
    }
    let is_too_much = draft.records().len() > RECORDS_MAX;
    let mut outcomes = outcomes.into_iter();
    let response = all_created(request, |_| match outcomes.next().expect("each creation has an outcome") {
        (true, _) if is_too_much => Err(too_many_records()),
        (_, outcome) => outcome,
    });
    let draft = if is_too_much { ImageDraft::default() } else { draft };
    Decision { draft, response, note: None }
}

fn all_created(
    request: &CreateAclsRequest,
    mut outcome: impl FnMut(&AclCreation) -> Result<(), ApiError>,
) -> CreateAclsResponse {
    let result = |wanted| {
        let error = outcome(wanted).err();
        let (error_code, error_message) = match error {
            Some(error) => (error.code.code(), error.message),
            None => (0, Some(String::new())), // Kafka's response class defaults to an empty message.
        };
        AclCreationResult { error_code, error_message, ..Default::default() }
    };
    CreateAclsResponse { results: request.creations.iter().map(result).collect(), ..Default::default() }
}

/// Whether an ACL uses a value that only filters may have, such as ANY. Kafka returns UNKNOWN_SERVER_ERROR for it.
fn is_filter(wanted: &AclCreation) -> bool {
    [wanted.resource_type, wanted.operation, wanted.permission_type].contains(&AclFilter::ANY)
        || [AclFilter::ANY, AclFilter::MATCH].contains(&wanted.resource_pattern_type)
}

fn entry(wanted: &AclCreation) -> AccessControlEntryRecord {
    AccessControlEntryRecord {
        resource_type: wanted.resource_type,
        resource_name: wanted.resource_name.clone(),
        pattern_type: wanted.resource_pattern_type,
        principal: wanted.principal.clone(),
        host: wanted.host.clone(),
        operation: wanted.operation,
        permission_type: wanted.permission_type,
        ..Default::default()
    }
}

/// Generates an unused ACL id, in the same way as a topic id.
fn new_id(state: &ControllerState, image: &Image) -> Uuid {
    loop {
        let id = Uuid(state.new_topic_id().0);
        if !image.acls.has(&id) {
            return id;
        }
    }
}

fn invalid(text: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, text)
}

fn check_name(wanted: &AclCreation) -> Result<(), ApiError> {
    match ResourceType::of(wanted.resource_type) {
        Some(ResourceType::Cluster) if wanted.resource_name != CLUSTER_NAME => {
            Err(invalid(format!("The only valid name for the CLUSTER resource is {CLUSTER_NAME}")))
        }
        _ if wanted.resource_name.is_empty() => Err(invalid("Invalid empty resource name")),
        _ => Ok(()),
    }
}

/// Validates one ACL. Like Kafka, it does not check that the operation applies to the resource type.
fn check(image: &Image, wanted: &AclCreation) -> Result<(), ApiError> {
    let known = |is_known: bool, what: &str| match is_known {
        true => Ok(()),
        false => Err(invalid(format!("Invalid {what} UNKNOWN"))),
    };
    known(ResourceType::of(wanted.resource_type).is_some(), "resourceType")?;
    known(PatternType::of(wanted.resource_pattern_type).is_some(), "patternType")?;
    known(Operation::of(wanted.operation).is_some(), "operation")?;
    known(Permission::of(wanted.permission_type).is_some(), "permissionType")?;
    if !wanted.principal.contains(':') {
        return Err(invalid(format!(
            "Could not parse principal from `{}` (no colon is present separating the principal type from the principal name)",
            wanted.principal
        )));
    }
    Operation::of(wanted.operation).map_or(Ok(()), |known| kafka_compatibility::check_acl_operation(image, known))?;
    check_host(image, &wanted.host)
}

fn check_host(image: &Image, host: &str) -> Result<(), ApiError> {
    match host {
        "" => Err(invalid("Host pattern cannot be null or empty")),
        host if !is_range(host) => Ok(()),
        _ if !image.metadata_version().has_address_ranges() => {
            let text = "CIDR-based ACL host patterns require metadata version 4.4-IV1 or higher.";
            Err(ApiError::new(ErrorCode::UnsupportedVersion, text))
        }
        host => check_range(host).map_err(|reason| invalid(format!("Invalid CIDR notation '{host}': {reason}"))),
    }
}

/// Deletes the ACLs that the filters match, or none if there are too many: a partial deletion could go unnoticed.
pub fn delete(state: &ControllerState, request: &DeleteAclsRequest) -> Decision<DeleteAclsResponse> {
    let mut gone = BTreeSet::new();
    let mut is_too_much = false;
    let mut response = all_deleted(request, |filter| {
        let filter = filter_of(filter);
        match filter.are_known() {
            (false, _) => return Err(invalid("Unknown patternFilter.")),
            (_, false) => return Err(invalid("Unknown entryFilter.")),
            _ => {}
        }
        let matches = || state.image.acls.iter().filter(|entry| filter.matches(entry));
        if state.image.operations.has_links() {
            matches().try_for_each(|entry| check_acl_change(&state.image, entry.resource_type))?;
        }

        let mut matching = Vec::new();
        for entry in matches() {
            if is_too_much || gone.len() >= RECORDS_MAX {
                is_too_much = true;
                break;
            }
            gone.insert(entry.id);
            matching.push(matching_acl(entry));
        }
        Ok(matching)
    });
    let mut draft = ImageDraft::default();
    if is_too_much {
        let text = format!("Cannot remove more than {RECORDS_MAX} acls in a single delete operation.");
        response = all_deleted(request, |_| Err(invalid(text.clone())));
    } else if !gone.is_empty() {
        draft = ImageDraft::of(&state.image);
        gone.into_iter().for_each(|id| draft.push(RemoveAccessControlEntryRecord { id, ..Default::default() }));
    }
    Decision { draft, response, note: None }
}

fn all_deleted(
    request: &DeleteAclsRequest,
    mut outcome: impl FnMut(&DeleteAclsFilter) -> Result<Vec<DeleteAclsMatchingAcl>, ApiError>,
) -> DeleteAclsResponse {
    let result = |filter| {
        let (matching_acls, error) = match outcome(filter) {
            Ok(matching) => (matching, None),
            Err(error) => (Vec::new(), Some(error)),
        };
        let (error_code, error_message) = error.map_or((0, None), |error| (error.code.code(), error.message));
        DeleteAclsFilterResult { error_code, error_message, matching_acls, ..Default::default() }
    };
    DeleteAclsResponse { filter_results: request.filters.iter().map(result).collect(), ..Default::default() }
}

fn filter_of(filter: &DeleteAclsFilter) -> AclFilter<'_> {
    AclFilter {
        resource_type: filter.resource_type_filter,
        resource_name: filter.resource_name_filter.as_deref(),
        pattern_type: filter.pattern_type_filter,
        principal: filter.principal_filter.as_deref(),
        host: filter.host_filter.as_deref(),
        operation: filter.operation,
        permission: filter.permission_type,
    }
}

fn matching_acl(entry: &AccessControlEntryRecord) -> DeleteAclsMatchingAcl {
    DeleteAclsMatchingAcl {
        resource_type: entry.resource_type,
        resource_name: entry.resource_name.clone(),
        pattern_type: entry.pattern_type,
        principal: entry.principal.clone(),
        host: entry.host.clone(),
        operation: entry.operation,
        permission_type: entry.permission_type,
        error_message: None,
        ..Default::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::test_controller::TestController;

    fn wanted(name: &str) -> AclCreation {
        AclCreation {
            resource_type: 2,
            resource_name: name.to_owned(),
            resource_pattern_type: 3,
            principal: "User:a".to_owned(),
            host: "*".to_owned(),
            operation: 3,
            permission_type: 3,
            ..Default::default()
        }
    }

    fn send(world: &mut TestController, names: impl IntoIterator<Item = String>) -> Vec<i16> {
        let creations = names.into_iter().map(|name| wanted(&name)).collect();
        let request = CreateAclsRequest { creations, ..Default::default() };
        let response = world.execute(create(&world.state, &request));
        response.results.iter().map(|result| result.error_code).collect()
    }

    #[test]
    fn an_entry_is_made_once_and_found_again() {
        let mut world = TestController::new();
        let name = |name: &str| name.to_owned();
        assert_eq!(send(&mut world, [name("a"), name("a"), name("b"), name("")]), [0, 0, 0, 42]);
        assert_eq!(world.written.len(), 2);
        assert_eq!(send(&mut world, [name("a")]), [0]);
        assert!(world.written.is_empty(), "it is there already");
        let filter = DeleteAclsFilter {
            resource_type_filter: AclFilter::ANY,
            pattern_type_filter: AclFilter::ANY,
            resource_name_filter: None,
            principal_filter: None,
            host_filter: None,
            operation: AclFilter::ANY,
            permission_type: AclFilter::ANY,
            ..Default::default()
        };
        let of_a = DeleteAclsFilter { resource_name_filter: Some("a".to_owned()), ..filter.clone() };
        let request = DeleteAclsRequest { filters: vec![of_a, filter], ..Default::default() };
        let response = world.execute(delete(&world.state, &request));
        let counts: Vec<usize> = response.filter_results.iter().map(|result| result.matching_acls.len()).collect();
        assert_eq!(
            (counts, world.written.len()),
            (vec![1, 2], 2),
            "each filter has its matches, and each ACL is removed once"
        );
        assert!(world.state.image.acls.is_empty());
        world.check_read_back();
    }

    /// The limit is Kafka's `QuorumController.MAX_RECORDS_PER_USER_OP`.
    #[test]
    fn too_many_entries_are_all_refused() {
        let mut world = TestController::new();
        let names = |from: usize, to: usize| (from..to).map(|name| name.to_string());
        let refused = send(&mut world, names(0, RECORDS_MAX + 1).chain([String::new()]));
        assert!(refused[..=RECORDS_MAX].iter().all(|code| *code == ErrorCode::PolicyViolation.code()));
        assert_eq!((refused[RECORDS_MAX + 1], world.written.len()), (42, 0));
        assert!(send(&mut world, names(0, RECORDS_MAX)).iter().all(|code| *code == 0));
        assert_eq!(send(&mut world, names(RECORDS_MAX, RECORDS_MAX + 1)), [0]);
        let all = DeleteAclsFilter {
            resource_type_filter: 2,
            pattern_type_filter: AclFilter::ANY,
            resource_name_filter: None,
            principal_filter: None,
            host_filter: None,
            operation: AclFilter::ANY,
            permission_type: AclFilter::ANY,
            ..Default::default()
        };
        let none = DeleteAclsFilter { resource_type_filter: 3, ..all.clone() };
        let request = DeleteAclsRequest { filters: vec![none, all], ..Default::default() };
        let response = world.execute(delete(&world.state, &request));
        assert!(response.filter_results.iter().all(|result| result.error_code == ErrorCode::InvalidRequest.code()));
        assert_eq!(world.state.image.acls.len(), RECORDS_MAX + 1);
    }
}
