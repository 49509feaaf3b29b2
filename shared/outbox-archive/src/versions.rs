//! Lists and deletes the versions of objects, for an erasure. It also serves places of large
//! bodies.

use outbox_s3::{History, Version, VersionListing, WantedKeys};

use crate::archive::Archive;

/// Each failure is a sentence that names the place and the cause.
impl Archive {
    /// All versions of the archive's objects.
    pub async fn histories(&self) -> Result<VersionListing, String> {
        let filter = |key: &str| self.object(key.to_owned()).is_some();
        self.listing(WantedKeys { prefix: &self.prefix(), delimiter: None, filter: &filter }).await
    }

    /// All versions of the objects that are directly at this location, and whose keys pass the
    /// filter.
    pub async fn histories_of(
        &self,
        filter: impl Fn(&str) -> bool + Sync,
    ) -> Result<VersionListing, String> {
        self.listing(WantedKeys {
            prefix: &self.location.key(""),
            delimiter: Some("/"),
            filter: &filter,
        })
        .await
    }

    /// All versions of one object.
    pub async fn history(&self, key: &str) -> Result<History, String> {
        let mut listing =
            self.listing(WantedKeys { prefix: key, delimiter: None, filter: &|_| true }).await?;
        Ok(listing.by_key.remove(key).unwrap_or_default())
    }

    async fn listing(&self, wanted: WantedKeys<'_>) -> Result<VersionListing, String> {
        let listing = Box::pin(self.objects.histories(self.location.bucket(), wanted)).await;
        listing.map_err(|cause| {
            // A wrong endpoint gives the same answer as a deleted bucket.
            let advice = if cause == "NoSuchBucket" {
                " (docs/operating/erasure.md#a-deleted-bucket)"
            } else {
                ""
            };
            format!("cannot list {}: {cause}{advice}", self.address_of(wanted.prefix, None))
        })
    }

    /// Deletes an object with all its versions and delete markers. Returns a sentence for each that
    /// stays.
    pub async fn delete_whole(&self, key: &str, listed: &History) -> Vec<String> {
        if !listed.versions.iter().any(|version| version.is_current) {
            return self.delete_versions(key, listed).await;
        }
        // A plain delete is enough without versioning, and needs no permission for versions. The
        // listing shows whether it worked.
        _ = self.objects.delete_version(self.location.bucket(), key, None).await;
        match self.history(key).await {
            Ok(rest) => self.delete_versions(key, &rest).await,
            Err(problem) => vec![problem],
        }
    }

    /// Deletes these versions, and then these delete markers. Returns a sentence for each that
    /// stays.
    pub async fn delete_versions(&self, key: &str, doomed: &History) -> Vec<String> {
        let mut left = Vec::new();
        for version in &doomed.versions {
            left.extend(self.delete_version(key, version).await.err());
        }
        let has_data = !left.is_empty();
        for marker in &doomed.markers {
            if has_data {
                let address = self.address_of(key, marker.id.as_deref());
                left.push(format!("kept the delete marker {address}, because it hides a version"));
            } else {
                left.extend(self.delete_version(key, marker).await.err());
            }
        }
        left
    }

    async fn delete_version(&self, key: &str, version: &Version) -> Result<(), String> {
        let address = self.address_of(key, version.id.as_deref());
        let deleted =
            self.objects.delete_version(self.location.bucket(), key, version.id.clone()).await;
        deleted.map_err(|cause| format!("cannot delete {address}: {cause}"))
    }
}
