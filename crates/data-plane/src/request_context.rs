//! One request on a broker listener, as its handler sees it: decoding, the response, and client quotas.
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use broker_services::Broker;
use broker_services::request_sender::Peer;
use env::BoxFuture;
pub use network::connection::RequestResult;
use network::connection::{AppliedSignal, Close, Handled};
use network::frame::Frame;
use network::quotas::{Client, Flow, Meter};
use network::response_memory::Reservation;
use network::response_sender::{Chunks, Reply};
use protocol::{ApiKey, EncodeError, Message, RequestFrame, View};
use security::Principal;

use crate::admission::Admission;
use crate::list_response::{EncodedList, ListResponse};
use crate::pending_audit_event::PendingChange;

pub struct ServedApi {
    pub key: ApiKey,
    pub versions: RangeInclusive<i16>,
    /// Whether the ApiVersions response lists this API.
    pub is_advertised: bool,
    pub begin: fn(Call) -> BoxFuture<RequestResult>,
}

/// One client request with its parsed header.
pub struct Call {
    pub broker: Arc<Broker>,
    pub peer: Arc<Peer>,
    pub api_key: ApiKey,
    pub version: i16,
    pub correlation_id: i32,
    /// The index of the API in `SERVED`.
    pub api_index: u8,
    pub frame: Frame,
    /// The offset in the frame at which the request body starts.
    pub body_at: usize,
    /// The data for quota accounting, or `None` if the cluster has no quotas.
    pub quota_usage: Option<QuotaUsage>,
    pub applied: AppliedSignal,
    /// The pending audit event, if this request is audited.
    pub change: Option<Box<PendingChange>>,
    /// The request's share of the handler memory, unless it needs none.
    pub admission: Option<Arc<Admission>>,
}

/// What quota accounting needs to know about a request, even after its frame has been dropped.
pub struct QuotaUsage {
    user: Arc<Principal>,
    client_id: String,
    request_bytes: usize,
    /// Measures the request's thread time, if a `request_percentage` quota applies.
    pub meter: Option<Arc<Meter>>,
}

impl QuotaUsage {
    pub fn of(broker: &Broker, user: &Arc<Principal>, client_id: Option<&str>, request_bytes: usize) -> Option<Self> {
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
    /// Decodes the request body. The error closes the connection.
    pub fn request<'a, V: View<'a>>(&'a self) -> Result<V, Close> {
        V::decode(self.version, &self.frame.bytes[self.body_at..])
            .map_err(|error| Close(format!("{:?} version {} cannot be read: {error}", self.api_key, self.version)))
    }

    /// Returns the whole request frame, without its length prefix.
    pub fn frame(&self) -> &bytes::Bytes {
        &self.frame.bytes
    }

    pub fn client_id(&self) -> &str {
        RequestFrame::parse(&self.frame.bytes).ok().and_then(|frame| frame.client_id).unwrap_or("")
    }

    /// Frees the request's memory and lets the connection's next Produce start, while this one waits for its acks.
    pub async fn signal_applied(&mut self) {
        self.frame = Frame::default();
        self.body_at = 0;
        self.applied.signal().await;
    }

    /// Returns a field of the request as `Bytes` that share the frame's memory, without copying.
    pub fn slice_of_frame(&self, field: &[u8]) -> bytes::Bytes {
        self.frame.bytes.slice_ref(field)
    }

    pub fn reply<M: Message>(&self, response: &M) -> RequestResult {
        self.reply_after(response, self.request_throttle())
    }

    /// Responds with this throttle time, and mutes the connection for that long.
    pub fn reply_after<M: Message>(&self, response: &M, throttle: Duration) -> RequestResult {
        if throttle.is_zero() {
            return self.reply_at(response, self.version);
        }
        self.count_throttle(throttle);
        let mut told = response.clone();
        told.set_throttle_time_ms(i32::try_from(throttle.as_millis()).unwrap_or(i32::MAX));
        match self.reply_at(&told, self.version)? {
            Handled::Reply(reply) => Ok(Handled::Throttled { reply: Some(reply), throttle }),
            handled => Ok(handled),
        }
    }

    /// Begins a response whose last field is a list that may be long. `wrap` builds the response around its elements.
    pub fn list<M: Message, E>(&self, wrap: fn(Vec<E>) -> M) -> ListResponse<'_, M, E> {
        ListResponse::new(self.version, self.admission.as_deref(), wrap)
    }

    pub fn reply_with_list<M: Message, E>(&self, list: ListResponse<'_, M, E>) -> RequestResult {
        let throttle = self.request_throttle();
        let EncodedList { chunks, errors } = list.finish(self.api_key, self.correlation_id, throttle)?;
        self.broker.error_counts.count_codes(self.api_index.into(), errors);
        let reply = Reply::from_parts(chunks);
        if throttle.is_zero() {
            return Ok(Handled::Reply(reply));
        }
        self.count_throttle(throttle);
        Ok(Handled::Throttled { reply: Some(reply), throttle })
    }

    pub fn count_throttle(&self, throttle: Duration) {
        self.broker.activity.count(&self.peer, |counts| counts.throttled(throttle));
    }

    /// Charges the request's thread time to the request quota, and returns the throttle time.
    pub fn request_throttle(&self) -> Duration {
        let Some(quota_usage) = &self.quota_usage else { return Duration::ZERO };
        let Some(meter) = &quota_usage.meter else { return Duration::ZERO };
        let broker = &self.broker;
        let now = broker.env.clock.now();
        broker.quotas.record_request(&broker.image().quotas, quota_usage.client(), meter.spent(), now)
    }

    /// Charges the size of a Produce to the producer byte rate quota, and returns the throttle time.
    pub fn produce_throttle(&self) -> Duration {
        let Some(quota_usage) = &self.quota_usage else { return Duration::ZERO };
        let broker = &self.broker;
        let (now, bytes) = (broker.env.clock.now(), quota_usage.request_bytes as f64);
        broker.quotas.record(&broker.image().quotas, Flow::Produce, quota_usage.client(), bytes, now)
    }

    /// Charges a Fetch to the client's quotas and returns the throttle time. Its bytes are refunded if throttled.
    pub fn fetch_throttle(&self, bytes: impl FnOnce() -> u64) -> Duration {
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

    /// Charges the bytes that a search has read and its worker's time to the client's quotas, and returns the throttle
    /// time.
    pub fn search_throttle(&self, bytes: u64, spent: Duration) -> Duration {
        let Some(quota_usage) = &self.quota_usage else { return Duration::ZERO };
        let (quotas, client) = (&self.broker.quotas, quota_usage.client());
        let (image, now) = (self.broker.image(), self.broker.env.clock.now());
        let of_bytes = quotas.record(&image.quotas, Flow::Fetch, client, bytes as f64, now);
        of_bytes.max(quotas.record_request(&image.quotas, client, spent, now))
    }

    /// Returns the largest Fetch response that the client's quota allows at once.
    pub fn fetch_bytes_max(&self) -> usize {
        let burst = self.quota_usage.as_ref().and_then(|quota_usage| {
            let broker = &self.broker;
            broker.quotas.burst_bytes(&broker.image().quotas, Flow::Fetch, quota_usage.client())
        });
        burst.unwrap_or(usize::MAX)
    }

    /// Responds with records that are sent without copying. `records` has the chunks of each partition, in order.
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

    pub fn count_errors<M: Message>(&self, response: &M, version: i16) {
        self.broker.error_counts.count(self.api_index.into(), version, response);
        if let Some(change) = &self.change {
            let mut codes = Vec::new();
            response.each_error_code(version, &mut |code| codes.push(code));
            change.answered(&codes);
        }
    }

    /// Reports a response that cannot be encoded. That is a bug, because all stored values are bounded to fit.
    fn unwritten(&self, error: EncodeError) -> Close {
        tracing::error!(api = ?self.api_key, version = self.version, %error, "a response cannot be written");
        Close(format!("the response to {:?} version {} cannot be written: {error}", self.api_key, self.version))
    }
}
