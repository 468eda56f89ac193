//! Runs the clients of a load as tasks, and leads them through the warm-up, the measurement and the wait for the last
//! records. The first failure of a client, or Ctrl-C, ends the run early.
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use client::producer::Producer;
use env::spawn::ThreadUsage;
use env::{BoxFuture, Env, Instant};
use tokio::sync::mpsc;

use super::load::Load;
use super::load_consumer::LoadConsumer;
use super::load_producer::LoadProducer;
use super::payload;
use super::precise_timer::PreciseTimer;
use super::progress::Progress;
use super::random::Random;
use super::shared_state::SharedState;
use crate::command_error::{Exit, Failure};
use crate::standard_streams::Console;

/// The interval at which the driver checks whether the consumers have caught up.
const CATCH_UP_INTERVAL: Duration = Duration::from_millis(20);
/// The longest wait for stopped clients to end their transactions and fetch sessions.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);

pub struct Driver<'a> {
    shared: Arc<SharedState>,
    console: &'a mut Console,
    interrupted: &'a mut BoxFuture<()>,
    progress: Progress,
    /// Each client sends its outcome once. A consumer does so only after a failure, or when it is stopped.
    outcomes: mpsc::UnboundedReceiver<Result<(), Failure>>,
    running: usize,
    /// The utilization of the task threads at the start of the window, and then their busy share of it.
    usage_at_start: Option<ThreadUsage>,
    generator_busy: Option<f64>,
}

/// The clients of a load, which have their metadata and their producer ids.
pub struct Clients {
    pub producers: Vec<Producer>,
    pub consumers: Vec<LoadConsumer>,
}

pub struct RunOutcome {
    pub shared: Arc<SharedState>,
    /// Whether every producer has run to the end of the load.
    pub is_complete: bool,
    pub generator_busy: Option<f64>,
    pub failures: Vec<Failure>,
}

impl<'a> Driver<'a> {
    /// Starts the clients. `window` is the measurement, counted from now.
    pub fn start(
        env: &Env,
        load: Load,
        clients: Clients,
        window: Range<Duration>,
        console: &'a mut Console,
        interrupted: &'a mut BoxFuture<()>,
    ) -> Driver<'a> {
        let text = payload::generate_text(Random::seeded(&*env.rng));
        let timer = PreciseTimer::start(env);
        let began = env.clock.now();
        let shared = Arc::new(SharedState::new(env.clone(), load, began, began + window.start..began + window.end));

        let running = clients.producers.len() + clients.consumers.len();
        let (ended, outcomes) = mpsc::unbounded_channel();
        let spawn = |client: BoxFuture<Result<(), Failure>>| {
            let ended = ended.clone();
            // The send fails only if the driver has stopped waiting for this client.
            env.spawn.task("benchmark client", Box::pin(async move { drop(ended.send(client.await)) }));
        };
        for (index, consumer) in clients.consumers.into_iter().enumerate() {
            spawn(Box::pin(consumer.run(shared.clone(), index)));
        }
        for (index, producer) in (0..).zip(clients.producers) {
            let producer = LoadProducer::new(shared.clone(), producer, index, text.clone(), timer.alarm(index));
            spawn(Box::pin(async move { Ok(producer.run().await?) }));
        }

        let progress = Progress::new(began, console);
        Driver { shared, console, interrupted, progress, outcomes, running, usage_at_start: None, generator_busy: None }
    }

    /// `timeout` is how long consumers may get nothing before the records that they lack count as lost.
    pub async fn run(mut self, topic: &str, timeout: Duration) -> RunOutcome {
        let mut ended = self.produce().await;
        let is_complete = ended.is_ok();
        if is_complete {
            ended = self.await_consumers(timeout).await;
        }
        self.console.end_progress();

        let failures = match ended {
            Ok(()) => self.shared.measurement.lock().differences(topic).into_iter().map(wrong_records).collect(),
            Err(failure) => vec![failure],
        };
        self.stop_clients().await;
        RunOutcome { shared: self.shared, is_complete, generator_busy: self.generator_busy, failures }
    }

    async fn produce(&mut self) -> Result<(), Failure> {
        let window = self.shared.measurement.lock().window.clone();
        if window.start > self.shared.began {
            self.say(&format!("Warming up for {} s.", window.start.since(self.shared.began).as_secs_f64()));
        }
        let mut waited = self.wait_until(window.start).await;

        if waited.is_ok() {
            self.say(&format!("Measuring for {} s.", window.end.since(window.start).as_secs_f64()));
            self.usage_at_start = self.shared.env.spawn.busy();
            waited = self.wait_until(window.end).await;
        }
        self.close_window();
        waited?;

        while self.running > usize::from(self.shared.load.consumers) {
            self.next_event(Instant::NEVER).await?;
        }
        Ok(())
    }

    /// Ends the measurement now, unless it has reached its end already.
    fn close_window(&mut self) {
        let mut measurement = self.shared.measurement.lock();
        measurement.window.end = self.shared.env.clock.now().min(measurement.window.end);
        let seconds = measurement.duration().as_secs_f64();
        drop(measurement);

        if seconds > 0.0 {
            let usages = self.usage_at_start.zip(self.shared.env.spawn.busy());
            let busy_seconds = usages.map(|(then, now)| (now.time - then.time).as_secs_f64() / now.threads as f64);
            self.generator_busy = busy_seconds.map(|busy_seconds| (busy_seconds / seconds).min(1.0));
            self.say(&format!("Measured for {seconds:.1} s."));
        }
    }

    /// Waits until the consumers have read as many records as were acknowledged, or have stalled for `timeout`.
    async fn await_consumers(&mut self, timeout: Duration) -> Result<(), Failure> {
        let clock = self.shared.env.clock.clone();
        let mut unread_before = u64::MAX;
        let mut deadline = Instant::NEVER;
        loop {
            let unread = self.shared.measurement.lock().unread();
            if unread < unread_before {
                (unread_before, deadline) = (unread, clock.now() + timeout);
            }
            if unread == 0 || clock.now() >= deadline {
                return Ok(());
            }
            self.wait_until(clock.now() + CATCH_UP_INTERVAL).await?;
        }
    }

    async fn wait_until(&mut self, at: Instant) -> Result<(), Failure> {
        while self.shared.env.clock.now() < at {
            self.next_event(at).await?;
        }
        Ok(())
    }

    /// Waits until `at`, the next line of progress, the end of a client, or Ctrl-C.
    async fn next_event(&mut self, at: Instant) -> Result<(), Failure> {
        let clock = &self.shared.env.clock;
        self.progress.show_if_due(&self.shared, clock.now(), self.console);
        tokio::select! {
            biased;
            () = &mut *self.interrupted => Err(Failure::interrupted()),
            Some(outcome) = self.outcomes.recv() => {
                self.running -= 1;
                outcome
            }
            () = clock.sleep_until(at.min(self.progress.next_at())) => Ok(()),
        }
    }

    /// Further failures are not reported, since they mostly repeat the first.
    async fn stop_clients(&mut self) {
        self.shared.stop();
        let clock = &self.shared.env.clock;
        tokio::select! {
            biased;
            () = async { while self.outcomes.recv().await.is_some() {} } => {}
            () = clock.sleep_until(clock.now() + STOP_TIMEOUT) => {}
        }
    }

    fn say(&mut self, line: &str) {
        self.console.end_progress();
        self.console.say(line);
    }
}

fn wrong_records(difference: String) -> Failure {
    let remedy = "the cluster has lost, duplicated or withheld records, unless the topic's retention or compaction has removed them";
    Failure { exit: Exit::Unhealthy, ..Failure::new(difference) }.remedy(remedy)
}
