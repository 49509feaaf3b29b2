//! What a list can't find, because it has left the table.

use outbox_store::statement::{FromRow, sql};
use outbox_store::{Error, Identity, Store};

use super::List;
use crate::list::clues::{self, Clue};
use crate::list::listing::Listing;
use crate::list::page::Page;
use crate::moment::time;
use crate::selection::MessageSelection;
use crate::selection::cutoff::clock_ms;
use crate::selection::state::State;
use crate::show::Show;
use crate::show::history::History;
use crate::show::message::MessageState;

impl List {
    /// Adds the notes about discarded, erased, renamed and purged messages.
    pub(super) async fn with_missing(&self, store: &Store, mut page: Page) -> Result<Page, Error> {
        if self.after.is_none() {
            unless_forbidden(self.add_history(store, &mut page).await)?;
            page.clues.extend(unless_forbidden(clues::erasure(store, &self.selection).await)?);
        }
        if page.discarded.is_none() || self.selection.message_id.is_some() {
            page.purged = unless_forbidden(self.purged(store, &page).await)?;
        }
        Ok(page)
    }

    /// For a search by one id or message id. Several messages can have one message id, so a match
    /// doesn't prove that none is missing.
    async fn add_history(&self, store: &Store, page: &mut Page) -> Result<(), Error> {
        let show = match (self.selection.ids(), self.selection.message_id) {
            (&[id], None) if page.messages.is_empty() => Show { id: Some(id), ..Show::default() },
            (&[], Some(id)) => Show { message_id: Some(id), ..Show::default() },
            _ => return Ok(()),
        };
        let messages: Vec<_> = show.rows(store).await?.iter().map(MessageState::from_row).collect();
        let history = History::of(store, &show, &messages).await?;
        page.discarded = history.discard(show.message_id.is_some());
        if let Some(message_id) = show.message_id {
            let renamed = history.renamed(message_id);
            page.clues.extend(renamed.map(|(id, text)| Clue { id: Some(id), text }));
            if messages.is_empty() {
                page.clues.extend(clues::copies(store, message_id).await?);
            }
        }
        Ok(())
    }

    /// The first page has it if the search has a start. Any other search by filter has it at its end,
    /// and only if it has a time, or there is an archive to turn to.
    async fn purged(&self, store: &Store, page: &Page) -> Result<Option<String>, Error> {
        let selection = &self.selection;
        let has_start = selection.since.or(selection.sent_since).is_some();
        let has_filter = *selection != MessageSelection::default() || self.payload_text().is_some();
        let is_its_page =
            if has_start { self.after.is_none() } else { has_filter && page.next.is_none() };
        let has_found_all = (selection.message_id.is_some() && !page.messages.is_empty())
            || (selection.row_ids.is_some() && page.messages.len() >= selection.ids().len());
        let takes_sent = matches!(selection.implied_state(), None | Some(State::Dispatched));
        if !is_its_page || has_found_all || !takes_sent {
            return Ok(None);
        }

        let Identity { archives, unsure_archives, .. } = store.own_past().await?;
        if archives.is_empty() && unsure_archives.is_empty() {
            let has_time = has_start || selection.until.or(selection.sent_until).is_some();
            if !has_time || !store.guarded::<bool>(sql!("../purge/was_purged.sql")).await? {
                return Ok(None);
            }
        }
        let now_ms = clock_ms(store).await?;
        let starts = [selection.since, selection.sent_since].into_iter().flatten();
        let since_ms = starts.map(|start| start.in_ms(now_ms)).max();
        let first = first_sent(store).await?;
        if first.is_some() && since_ms.map(time) >= first {
            return Ok(None);
        }

        let start = first.map(|at| format!(", which starts with messages sent at {at}"));
        let start = start.unwrap_or_default();
        let rest = if !archives.is_empty() {
            format!("Purged messages are in the archive {}", archives.join(" or "))
        } else if !unsure_archives.is_empty() {
            format!("Purged messages may be in the archive {}", unsure_archives.join(" or "))
        } else {
            "Older messages, if there were any, were purged without an archive".to_owned()
        };
        Ok(Some(format!("this searched only the table{start}. {rest}")))
    }
}

/// A login that may read only the messages still gets its page.
fn unless_forbidden<T: Default>(note: Result<T, Error>) -> Result<T, Error> {
    match note {
        Err(error) if error.is_forbidden() => Ok(T::default()),
        note => note,
    }
}

/// When the table's oldest messages were sent. These times all have one format, so their texts sort
/// as they do.
///
/// The purge goes by the time of sending, so it has taken nothing that was sent after a message
/// that is still there. A time of enqueue proves nothing: delayed and dead messages stay longer.
pub(crate) async fn first_sent(store: &Store) -> Result<Option<String>, Error> {
    let sent = MessageSelection { status: Some(State::Dispatched), ..Default::default() };
    let oldest =
        Listing { store, criteria: sent.into(), oldest_first: true, after: None, limit: 50 };
    Ok(oldest.search().await?.messages.into_iter().filter_map(|it| it.dispatched_at).min())
}
