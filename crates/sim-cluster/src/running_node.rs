//! A simulated node that has started. A real process exits after a fatal failure. A simulated one may go on unnoticed, so
//! it reports such a failure to the teardown when it is stopped or dropped.
use std::ops::Deref;
use std::pin::pin;
use std::task::{Context, Poll, Waker};

use env::BoxFuture;
use node::{ApiListeners, ControllerOnlyNode, Node};

use crate::note_exit;

/// A node of any role. One that is a broker dereferences to its [`Node`].
pub struct RunningNode {
    id: i32,
    /// Only [`RunningNode::stop`] takes this.
    role: Option<Role>,
}

pub(crate) enum Role {
    Broker(Box<Node>),
    Controller(Box<ControllerOnlyNode>),
}

impl RunningNode {
    pub(crate) fn new(id: i32, role: Role) -> Self {
        Self { id, role: Some(role) }
    }

    fn role(&self) -> &Role {
        self.role.as_ref().expect("a stop consumes the node")
    }

    pub fn as_broker(&self) -> Option<&Node> {
        match self.role() {
            Role::Broker(node) => Some(node),
            Role::Controller(_) => None,
        }
    }

    /// Starts the console and the other HTTP listeners, as a broker's process does.
    pub fn serve_apis(&mut self, listeners: ApiListeners) {
        let Some(Role::Broker(node)) = &mut self.role else { panic!("node {} is no broker", self.id) };
        node.serve_apis(listeners);
    }

    pub fn cluster_id(&self) -> &str {
        match self.role() {
            Role::Broker(node) => &node.broker().cluster_id,
            Role::Controller(node) => node.cluster_id(),
        }
    }

    /// Waits for a failure after which a real process exits, and returns its reason.
    pub async fn failed(&self) -> String {
        match self.role() {
            Role::Broker(node) => node.failed().await,
            Role::Controller(node) => {
                node.failed().await;
                "the metadata log has failed".to_owned()
            }
        }
    }

    pub fn stop(mut self) -> BoxFuture<()> {
        self.report_failure();
        match self.role.take().expect("a stop consumes the node") {
            Role::Broker(node) => Box::pin(node.stop()),
            Role::Controller(node) => Box::pin(node.stop()),
        }
    }

    /// Polls only once, since a task that waited would add events and so change the run.
    fn report_failure(&self) {
        if let Poll::Ready(reason) = pin!(self.failed()).poll(&mut Context::from_waker(Waker::noop())) {
            note_exit(self.id, &reason);
        }
    }
}

impl Deref for RunningNode {
    type Target = Node;

    fn deref(&self) -> &Node {
        self.as_broker().expect("the node is a broker")
    }
}

impl Drop for RunningNode {
    fn drop(&mut self) {
        // A killed controller looks like a failed one. The teardown learns of its failure from the ERROR that it logs.
        if matches!(self.role, Some(Role::Broker(_))) {
            self.report_failure();
        }
    }
}
