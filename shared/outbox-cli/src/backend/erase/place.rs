//! The locations in S3 that an erasure searches. It changes only the confirmed ones, because a copy
//! of a database lists the original's too.

use std::ops::Deref;

use outbox_archive::Archive;
use outbox_ops::Failure;
use outbox_runtime::SdkConfig;

use crate::archive::location;

pub(super) struct ErasurePlace {
    objects: Archive,
    /// Whether this database's relay or purge has used it, or the operator has named it.
    pub(super) is_confirmed: bool,
    /// The option that names it.
    option: &'static str,
}

impl ErasurePlace {
    pub(super) fn open_all(
        aws: &SdkConfig,
        option: &'static str,
        addresses: &[String],
        confirmed: &[String],
    ) -> Result<Vec<Self>, Failure> {
        let open = |address: &String| {
            let objects = Archive::new(aws, location(address)?);
            Ok(Self { objects, is_confirmed: confirmed.contains(address), option })
        };
        addresses.iter().map(open).collect()
    }

    /// Asks the operator whose place this is, unless it is confirmed.
    pub(super) fn question(&self) -> Option<String> {
        let (address, option) = (self.location(), self.option);
        (!self.is_confirmed).then(|| {
            format!(
                "{address} may be another database's: no relay or purge has used it since this database \
                 was started, restored or copied. If it is this database's, add {option} {address}. In a \
                 copy, leave it alone (docs/operating/erasure.md#an-unconfirmed-location)"
            )
        })
    }
}

impl Deref for ErasurePlace {
    type Target = Archive;

    fn deref(&self) -> &Archive {
        &self.objects
    }
}
