//! Batches this broker's requests to other brokers. One batch is in flight per broker, and requests that arrive
//! meanwhile form the next one. This saves round trips, and no abandoned request lingers in a socket buffer.
use std::collections::BTreeMap;
use std::sync::Arc;

use env::sync::Mutex;
use env::{BoxFuture, Env};
use record::BrokerId;
use tokio::sync::oneshot;

/// Sends a batch of requests to a broker, and returns one response for each, in the same order.
type SendBatch<Q, A> = dyn Fn(BrokerId, Vec<Q>) -> BoxFuture<Vec<A>> + Send + Sync;

pub struct RequestBatcher<Q, A> {
    env: Env,
    name: &'static str,
    send: Box<SendBatch<Q, A>>,
    queues: Mutex<BTreeMap<BrokerId, Queue<Q, A>>>,
}

struct Queue<Q, A> {
    /// The requests for the next batch, each with the channel for its response.
    waiting: Vec<(Q, oneshot::Sender<A>)>,
    is_sending: bool,
}

/// The maximum number of requests in one batch.
const REQUESTS_MAX: usize = 1000;

impl<Q: Send + 'static, A: Send + 'static> RequestBatcher<Q, A> {
    pub fn new(env: Env, name: &'static str, send: Box<SendBatch<Q, A>>) -> Arc<Self> {
        Arc::new(Self { env, name, send, queues: Mutex::default() })
    }

    /// Queues a request and waits for its response. Returns `None` only if the node shuts down meanwhile.
    pub async fn submit(self: &Arc<Self>, broker: BrokerId, question: Q) -> Option<A> {
        let (answer, answered) = oneshot::channel();
        let begins = {
            let mut queues = self.queues.lock();
            let queue = queues.entry(broker).or_insert_with(|| Queue { waiting: Vec::new(), is_sending: false });
            queue.waiting.push((question, answer));
            !std::mem::replace(&mut queue.is_sending, true)
        };
        if begins {
            self.env.spawn.task(self.name, Box::pin(self.clone().work(broker)));
        }
        answered.await.ok()
    }

    async fn work(self: Arc<Self>, broker: BrokerId) {
        loop {
            let asked: Vec<_> = {
                let mut queues = self.queues.lock();
                let queue = queues.get_mut(&broker).expect("`submit` has created the queue");
                if queue.waiting.is_empty() {
                    queue.is_sending = false;
                    return;
                }
                let count = queue.waiting.len().min(REQUESTS_MAX);
                queue.waiting.drain(..count).collect()
            };
            let (questions, askers): (Vec<Q>, Vec<oneshot::Sender<A>>) = asked.into_iter().unzip();
            let answers = (self.send)(broker, questions).await;
            for (requester, answer) in askers.into_iter().zip(answers) {
                let _ = requester.send(answer);
            }
        }
    }
}
