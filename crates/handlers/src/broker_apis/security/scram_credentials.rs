//! Handles DescribeUserScramCredentials (KIP-554), with the rules of Kafka's `ScramImage`.
use std::collections::BTreeMap;

use broker_services::required_acl_permissions::{self, On};
use data_plane::request_context::{Call, RequestResult};
use metadata::Image;
use protocol::ErrorCode;
use protocol::describe_user_scram_credentials_request::DescribeUserScramCredentialsRequestView;
use protocol::describe_user_scram_credentials_response::{
    CredentialInfo, DescribeUserScramCredentialsResponse, DescribeUserScramCredentialsResult,
};

pub async fn describe(call: Call) -> RequestResult {
    call.reply(&response(&call.request()?, &call.broker.image(), call.check(On::Cluster)))
}

pub fn response(
    request: &DescribeUserScramCredentialsRequestView<'_>,
    image: &Image,
    authorized: Result<(), ErrorCode>,
) -> DescribeUserScramCredentialsResponse {
    if let Err(error) = authorized {
        let text = required_acl_permissions::message(error);
        // As in Kafka, there is one result for each requested user, but with an empty user name.
        let results = request.users.iter().flatten().map(|_| refused("", error, text.to_owned()));
        return DescribeUserScramCredentialsResponse {
            error_code: error.code(),
            error_message: Some(text.to_owned()),
            results: results.collect(),
            ..Default::default()
        };
    }
    let credentials = by_user(image);
    let named = request.users.filter(|users| !users.is_empty());
    let mut times: BTreeMap<&str, usize> = BTreeMap::new();
    match &named {
        Some(users) => users.iter().for_each(|user| *times.entry(user.name).or_default() += 1),
        None => times.extend(credentials.keys().map(|user| (&**user, 1))),
    }
    let results = times.into_iter().map(|(user, times)| match (times, credentials.get(user)) {
        (1, Some(infos)) => DescribeUserScramCredentialsResult {
            user: user.to_owned(),
            error_message: Some(String::new()),
            credential_infos: infos.clone(),
            ..Default::default()
        },
        (1, None) => {
            let text = format!("Attempt to describe a user credential that does not exist: {user}");
            refused(user, ErrorCode::ResourceNotFound, text)
        }
        _ => {
            let text = format!("Cannot describe SCRAM credentials for the same user twice in a single request: {user}");
            refused(user, ErrorCode::DuplicateResource, text)
        }
    });
    DescribeUserScramCredentialsResponse {
        error_message: Some(String::new()),
        results: results.collect(),
        ..Default::default()
    }
}

fn by_user(image: &Image) -> BTreeMap<String, Vec<CredentialInfo>> {
    let mut users: BTreeMap<String, Vec<CredentialInfo>> = BTreeMap::new();
    for ((user, mechanism), credential) in image.scram.iter() {
        users.entry(user.clone()).or_default().push(CredentialInfo {
            mechanism: mechanism.code(),
            iterations: credential.iterations,
            ..Default::default()
        });
    }
    users
}

fn refused(user: &str, error: ErrorCode, text: String) -> DescribeUserScramCredentialsResult {
    DescribeUserScramCredentialsResult {
        user: user.to_owned(),
        error_code: error.code(),
        error_message: Some(text),
        ..Default::default()
    }
}
