//! Delivers each new metadata image to the components that have subscribed to it.
use std::sync::Arc;

use env::sync::Mutex;
use metadata::{Delta, Image, Update};

/// The callbacks for metadata images, in order of subscription. A late one first gets the latest image in full.
#[derive(Default)]
pub(crate) struct Subscribers(Mutex<SubscriberList>);

type Listener = dyn FnMut(&Update) + Send;

#[derive(Default)]
struct SubscriberList {
    newest: Option<Arc<Image>>,
    listeners: Vec<Box<Listener>>,
}

impl Subscribers {
    pub fn publish(&self, update: &Update) {
        let SubscriberList { newest, listeners } = &mut *self.0.lock();
        *newest = Some(update.image.clone());
        listeners.iter_mut().for_each(|listener| listener(update));
    }

    /// The latest metadata image, or `None` before the first one is published.
    pub fn newest(&self) -> Option<Arc<Image>> {
        self.0.lock().newest.clone()
    }

    pub fn subscribe(&self, mut listener: Box<Listener>) {
        let mut listening = self.0.lock();
        if let Some(image) = &listening.newest {
            listener(&Update { delta: Delta::of_all(image), image: image.clone() });
        }
        listening.listeners.push(listener);
    }
}
