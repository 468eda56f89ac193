//! Runs the simulator's clients on the real network. They switch only at an `await`, as they do in a simulation, and a
//! failed check in any of them fails the test.
use std::any::Any;
use std::sync::Arc;

use env::{BoxFuture, Env, Spawn, Worker, WorkerHandle};
use tokio::sync::mpsc;

struct ReportsPanics(mpsc::UnboundedSender<Box<dyn Any + Send>>);

pub fn run<T, F: Future<Output = T>>(test: impl FnOnce(Env) -> F) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let (sender, mut panics) = mpsc::unbounded_channel();
    runtime.block_on(async {
        let env = Env { spawn: Arc::new(ReportsPanics(sender)), ..env::real::env() };
        tokio::select! { biased;
            Some(panic) = panics.recv() => std::panic::resume_unwind(panic),
            result = Box::pin(test(env)) => result,
        }
    })
}

impl Spawn for ReportsPanics {
    fn task(&self, _name: &'static str, future: BoxFuture<()>) {
        let (task, panics) = (tokio::spawn(future), self.0.clone());
        tokio::spawn(async move { task.await.map_err(|error| error.try_into_panic().map(|it| panics.send(it))) });
    }

    fn worker(&self, name: &'static str, _worker: Box<dyn Worker>) -> WorkerHandle {
        unreachable!("a client has started the worker {name}")
    }
}
