//! One request on a broker listener, as its handler sees it: decoding, the response, and client quotas.
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use broker::Broker;
use broker::peer::Peer;
use env::BoxFuture;
use network::connection::{AppliedSignal, Close, Handled, RequestResult};
use network::frame::Frame;
use network::quotas::{Client, Flow, Meter};
use network::reply::{Chunks, Reply};
use network::response_memory::Reservation;
use protocol::{ApiKey, EncodeError, Message, RequestFrame, View};
use security::Principal;

use crate::audit::pending_change::PendingChange;

pub struct ServedApi {
    pub key: ApiKey,
    pub versions: RangeInclusive<i16>,
    /// Whether ApiVersions names the API.
    pub is_advertised: bool,
    pub(super) begin: fn(Call) -> BoxFuture<RequestResult>,
}

/// One request of a client, with its header parsed.
pub struct Call {
    pub broker: Arc<Broker>,
    pub peer: Arc<Peer>,
    pub api_key: ApiKey,
    pub version: i16,
    pub correlation_id: i32,
    /// The index of the API in `SERVED`.
    pub(super) api_index: u8,
    pub(super) frame: Frame,
    /// Where in the frame the body begins.
    pub(super) body_at: usize,
    /// What quotas need; `None` without quotas.
    pub(super) quota_usage: Option<QuotaUsage>,
    pub(super) applied: AppliedSignal,
    /// Set if the request belongs into the audit log.
    pub(super) change: Option<Box<PendingChange>>,
}

/// What quotas need to know of a request, also after its frame is dropped.
pub(super) struct QuotaUsage {
    user: Arc<Principal>,
    client_id: String,
    request_bytes: usize,
    /// The time that the request takes, if a quota limits it.
    pub(super) meter: Option<Arc<Meter>>,
}

impl QuotaUsage {
    pub(super) fn of(
        broker: &Broker,
        user: &Arc<Principal>,
        client_id: Option<&str>,
        request_bytes: usize,
    ) -> Option<Self> {
        let image = broker.image();
        if image.quotas.is_empty() {
            return None;
        }
        let client_id = client_id.unwrap_or("").to_owned();
        let mut quota_usage = Self { user: user.clone(), client_id, request_bytes, meter: None };
        if broker.quotas.limits_requests(&image.quotas, quota_usage.client()) {
            quota_usage.meter = Some(Meter::new(broker.env.clock.clone()));
        }
        Some(quota_usage)
    }

    fn client(&self) -> Client<'_> {
        Client { user: &self.user.name, client_id: &self.client_id }
    }
}

impl Call {
    /// Parses the body. If it cannot be read, the connection ends.
    pub fn request<'a, V: View<'a>>(&'a self) -> Result<V, Close> {
        V::decode(self.version, &self.frame.bytes[self.body_at..])
            .map_err(|error| Close(format!("{:?} version {} cannot be read: {error}", self.api_key, self.version)))
    }

    /// The whole request, without its length.
    pub(super) fn frame(&self) -> &bytes::Bytes {
        &self.frame.bytes
    }

    pub fn client_id(&self) -> &str {
        RequestFrame::parse(&self.frame.bytes).ok().and_then(|frame| frame.client_id).unwrap_or("")
    }

    /// Lets the next request like this one begin, as only the answer still waits. Gives back the request's memory.
    pub async fn signal_applied(&mut self) {
        self.frame = Frame::default();
        self.body_at = 0;
        self.applied.signal().await;
    }

    /// A field of the request that shares the frame's memory: nothing is copied.
    pub fn slice_of_frame(&self, field: &[u8]) -> bytes::Bytes {
        self.frame.bytes.slice_ref(field)
    }

    pub fn reply<M: Message>(&self, response: &M) -> RequestResult {
        self.reply_after(response, self.request_throttle())
    }

    /// Tells the client its throttle time, and does not read from it for so long.
    pub fn reply_after<M: Message>(&self, response: &M, throttle: Duration) -> RequestResult {
        if throttle.is_zero() {
            return self.reply_at(response, self.version);
        }
        let mut told = response.clone();
        told.set_throttle_time_ms(i32::try_from(throttle.as_millis()).unwrap_or(i32::MAX));
        match self.reply_at(&told, self.version)? {
            Handled::Reply(reply) => Ok(Handled::Throttled { reply: Some(reply), throttle }),
            handled => Ok(handled),
        }
    }

    /// Counts the request's time, and returns the throttle time.
    pub(super) fn request_throttle(&self) -> Duration {
        let Some(quota_usage) = &self.quota_usage else { return Duration::ZERO };
        let Some(meter) = &quota_usage.meter else { return Duration::ZERO };
        let broker = &self.broker;
        let now = broker.env.clock.now();
        broker.quotas.record_request(&broker.image().quotas, quota_usage.client(), meter.spent(), now)
    }

    /// Counts the bytes of a Produce, and returns the throttle time.
    pub(super) fn produce_throttle(&self) -> Duration {
        let Some(quota_usage) = &self.quota_usage else { return Duration::ZERO };
        let broker = &self.broker;
        let (now, bytes) = (broker.env.clock.now(), quota_usage.request_bytes as f64);
        broker.quotas.record(&broker.image().quotas, Flow::Produce, quota_usage.client(), bytes, now)
    }

    /// Counts the bytes of a Fetch, and returns the throttle time. A throttled Fetch gets no records, so its bytes do
    /// not count.
    pub(super) fn fetch_throttle(&self, bytes: impl FnOnce() -> u64) -> Duration {
        let Some(quota_usage) = &self.quota_usage else { return Duration::ZERO };
        let (broker, bytes) = (&self.broker, bytes() as f64);
        let (image, now) = (broker.image(), broker.env.clock.now());
        let of_bytes = broker.quotas.record(&image.quotas, Flow::Fetch, quota_usage.client(), bytes, now);
        let throttle = of_bytes.max(self.request_throttle());
        if !throttle.is_zero() {
            broker.quotas.unrecord(&image.quotas, Flow::Fetch, quota_usage.client(), bytes, now);
        }
        throttle
    }

    /// How many bytes a Fetch of this client may ask for at once.
    pub(super) fn fetch_bytes_max(&self) -> usize {
        let burst = self.quota_usage.as_ref().and_then(|quota_usage| {
            let broker = &self.broker;
            broker.quotas.burst_bytes(&broker.image().quotas, Flow::Fetch, quota_usage.client())
        });
        burst.unwrap_or(usize::MAX)
    }

    /// Replies with records that are not in the response itself: `records` has the pieces of each.
    pub fn reply_with_records<M: Message>(
        &self,
        response: &M,
        records: impl Iterator<Item = Chunks>,
        reservation: Reservation,
    ) -> RequestResult {
        self.count_errors(response, self.version);
        let frame = protocol::encode_response_in_segments(response, self.api_key, self.version, self.correlation_id);
        let frame = frame.map_err(|error| self.unwritten(error))?;
        Ok(Handled::Reply(Reply::with_records(frame, records, reservation)))
    }

    pub fn reply_at<M: Message>(&self, response: &M, version: i16) -> RequestResult {
        self.count_errors(response, version);
        let frame = protocol::encode_response(response, self.api_key, version, self.correlation_id);
        let frame = frame.map_err(|error| self.unwritten(error))?;
        Ok(Handled::Reply(Reply::from_bytes(frame)))
    }

    pub(super) fn count_errors<M: Message>(&self, response: &M, version: i16) {
        self.broker.error_counts.count(self.api_index.into(), version, response);
        if let Some(change) = &self.change {
            let mut codes = Vec::new();
            response.each_error_code(version, &mut |code| codes.push(code));
            change.answered(&codes);
        }
    }

    /// A value does not fit into its field. That is a bug, as all that is stored is bounded so that it fits.
    fn unwritten(&self, error: EncodeError) -> Close {
        tracing::error!(api = ?self.api_key, version = self.version, %error, "a response cannot be written");
        Close(format!("the response to {:?} version {} cannot be written: {error}", self.api_key, self.version))
    }
}
