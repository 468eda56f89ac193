//! Runs the library's calls that read files or wait for a KDC. Each gets a short-lived thread, so that no task thread
//! blocks. A call cannot be cancelled, so it keeps its permits until it returns, even if its caller has given up.
use std::sync::Arc;
use std::time::Duration;

use env::{Env, one_shot_worker};
use tokio::sync::{Semaphore, oneshot};

use crate::{Cause, KerberosError};

/// A kind of calls, with its own bounds, so that a KDC that hangs does not keep clients out.
pub(crate) struct Calls {
    threads: Semaphore,
    timeout: Duration,
    /// What the calls wait for, for the error of a timeout.
    awaited: (Cause, &'static str),
}

const KDC: (Cause, &str) = (Cause::Kdc, "the KDC");
/// These calls read only the keytab and the replay cache.
pub(crate) static ACCEPTS: Calls = Calls::new(8, 20, (Cause::Keytab, "the keytab or the replay cache"));
/// The library tries each KDC in turn, which takes about half a minute if none responds.
pub(crate) static LOGINS: Calls = Calls::new(4, 60, KDC);
/// The timeout is shorter than that of a connection, so that the error names the KDC. A late ticket is cached.
pub(crate) static SERVICE_TICKETS: Calls = Calls::new(16, 5, KDC);

impl Calls {
    const fn new(threads_max: usize, timeout_seconds: u64, awaited: (Cause, &'static str)) -> Self {
        Self { threads: Semaphore::const_new(threads_max), timeout: Duration::from_secs(timeout_seconds), awaited }
    }

    /// Runs `call`, after it has got a permit of `turn` too if there is one.
    pub async fn run<T: Send + 'static>(
        &'static self,
        env: &Env,
        turn: Option<Arc<Semaphore>>,
        call: impl FnOnce() -> Result<T, KerberosError> + Send + 'static,
    ) -> Result<T, KerberosError> {
        self.within_timeout(env, async {
            let turn = match turn {
                Some(turn) => turn.acquire_owned().await.ok(),
                None => None,
            };
            let (thread, (sender, receiver)) = (self.threads.acquire().await, oneshot::channel());
            let job = move || {
                drop(sender.send(call()));
                drop((turn, thread));
            };
            env.spawn.worker("kerberos", one_shot_worker(job));
            receiver.await.map_err(|_| KerberosError::new(Cause::Other, "the process is ending"))?
        })
        .await
    }

    pub async fn within_timeout<T>(
        &self,
        env: &Env,
        work: impl Future<Output = Result<T, KerberosError>>,
    ) -> Result<T, KerberosError> {
        let (cause, awaited) = self.awaited;
        tokio::select! {
            biased;
            outcome = work => outcome,
            () = env.clock.sleep_until(env.clock.now() + self.timeout) => {
                Err(KerberosError::new(cause, format!("{awaited} has not responded in {} s", self.timeout.as_secs())))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    #[test]
    fn a_call_that_hangs_times_out_and_keeps_its_thread_until_it_returns() {
        static ONE: Calls = Calls::new(1, 1, KDC);
        let runtime = env::real::Runtime::new(1).unwrap();
        let (env, (release, released)) = (runtime.env(), mpsc::channel::<()>());
        runtime.block_on(async {
            let hung = ONE.run(&env, None, move || Ok(released.recv())).await;
            assert_eq!(hung.unwrap_err().cause, Cause::Kdc);
            assert!(ONE.run(&env, None, || Ok(())).await.is_err(), "no second thread is started");
            drop(release);
            drop(ONE.threads.acquire().await);
        });
    }
}
