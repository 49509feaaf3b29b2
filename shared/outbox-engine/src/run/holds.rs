//! A group goes on without its dead message once the destination's settings no longer hold it.

use outbox_publish::Publish;
use tokio::time::Instant;

use super::RunLoop;
use crate::error::Error;
use crate::store::RelayStore;

impl<P: Publish, S: RelayStore> RunLoop<'_, P, S> {
    /// Checks the next page of holds, in the first destination that needs it.
    pub(super) async fn end_holds(&mut self) -> Result<(), Error> {
        let mut all = self.sender.destinations.all.iter().enumerate();
        let Some((index, name, limit, first_group)) = all.find_map(|(index, state)| {
            let first_group = state.holds.to_check.clone()?;
            Some((index, state.settings.name.clone(), state.settings.hold_limit()?, first_group))
        }) else {
            return Ok(());
        };
        let started = Instant::now();
        let page = self.query(self.context.store.end_holds(&name, limit, &first_group)).await?;
        let now = Instant::now();
        let state = &mut self.sender.destinations.all[index];
        state.holds.on_page(page.last_group, now);
        if page.n_ended > 0 {
            tracing::warn!(
                messaging.destination.name = name,
                outbox.ended_holds = page.n_ended,
                "groups go on without their dead messages, because of on_dead or max_age"
            );
            state.groups.restart_search();
            self.sender.needs_rescan = true;
        }
        self.pace.on_query(now);
        self.check_at = now + (now - started);
        Ok(())
    }
}
