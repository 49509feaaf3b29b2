//! List: the messages that match, a page at a time.

pub(crate) mod clues;
pub(crate) mod excerpt;
pub(crate) mod listing;
pub(crate) mod missing;
pub(crate) mod page;
pub(crate) mod payload_text;

use outbox_store::Store;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::failure::VerbError;
use crate::json::is_default;
use crate::list::listing::Listing;
use crate::list::page::Page;
use crate::list::payload_text::PayloadText;
use crate::selection::MessageSelection;
use crate::selection::criteria::Criteria;
use crate::selection::cutoff::clock_ms;
use crate::selection::state::State;

/// A page of this many messages fits a screen.
const DEFAULT_LIMIT: i64 = 50;
/// It keeps a page far below the size of reply that Lambda allows.
const MAX_LIMIT: i64 = 1_000;
/// Postgres takes long to compile the regular expression for a longer text.
const MAX_MATCHED_CHARS: usize = 500;

/// Which messages to list. A message must match every filter.
#[serde_with::apply(_ => #[serde(default, skip_serializing_if = "is_default")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "args", derive(clap::Args))]
#[serde(deny_unknown_fields)]
pub struct List {
    /// Which messages.
    #[serde_with(skip_apply)]
    #[serde(flatten)]
    #[cfg_attr(feature = "args", command(flatten))]
    pub selection: MessageSelection,
    /// Only messages whose payload contains exactly this text
    #[cfg_attr(feature = "args", arg(long, value_name = "TEXT", allow_negative_numbers = true))]
    pub payload_contains: Option<PayloadText>,
    /// The same in any JSON spelling: with or without spaces after : and , and with escapes
    #[cfg_attr(feature = "args", arg(long, value_name = "TEXT", allow_negative_numbers = true))]
    pub payload_matches: Option<PayloadText>,
    /// Show each payload's start, or the text around its match; a table of matches always does
    #[cfg_attr(feature = "args", arg(long))]
    pub excerpts: bool,
    /// List the oldest first
    #[cfg_attr(feature = "args", arg(long))]
    pub oldest_first: bool,
    /// Continue a listing after this id
    #[cfg_attr(feature = "args", arg(long, value_name = "ID"))]
    pub after: Option<i64>,
    /// Maximum number of messages, 1 to 1000
    #[cfg_attr(
        feature = "args",
        arg(long, value_name = "N", default_value = "50", allow_negative_numbers = true)
    )]
    pub limit: Option<i64>,
}

impl List {
    /// Checks the filters and the limit.
    pub fn check(&self) -> Result<(), VerbError> {
        self.selection.check(None)?;
        let problem = if let Some(limit) =
            self.limit.filter(|limit| !(1..=MAX_LIMIT).contains(limit))
        {
            format!(
                "the limit {limit} is not allowed; `limit` takes 1 to {MAX_LIMIT} messages, for example {DEFAULT_LIMIT}"
            )
        } else if self.payload_contains.as_ref().is_some_and(|text| text.expose().is_empty()) {
            "the text to find is empty; give `payload_contains` a value".to_owned()
        } else if self.payload_contains.is_some() && self.payload_matches.is_some() {
            "give either `payload_contains` or `payload_matches`, not both".to_owned()
        } else if (self.payload_matches.as_ref())
            .is_some_and(|text| !(1..=MAX_MATCHED_CHARS).contains(&text.expose().chars().count()))
        {
            format!(
                "the text to find must have 1 to {MAX_MATCHED_CHARS} characters (`payload_matches`)"
            )
        } else {
            return Ok(());
        };
        Err(VerbError::Usage(problem))
    }

    pub(crate) async fn run(&self, store: &Store) -> Result<Page, VerbError> {
        self.check()?;
        store.check_version().await?;
        self.selection.check_now(store).await?;
        let listed = match self.only_message_id() {
            Some(message_id) => Listing::copies(store, message_id).await,
            None => self.listing(store).list().await,
        };
        let listed = listed.map_err(|error| match error {
            error if error.is_cancelled() => VerbError::TooMuch(error),
            error => VerbError::Store(error),
        })?;
        let listed = Box::pin(self.with_missing(store, listed)).await?;
        self.with_excerpts(store, listed).await
    }

    /// Like `run`, but it reads a limited number of rows, however large the table is.
    pub(crate) async fn search(&self, store: &Store) -> Result<Page, VerbError> {
        self.check()?;
        store.check_version().await?;
        self.selection.check_now(store).await?;

        let fixed = self.selection.fixed_at(clock_ms(store).await?);
        let listed = match self.only_message_id() {
            Some(message_id) => Listing::copies(store, message_id).await?,
            None => {
                Self { selection: fixed.clone(), ..self.clone() }.listing(store).search().await?
            }
        };
        let listed = Box::pin(self.with_missing(store, listed)).await?;
        let selection = (fixed != self.selection).then_some(fixed);
        Ok(Page { selection, ..self.with_excerpts(store, listed).await? })
    }

    /// The text that it searches the payloads for.
    pub fn payload_text(&self) -> Option<&PayloadText> {
        self.payload_contains.as_ref().or(self.payload_matches.as_ref())
    }

    async fn with_excerpts(&self, store: &Store, mut page: Page) -> Result<Page, VerbError> {
        if self.excerpts {
            let mut excerpts = excerpt::fetch(store, &page.ids(), &self.criteria()).await?;
            for item in &mut page.messages {
                item.excerpt = excerpts.remove(&item.id);
            }
        }
        Ok(page)
    }

    /// A message id alone lists all its destinations, on one page and in order of id.
    fn only_message_id(&self) -> Option<Uuid> {
        let message_id = self.selection.message_id;
        let selection = MessageSelection { message_id, ..MessageSelection::default() };
        let Self { excerpts, oldest_first, limit, .. } = *self;
        let alone = Self { selection, excerpts, oldest_first, limit, ..Self::default() };
        message_id.filter(|_| *self == alone)
    }

    fn listing<'a>(&self, store: &'a Store) -> Listing<'a> {
        Listing {
            store,
            criteria: self.criteria(),
            oldest_first: self.oldest_first,
            after: self.after,
            limit: self.limit.unwrap_or(DEFAULT_LIMIT),
        }
    }

    fn criteria(&self) -> Criteria {
        let status = self.selection.implied_state();
        Criteria {
            with_erased: matches!(status, None | Some(State::Dispatched | State::Dead)),
            payload_text: self.payload_text().map(|text| text.expose().to_owned()),
            payload_pattern: self.payload_matches.as_ref().and_then(PayloadText::pattern),
            ..MessageSelection { status, ..self.selection.clone() }.into()
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_invalid_limit_or_filter_is_refused() {
        let read = |request| serde_json::from_value::<List>(request).unwrap();
        for good in [
            List::default(),
            List { limit: Some(1_000), ..List::default() },
            read(json!({"message_id": Uuid::nil(), "destination": "orders"})),
        ] {
            assert!(good.check().is_ok(), "{good:?}");
        }
        for (bad, named) in [
            (List { limit: Some(0), ..List::default() }, "1 to 1000"),
            (List { limit: Some(1_001), ..List::default() }, "the limit 1001"),
            (read(json!({"code": " "})), "code is empty"),
            (read(json!({"payload_contains": ""})), "is empty"),
            (read(json!({"payload_matches": ""})), "1 to 500"),
            (read(json!({"payload_matches": "ü".repeat(501)})), "1 to 500"),
            (read(json!({"payload_matches": "a", "payload_contains": "b"})), "not both"),
        ] {
            let error = bad.check().unwrap_err().to_string();
            assert!(error.contains(named), "{error}");
        }
    }
}
