//! An erasure that has finished with the table, and its further requests to the database.

use std::time::Duration;

use outbox_archive::Archive;
use outbox_ops::{
    BodyOwners, EndErase, Erase, ErasureEnd, ErasureState, Failure, PossibleCopies, Request, Sought,
};
use outbox_store::Identity;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::time::sleep;
use uuid::Uuid;

use super::findings::Findings;
use super::place::ErasurePlace;
use crate::archive::{Whose, is_own, whose_mark};
use crate::backend::Backend;

/// Together they give a purge ten seconds to finish its upload.
const UPLOAD_CHECKS: u32 = 40;
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

pub(super) struct ErasureJob<'a> {
    pub(super) backend: &'a Backend,
    /// The request as the operator gave it.
    pub(super) typed: &'a Erase,
    /// The same with the places in the operator's settings.
    pub(super) erase: &'a Erase,
    /// From the reply to the last step.
    pub(super) state: &'a ErasureState,
    pub(super) actor: &'a str,
    pub(super) identity: Identity,
    /// The uploads to the archive that may have erased text.
    pub(super) uploads: Vec<Uuid>,
    /// The recorded archives in which no purge has stored an object.
    pub(super) unused_archives: Vec<String>,
    pub(super) sought: Sought,
}

impl ErasureJob<'_> {
    /// Whether it erases a match with this owner. Every change in S3 depends on this.
    pub(super) fn takes(&self, place: &ErasurePlace, whose: Whose) -> bool {
        place.is_confirmed && self.wants(place, whose)
    }

    /// Reports a match that it doesn't take.
    pub(super) fn skip(
        &self,
        place: &ErasurePlace,
        key: &str,
        whose: Whose,
        findings: &mut Findings,
    ) {
        let is_wanted = self.wants(place, whose);
        if !is_wanted {
            findings.skip_foreign(place, key, whose);
        }
        if is_wanted || whose == Whose::Unsure {
            findings.ask_about(place);
        }
    }

    /// Whether the request covers this owner. A folder with an earlier name may have a new tenant,
    /// so the operator must type it.
    pub(super) fn wants(&self, place: &Archive, whose: Whose) -> bool {
        let is_asked_for = || {
            let address = place.location().to_string();
            let mut typed = self.typed.archives.iter().chain(&self.typed.bodies);
            is_own(&address, self.backend.source())
                || typed.any(|it| it.trim_end_matches('/') == address)
        };
        match whose {
            Whose::Own => true,
            Whose::Unsure => self.erase.other_outboxes,
            Whose::Other => self.erase.other_outboxes && is_asked_for(),
        }
    }

    /// Whose object this is. `is_marked_by` says whether its key names that outbox.
    pub(super) fn whose_mark(&self, place: &Archive, is_marked_by: impl Fn(Uuid) -> bool) -> Whose {
        whose_mark(
            &self.identity,
            self.backend.source(),
            &place.location().to_string(),
            is_marked_by,
        )
    }

    pub(super) async fn body_owners(&self, ids: Vec<i64>) -> Result<BodyOwners, Failure> {
        self.send(Request::BodyOwners { ids }).await
    }

    /// Names the replays that may have copied its messages under new ids.
    pub(super) async fn possible_copies(
        &self,
        archived: Vec<Value>,
    ) -> Result<Vec<String>, Failure> {
        if !self.sought.has_new_id_replays() {
            return Ok(Vec::new());
        }
        let request =
            PossibleCopies { erase: self.erase.clone(), state: self.state.clone(), archived };
        self.send(Request::PossibleCopies(request.into())).await
    }

    /// Returns whether its uploads have ended.
    pub(super) async fn wait_for_uploads(&self) -> Result<bool, Failure> {
        if self.uploads.is_empty() {
            return Ok(true);
        }
        for _ in 0..UPLOAD_CHECKS {
            let under_way: Vec<Uuid> = self.send(Request::Uploads {}).await?;
            if !self.uploads.iter().any(|id| under_way.contains(id)) {
                return Ok(true);
            }
            sleep(CHECK_INTERVAL).await;
        }
        Ok(false)
    }

    pub(super) async fn record(&self, end: ErasureEnd) -> Result<(), Failure> {
        if self.erase.dry_run {
            return Ok(());
        }
        let end = EndErase { erase: self.erase.clone(), state: self.state.clone(), end };
        self.send(Request::EndErase(end.into())).await
    }

    async fn send<T: DeserializeOwned>(&self, request: Request) -> Result<T, Failure> {
        Ok(Box::pin(self.backend.step(request, self.actor)).await?.0)
    }
}
