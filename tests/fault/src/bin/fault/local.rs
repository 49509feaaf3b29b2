//! Uses `LocalStack` as the target: creates the queues, and records the messages that arrive.

use std::collections::HashMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, PoisonError};

use outbox_tests::{Queue, Received};

use crate::destination::Destination;
use crate::log::{digest, flag};
use crate::world::World;

/// A queue for each destination, and what was received from them so far.
pub(crate) struct Local {
    queues: HashMap<&'static str, Arc<Queue>>,
    received: Mutex<Vec<(&'static str, Received)>>,
}

impl Local {
    pub(crate) async fn start(destinations: &[Destination]) -> Self {
        let mut queues = HashMap::new();
        for destination in destinations {
            let is_fifo = destination.is_fifo();
            let queue = if is_fifo { Queue::fifo().await } else { Queue::standard().await };
            queues.insert(destination.name, Arc::new(queue));
        }
        Self { queues, received: Mutex::default() }
    }

    pub(crate) fn url(&self, destination: &Destination) -> String {
        self.queues[destination.name].url().to_owned()
    }

    /// Receives from a destination's queue until the phase is over and the queue is empty.
    pub(crate) async fn receive(&self, world: &World, destination: &Destination) {
        loop {
            let was_over = world.shutdown.is_cancelled();
            let batch = self.queues[destination.name].receive().await;
            if batch.is_empty() && was_over {
                return;
            }
            world.broker.responder.n_accepted.fetch_add(batch.len(), Ordering::Relaxed);
            let mut received = self.received.lock().unwrap_or_else(PoisonError::into_inner);
            received.extend(batch.into_iter().map(|message| (destination.name, message)));
        }
    }

    /// Writes the receipts to the history, in order of acceptance. The queues don't report which
    /// relay sent a message.
    pub(crate) fn write(&self, world: &World) {
        let mut received = self.received.lock().unwrap_or_else(PoisonError::into_inner);
        received.sort_by_key(|(_, message)| (message.sequence_number, message.sent_at_ms));
        for (name, message) in &*received {
            let target = self.queues[name].url();
            let attributes = message.attributes.iter().filter(|(name, _)| *name != "message_id");
            let attributes = attributes
                .map(|(name, (kind, value))| (name.as_str(), kind.as_str(), value.as_str()));
            world.log.receipt(&[
                &(message.sent_at_ms * 1000),
                &message.message_id,
                &crate::destination::last_part(target),
                &message.message_group.as_deref().unwrap_or_default(),
                &message.deduplication_id.as_deref().unwrap_or_default(),
                &digest(&message.body, attributes),
                &"",
                &message.broker_message_id,
                &flag(true),
                &"",
            ]);
        }
    }
}
