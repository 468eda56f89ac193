//! Nodes compare their wall clocks through a private tagged field of ApiVersions, which brokers and controllers both
//! serve. Kafka nodes ignore the field. Clients never see it, because only a request with the field gets it back.
use bytes::{Buf, BufMut};
use env::{Clock, ClusterTime};
use protocol::TaggedField;
use protocol::api_versions_request::{ApiVersionsRequest, ApiVersionsRequestView};
use protocol::api_versions_response::ApiVersionsResponse;
use protocol::private_fields::CLOCK_REPORT;
use record::BrokerId;

/// The wire value for a node that has no confirmed cluster time (the wall-clock time that the nodes agree on).
const NONE: i64 = i64::MIN;

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct ClockReport {
    /// The node that has responded, which need not be the one that was expected at its address.
    pub node_id: BrokerId,
    pub machine_ms: i64,
    /// The last time on which that node agreed with the cluster, advanced by the time that has passed since.
    pub confirmed_ms: Option<i64>,
    /// The id of the node's machine. Older releases and systems other than Linux send none.
    pub machine_id: Option<u128>,
}

impl ClockReport {
    /// The first version of ApiVersions that has tagged fields.
    pub const VERSION: i16 = 3;

    pub fn request() -> ApiVersionsRequest {
        ApiVersionsRequest {
            client_software_name: "ottla".to_owned(),
            client_software_version: env!("CARGO_PKG_VERSION").to_owned(),
            unknown_tagged_fields: vec![TaggedField { tag: CLOCK_REPORT, value: Default::default() }],
            ..Default::default()
        }
    }

    /// Parses the report in a response, or returns `None` if there is none. Later versions may append to the field.
    pub fn of(response: &ApiVersionsResponse) -> Option<ClockReport> {
        let mut value = &response.unknown_tagged_fields.iter().find(|field| field.tag == CLOCK_REPORT)?.value[..];
        Some(ClockReport {
            node_id: BrokerId(value.try_get_i32().ok()?),
            machine_ms: value.try_get_i64().ok()?,
            confirmed_ms: Some(value.try_get_i64().ok()?).filter(|ms| *ms != NONE),
            machine_id: value.try_get_u128().ok(),
        })
    }
}

/// Returns the tagged field with this node's clock report, if the request asks for it.
pub(crate) fn fields_for(
    request: &ApiVersionsRequestView<'_>,
    node_id: BrokerId,
    clock: &dyn Clock,
) -> Vec<TaggedField> {
    if !request.unknown_tagged_fields.to_fields(&[]).iter().any(|field| field.tag == CLOCK_REPORT) {
        return Vec::new();
    }
    let mut value = Vec::new();
    value.put_i32(node_id.0);
    value.put_i64(clock.host_wall_ms());
    value.put_i64(match clock.cluster_time() {
        ClusterTime::Confirmed { now_ms } => now_ms,
        ClusterTime::Disputed { confirmed_ms, .. } => confirmed_ms.unwrap_or(NONE),
        ClusterTime::Unchecked | ClusterTime::Unknown { .. } => NONE,
    });
    if let Some(machine_id) = clock.machine_id() {
        value.put_u128(machine_id);
    }
    vec![TaggedField { tag: CLOCK_REPORT, value: value.into() }]
}
