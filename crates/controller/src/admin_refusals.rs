//! The parts of the refusals and warnings that the `ottla` commands get.

use private_api::admin_messages::Response;

/// A refusal that lasts until the operator acts.
pub fn refused(reason: String) -> Response {
    Response::Refused { reasons: vec![reason], is_retriable: false }
}

/// Names the first partitions of a kind for a message, and counts the others.
#[derive(Clone, Debug, Default)]
pub struct PartitionList {
    named: Vec<String>,
    count: usize,
}

impl PartitionList {
    const NAMED_MAX: usize = 10;

    pub fn push(&mut self, topic: &str, index: i32) {
        self.count += 1;
        if self.named.len() < Self::NAMED_MAX {
            self.named.push(format!("{topic}-{index}"));
        }
    }

    pub fn count(&self) -> usize {
        self.count
    }

    /// The list as part of a sentence, or `None` if it is empty.
    pub fn text(&self) -> Option<String> {
        let named = self.named.join(", ");
        match self.count - self.named.len() {
            0 => (!named.is_empty()).then_some(named),
            more => Some(format!("{named} and {more} more")),
        }
    }
}
