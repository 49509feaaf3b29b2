//! The released doctor.

#[cfg(feature = "destinations")]
use std::collections::BTreeMap;

use outbox_ops::Examined;
#[cfg(any(feature = "destinations", feature = "wake"))]
use outbox_ops::Finding;
use outbox_store::{Login, Role, Store};
use serde::{Deserialize, Serialize};

use crate::error::Error;

/// The options of `doctor`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Doctor {
    /// The role to check the login for. The default is the role that it is a member of.
    #[serde(default, rename = "as", skip_serializing_if = "Option::is_none")]
    pub role: Option<Role>,
}

impl Doctor {
    /// Checks the database and the login, and writes nothing.
    ///
    /// # Errors
    /// [`Error::Store`] if the database is down. A statement that it refuses becomes a finding.
    pub async fn examine(self, store: &Store) -> Result<Examined, Error> {
        Self::examine_as(store, self.role.map(Login::from)).await
    }

    /// The same for any kind of login, including a consumer's.
    pub async fn examine_as(store: &Store, role: Option<Login>) -> Result<Examined, Error> {
        outbox_ops::Doctor::examine_as(store, role).await.map_err(Error::of)
    }

    /// Reports messages whose destination is not in the settings.
    #[cfg(feature = "destinations")]
    pub fn unknown_destinations(
        backlog: &[outbox_store::Backlog],
        known: &outbox::Destinations,
    ) -> Vec<Finding> {
        outbox_ops::Doctor::unknown_destinations(backlog, known)
    }

    /// Checks the destinations in the order of their names, without sending a message.
    /// `allowed_bytes` is from [`Examined`].
    #[cfg(feature = "destinations")]
    pub async fn examine_destinations(
        publisher: &outbox_publish::AwsPublisher,
        destinations: &outbox::Destinations,
        allowed_bytes: Option<&BTreeMap<String, usize>>,
        schema: &str,
    ) -> Vec<Finding> {
        outbox_ops::Doctor::examine_destinations(
            None,
            publisher,
            destinations,
            allowed_bytes,
            schema,
        )
        .await
    }

    /// Sends a test wake to the wake queue, which takes three seconds at most.
    #[cfg(feature = "wake")]
    pub async fn examine_wake_queue(queue: &outbox_wake::WakeQueue) -> Finding {
        outbox_ops::Doctor::examine_wake_queue(queue).await
    }
}
