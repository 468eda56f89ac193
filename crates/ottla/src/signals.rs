//! Handles SIGTERM and SIGINT. A signal aborts the startup or begins a graceful shutdown, and a second one aborts that.
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use env::Env;
use tokio::sync::mpsc;

pub struct Signals {
    arrived: mpsc::Receiver<()>,
    is_graceful: Arc<AtomicBool>,
}

/// The first signal begins the shutdown, and the second aborts it.
const SIGNALS_MAX: usize = 2;

impl Signals {
    /// Installs the handlers, in a task. Until [`Signals::enable_graceful_stop`], a signal ends the process at once.
    pub fn listen(env: &Env) -> io::Result<Signals> {
        let mut termination = env::process::termination()?;
        let is_graceful = Arc::new(AtomicBool::new(false));
        let (arrives, arrived) = mpsc::channel(SIGNALS_MAX);
        let watch = {
            let is_graceful = is_graceful.clone();
            async move {
                loop {
                    termination.next().await;
                    // Startup can block its thread for seconds. Aborting it is safe, since nothing has been
                    // acknowledged yet.
                    if !is_graceful.load(Ordering::Acquire) {
                        tracing::info!("ended before it was started");
                        env::process::exit(0);
                    }
                    let _ = arrives.try_send(());
                }
            }
        };
        env.spawn.task("signals", Box::pin(watch));
        Ok(Signals { arrived, is_graceful })
    }

    /// From now on a signal no longer ends the process, and is returned by [`Signals::next`] instead.
    pub fn enable_graceful_stop(&self) {
        self.is_graceful.store(true, Ordering::Release);
    }

    pub async fn next(&mut self) {
        self.arrived.recv().await.expect("the watching task never ends");
    }
}
