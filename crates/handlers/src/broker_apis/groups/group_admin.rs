//! Handles DescribeGroups, ListGroups and DeleteGroups by passing them to the group coordinators.
use std::collections::{BTreeMap, BTreeSet};

use broker_services::required_acl_permissions::On;
use coordinator::group::{GroupRequest, ShareGroupRequest, ShareGroupResponse};
use data_plane::request_context::{Call, RequestResult};
use env::collections::Collect;
use protocol::delete_groups_request::DeleteGroupsRequestView;
use protocol::delete_groups_response::{DeletableGroupResult, DeleteGroupsResponse};
use protocol::describe_groups_request::DescribeGroupsRequestView;
use protocol::describe_groups_response::DescribeGroupsResponse;
use protocol::list_groups_request::ListGroupsRequestView;
use protocol::list_groups_response::ListGroupsResponse;
use protocol::{ErrorCode, View};

pub async fn describe(call: Call) -> RequestResult {
    let request: DescribeGroupsRequestView<'_> = call.request()?;
    let (allowed, lacks) = allowed(&call, request.groups);
    let mut list = call.list(|groups| DescribeGroupsResponse { groups, ..Default::default() });
    for (group_id, error) in lacks {
        for group in GroupRequest::DescribeGroups(vec![group_id.to_owned()]).refused(error).into_describe_groups() {
            list.push(group).await?;
        }
    }
    // One group at a time is asked for, since each may be as large as the metadata of all its members.
    for group_id in by_coordinator(&call, allowed).into_iter().flatten() {
        let response = call.send_to_group(&group_id, GroupRequest::DescribeGroups(vec![group_id.clone()])).await;
        for mut group in response.into_describe_groups() {
            if request.include_authorized_operations && group.error_code == 0 {
                group.authorized_operations = call.operations(On::Group(&group.group_id));
            }
            list.push(group).await?;
        }
    }
    call.reply_with_list(list)
}

pub async fn list(call: Call) -> RequestResult {
    let request = call.request::<ListGroupsRequestView<'_>>()?.to_message();
    let sees_all = call.may(On::Cluster);
    let mut all = ListGroupsResponse::default();
    for answer in call.broker.groups.request_all(&call.caller(), GroupRequest::ListGroups(request)).await {
        let listed = answer.into_list_groups();
        if listed.error_code == ErrorCode::NotCoordinator.code() {
            continue; // This coordinator has resigned, so another broker lists its groups.
        }
        if listed.error_code != 0 {
            return call.reply(&ListGroupsResponse { error_code: listed.error_code, ..Default::default() });
        }
        let seen = listed.groups.into_iter().filter(|group| sees_all || call.may(On::Group(&group.group_id)));
        all.groups.extend(seen);
    }
    call.reply(&all)
}

pub async fn delete(call: Call) -> RequestResult {
    let request: DeleteGroupsRequestView<'_> = call.request()?;
    let names: BTreeSet<&str> = request.groups_names.iter().collect_set();
    let mut results = Vec::with_capacity(names.len());
    let failed_result = |(group_id, error): (String, ErrorCode)| DeletableGroupResult {
        group_id,
        error_code: error.code(),
        ..Default::default()
    };
    let (allowed, lacks) = allowed(&call, names);
    for mut asked in by_coordinator(&call, allowed) {
        let any = asked[0].clone();
        let failed = forget_shares(&call, &asked).await;
        asked.retain(|group_id| !failed.contains_key(group_id));
        results.extend(failed.into_iter().map(failed_result));
        if !asked.is_empty() {
            results.extend(call.send_to_group(&any, GroupRequest::DeleteGroups(asked)).await.into_delete_groups());
        }
    }
    results.extend(lacks.into_iter().map(|(group_id, error)| failed_result((group_id.to_owned(), error))));
    call.reply(&DeleteGroupsResponse { results, ..Default::default() })
}

/// Splits groups into those that the client is authorized for, and the others with their error.
fn allowed<'n>(call: &Call, names: impl IntoIterator<Item = &'n str>) -> (Vec<&'n str>, Vec<(&'n str, ErrorCode)>) {
    let (mut allowed, mut lacks) = (Vec::new(), Vec::new());
    for name in names {
        match call.check(On::Group(name)) {
            Ok(()) => allowed.push(name),
            Err(error) => lacks.push((name, error)),
        }
    }
    (allowed, lacks)
}

/// Deletes the share state of these groups, which have the same coordinator. Returns the groups that failed.
async fn forget_shares(call: &Call, groups: &[String]) -> BTreeMap<String, ErrorCode> {
    let begun = match call.send_to_share_group(&groups[0], ShareGroupRequest::Delete(groups.to_vec())).await {
        ShareGroupResponse::Delete(begun) => begun,
        ShareGroupResponse::Refused(error) => return groups.iter().map(|group_id| (group_id.clone(), error)).collect(),
        other => panic!("the coordinator's response is for another request type: {other:?}"),
    };
    let mut failed = BTreeMap::new();
    for (group_id, partitions) in begun {
        let error = match partitions {
            Ok(partitions) => call.broker.share_persister.delete_all(&group_id, &partitions).await.into_values().next(),
            Err(error) => Some(error),
        };
        failed.extend(error.map(|error| (group_id, error)));
    }
    failed
}

/// Splits the group ids into one list for each coordinator shard.
fn by_coordinator<'n>(call: &Call, names: impl IntoIterator<Item = &'n str>) -> Vec<Vec<String>> {
    let mut coordinators: BTreeMap<Option<i32>, Vec<String>> = BTreeMap::new();
    for name in names {
        coordinators.entry(call.broker.groups.partition_of(name)).or_default().push(name.to_owned());
    }
    coordinators.into_values().collect()
}
