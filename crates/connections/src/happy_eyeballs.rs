//! Starts connection attempts one after another with a delay, so that one that hangs does not block the others ("Happy
//! Eyeballs", RFC 8305).
use std::collections::BTreeMap;
use std::pin::Pin;
use std::task::Poll;
use std::time::Duration;

use env::{Clock, Instant};

/// Returns the first success, or all errors in the order of the attempts. The next attempt begins when one has failed, or
/// after `delay`.
pub async fn first_success<T, E, F>(clock: &dyn Clock, delay: Duration, attempts: Vec<F>) -> Result<T, Vec<E>>
where
    F: Future<Output = Result<T, E>> + Unpin,
{
    let mut waiting = attempts.into_iter().enumerate();
    let (mut running, mut errors) = (Vec::new(), BTreeMap::new());
    loop {
        running.extend(waiting.next());
        if running.is_empty() {
            return Err(errors.into_values().collect());
        }
        let next_at = if waiting.len() > 0 { clock.now() + delay } else { Instant::NEVER };
        tokio::select! { biased;
            (place, outcome) = next_finished(&mut running) => match outcome {
                Ok(success) => return Ok(success),
                Err(error) => drop(errors.insert(place, error)),
            },
            () = clock.sleep_until(next_at) => {}
        }
    }
}

fn next_finished<F: Future + Unpin>(running: &mut Vec<(usize, F)>) -> impl Future<Output = (usize, F::Output)> {
    std::future::poll_fn(move |context| {
        for index in 0..running.len() {
            if let Poll::Ready(outcome) = Pin::new(&mut running[index].1).poll(context) {
                return Poll::Ready((running.remove(index).0, outcome));
            }
        }
        Poll::Pending
    })
}
