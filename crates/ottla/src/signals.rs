//! SIGTERM and SIGINT in the life of a broker. A signal ends a start, asks a running broker to stop, or cuts a stop short.
//! Knows nothing of how a node stops.
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use env::Env;
use tokio::sync::mpsc;

pub struct Signals {
    arrived: mpsc::Receiver<()>,
    is_graceful: Arc<AtomicBool>,
}

/// The first signal stops the node, the second one cuts the stop short.
const SIGNALS_MAX: usize = 2;

impl Signals {
    /// From now on signals end the process at once, until [`Signals::enable_graceful_stop`]. Must be called in a task.
    pub fn listen(env: &Env) -> io::Result<Signals> {
        let mut termination = env::process::termination()?;
        let is_graceful = Arc::new(AtomicBool::new(false));
        let (arrives, arrived) = mpsc::channel(SIGNALS_MAX);
        let watch = {
            let is_graceful = is_graceful.clone();
            async move {
                loop {
                    termination.next().await;
                    // A start can block its thread for seconds. It may be cut short, since nothing is acknowledged yet.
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

    /// From now on [`Signals::next`] gives the signals.
    pub fn enable_graceful_stop(&self) {
        self.is_graceful.store(true, Ordering::Release);
    }

    pub async fn next(&mut self) {
        self.arrived.recv().await.expect("the watching task never ends");
    }
}
