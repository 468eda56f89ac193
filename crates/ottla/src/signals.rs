//! Handles SIGTERM and SIGINT. A signal aborts the startup or begins a graceful shutdown, and a second one aborts that.
//! On request, the end of stdin counts as the first signal.
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use env::{Env, Next, Worker};
use tokio::sync::mpsc;

pub struct Signals {
    arrived: mpsc::Receiver<()>,
    requests: Arc<StopRequests>,
}

struct StopRequests {
    arrives: mpsc::Sender<()>,
    is_graceful: AtomicBool,
    has_arrived: AtomicBool,
}

/// The first signal begins the shutdown, and the second aborts it.
const SIGNALS_MAX: usize = 2;

impl Signals {
    /// Installs the handlers, in a task. Until [`Signals::enable_graceful_stop`], a signal ends the process at once.
    pub fn listen(env: &Env) -> io::Result<Signals> {
        let mut termination = env::process::termination()?;
        let (arrives, arrived) = mpsc::channel(SIGNALS_MAX);
        let requests = Arc::new(StopRequests { arrives, is_graceful: false.into(), has_arrived: false.into() });
        let watch = {
            let requests = requests.clone();
            async move {
                loop {
                    termination.next().await;
                    requests.add();
                }
            }
        };
        env.spawn.task("signals", Box::pin(watch));
        Ok(Signals { arrived, requests })
    }

    /// From now on a signal no longer ends the process, and is returned by [`Signals::next`] instead.
    pub fn enable_graceful_stop(&self) {
        self.requests.is_graceful.store(true, Ordering::Release);
    }

    /// Discards stdin, and takes its end for a signal. A pipe ends even if the program at its other end is killed.
    pub fn watch_stdin(&self, env: &Env) {
        env.spawn.worker("stdin", Box::new(StdinWatcher(self.requests.clone())));
    }

    pub async fn next(&mut self) {
        self.arrived.recv().await.expect("`requests` holds a sender");
    }
}

impl StopRequests {
    fn add(&self) {
        // Startup can block its thread for seconds. Aborting it is safe, since nothing has been acknowledged yet.
        if !self.is_graceful.load(Ordering::Acquire) {
            tracing::info!("ended before it was started");
            env::process::exit(0);
        }
        self.has_arrived.store(true, Ordering::Release);
        let _ = self.arrives.try_send(());
    }
}

struct StdinWatcher(Arc<StopRequests>);

impl Worker for StdinWatcher {
    fn step(&mut self) -> Next {
        // A stdin that cannot be read has ended too.
        let _ = io::copy(&mut io::stdin(), &mut io::sink());
        // A parent that sends SIGTERM and then exits has not asked to abort the shutdown.
        if !self.0.has_arrived.load(Ordering::Acquire) {
            self.0.add();
        }
        Next::Stop
    }
}
