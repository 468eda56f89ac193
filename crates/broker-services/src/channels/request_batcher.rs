//! Batches this broker's requests to other brokers. One batch is in flight per connection, and requests that arrive
//! while all connections to their broker are busy form the next one. This saves round trips, and no abandoned request
//! lingers in a socket buffer.
use std::collections::BTreeMap;
use std::sync::Arc;

use env::sync::Mutex;
use env::{BoxFuture, Env};
use record::BrokerId;
use tokio::sync::oneshot;

/// Sends a batch of requests to a broker over the connection with this number, and returns one response for each, in
/// the same order.
type SendBatch<Q, A> = dyn Fn(BrokerId, usize, Vec<Q>) -> BoxFuture<Vec<A>> + Send + Sync;

pub struct RequestBatcher<Q, A> {
    env: Env,
    name: &'static str,
    connections_max: usize,
    send: Box<SendBatch<Q, A>>,
    queues: Mutex<BTreeMap<BrokerId, Queue<Q, A>>>,
}

struct Queue<Q, A> {
    /// The requests for the next batch, each with the channel for its response.
    waiting: Vec<(Q, oneshot::Sender<A>)>,
    /// For each connection, whether a task sends on it. One does as long as `waiting` is not empty.
    is_sending: Vec<bool>,
}

/// The maximum number of requests in one batch.
const REQUESTS_MAX: usize = 1000;

impl<Q: Send + 'static, A: Send + 'static> RequestBatcher<Q, A> {
    /// Requests reach a broker in the order of their submission only if `connections_max` is 1.
    pub fn new(env: Env, name: &'static str, connections_max: usize, send: Box<SendBatch<Q, A>>) -> Arc<Self> {
        assert!(connections_max > 0, "requests need a connection");
        Arc::new(Self { env, name, connections_max, send, queues: Mutex::default() })
    }

    /// Queues a request and waits for its response. Returns `None` only if the node shuts down meanwhile.
    pub async fn submit(self: &Arc<Self>, broker: BrokerId, question: Q) -> Option<A> {
        let (answer, answered) = oneshot::channel();
        if let Some(connection) = self.enqueue(broker, question, answer) {
            self.env.spawn.task(self.name, Box::pin(self.clone().work(broker, connection)));
        }
        answered.await.ok()
    }

    /// Returns the connection for which the caller must start a task. It is the first idle one, so that further ones are
    /// opened only when requests overlap.
    fn enqueue(&self, broker: BrokerId, request: Q, response: oneshot::Sender<A>) -> Option<usize> {
        let mut queues = self.queues.lock();
        let empty = || Queue { waiting: Vec::new(), is_sending: vec![false; self.connections_max] };
        let queue = queues.entry(broker).or_insert_with(empty);
        queue.waiting.push((request, response));

        // The task that takes the earlier requests takes this one too, unless they fill their batch.
        if queue.waiting.len() % REQUESTS_MAX != 1 {
            assert!(queue.is_sending.contains(&true), "no task sends the waiting requests");
            return None;
        }
        let connection = queue.is_sending.iter().position(|is_sending| !is_sending)?;
        queue.is_sending[connection] = true;
        Some(connection)
    }

    async fn work(self: Arc<Self>, broker: BrokerId, connection: usize) {
        loop {
            let asked: Vec<_> = {
                let mut queues = self.queues.lock();
                let queue = queues.get_mut(&broker).expect("`submit` has created the queue");
                if queue.waiting.is_empty() {
                    queue.is_sending[connection] = false;
                    return;
                }
                let count = queue.waiting.len().min(REQUESTS_MAX);
                queue.waiting.drain(..count).collect()
            };
            let (questions, askers): (Vec<Q>, Vec<oneshot::Sender<A>>) = asked.into_iter().unzip();
            let answers = (self.send)(broker, connection, questions).await;
            for (requester, answer) in askers.into_iter().zip(answers) {
                let _ = requester.send(answer);
            }
        }
    }
}
