//! The parameters of a simulation: its seed, and the latencies of scheduler, network and disk in nanoseconds.
use std::ops::Range;

/// A callback that receives one line of text for each simulated event.
pub type Trace = Box<dyn FnMut(&str) + Send + Sync>;

pub struct Settings {
    pub seed: u64,
    /// The simulated time at the start, which lets one simulation continue an earlier one.
    pub begins_ns: u64,
    /// The scheduling delay between waking a thread and running it.
    pub wake_ns: Range<u64>,
    /// The probability that a thread is delayed by `hiccup_ns`, as if the kernel had preempted it.
    pub hiccup_probability: f64,
    pub hiccup_ns: Range<u64>,
    /// A thread that is starved of CPU: its name, the probability of an extra delay, and the length of that delay.
    pub starved: Option<(&'static str, f64, Range<u64>)>,
    /// The one-way network latency.
    pub network_ns: Range<u64>,
    pub network_hiccup_probability: f64,
    pub network_hiccup_ns: Range<u64>,
    /// The probability of a short read or write on a socket.
    pub partial_probability: f64,
    /// The socket buffer size for each direction of a connection. A writer blocks when the buffer is full.
    pub socket_bytes: Range<u64>,
    pub sync_ns: Range<u64>,
    pub slow_sync_probability: f64,
    pub slow_sync_ns: Range<u64>,
    pub write_ns: Range<u64>,
    pub write_bytes_per_us: u64,
    pub cold_read_ns: Range<u64>,
    /// The simulation panics after this many events, since it must be in an endless loop.
    pub events_max: u64,
    pub trace: Option<Trace>,
}

impl Settings {
    pub fn seed(seed: u64) -> Self {
        Self {
            seed,
            begins_ns: 0,
            wake_ns: 500..6_000,
            hiccup_probability: 0.002,
            hiccup_ns: 50_000..3_000_000,
            starved: None,
            network_ns: 15_000..120_000,
            network_hiccup_probability: 0.002,
            network_hiccup_ns: 1_000_000..20_000_000,
            partial_probability: 0.05,
            socket_bytes: 16 << 10..256 << 10,
            sync_ns: 60_000..300_000,
            slow_sync_probability: 0.01,
            slow_sync_ns: 1_000_000..20_000_000,
            write_ns: 4_000..20_000,
            write_bytes_per_us: 1_000,
            cold_read_ns: 50_000..200_000,
            events_max: 1_000_000_000,
            trace: None,
        }
    }
}
