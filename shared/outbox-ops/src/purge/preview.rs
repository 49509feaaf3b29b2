//! Counts what a purge would delete.

use std::collections::BTreeMap;

use outbox_store::{Error, Store};
use serde::Serialize;

use super::delete::{PurgeableCount, purge_preview, purge_window};
use super::terms::PurgeTerms;
use crate::limits::BEFORE_FIRST_ID;

/// A preview stops after the window in which it passes this count, because a higher number helps
/// nobody. That takes a few seconds on a busy machine.
const PREVIEWED: i64 = 1_000_000;

const PREVIEW_WINDOW: u32 = 100_000;

/// What a purge would delete.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct PurgePreview {
    /// How many messages it would delete.
    pub matched: i64,
    /// Whether there are more than were counted.
    pub is_bounded: bool,
    /// The same by destination.
    pub destinations: Vec<PurgeableCount>,
    /// Where it would archive them first, if there is an archive.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub archive: Option<String>,
}

impl PurgePreview {
    pub(super) async fn count(
        store: &Store,
        terms: &PurgeTerms,
        source: Option<&str>,
    ) -> Result<Self, Error> {
        store.check_version().await?;

        let mut counts = BTreeMap::<String, PurgeableCount>::new();
        let mut matched = 0;
        let mut after = BEFORE_FIRST_ID;
        let mut is_bounded = false;
        loop {
            let window = purge_window(store, terms.retention, after, PREVIEW_WINDOW).await?;
            let Some(last_id) = window.last_id else { break };
            if window.first_id.is_some() {
                for of in purge_preview(store, terms.retention, after, last_id).await? {
                    matched += of.messages;
                    let total = counts.entry(of.destination.clone());
                    total.and_modify(|total| add(total, &of)).or_insert(of);
                }
            }

            is_bounded = matched >= PREVIEWED && !window.is_last;
            if window.is_last || is_bounded {
                break;
            }
            after = last_id;
        }

        let archive = terms.folder(source).map(|it| it.to_string());
        Ok(Self { matched, is_bounded, destinations: counts.into_values().collect(), archive })
    }
}

/// Adds one window's count of a destination to its total.
fn add(total: &mut PurgeableCount, of: &PurgeableCount) {
    total.messages += of.messages;
    // Both times are in UTC and have the same format, so they sort as text.
    if of.oldest_at < total.oldest_at {
        total.oldest_at.clone_from(&of.oldest_at);
    }
}
