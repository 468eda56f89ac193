//! Questions of this broker to others, in one request at a time to each: questions that come meanwhile go together in
//! the next one. So many askers cost few requests, and no question that was given up lies in a buffer and arrives late.
use std::collections::BTreeMap;
use std::sync::Arc;

use env::{BoxFuture, Env};
use parking_lot::Mutex;
use record::BrokerId;
use tokio::sync::oneshot;

/// Sends questions to a broker, and gives as many answers, in their order.
type Send<Q, A> = dyn Fn(BrokerId, Vec<Q>) -> BoxFuture<Vec<A>> + std::marker::Send + Sync;

pub struct RequestBatcher<Q, A> {
    env: Env,
    name: &'static str,
    send: Box<Send<Q, A>>,
    queues: Mutex<BTreeMap<BrokerId, Queue<Q, A>>>,
}

struct Queue<Q, A> {
    /// Questions, each with the sender for its answer.
    waiting: Vec<(Q, oneshot::Sender<A>)>,
    is_sending: bool,
}

/// The most questions in one request.
const REQUESTS_MAX: usize = 1000;

impl<Q: std::marker::Send + 'static, A: std::marker::Send + 'static> RequestBatcher<Q, A> {
    pub fn new(env: Env, name: &'static str, send: Box<Send<Q, A>>) -> Arc<Self> {
        Arc::new(Self { env, name, send, queues: Mutex::default() })
    }

    /// `None` only if the node stops meanwhile.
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
