//! Pause and resume: relays claim nothing for a paused destination.

mod target;

use std::collections::BTreeSet;

use outbox_runtime::advice::Command;
use outbox_store::Store;
use outbox_store::statement::sql;
use serde::{Deserialize, Serialize};
pub use target::TargetChange;
pub(crate) use target::if_target_is_right;

use crate::advice::ASK_BEFORE_RESUMING;
use crate::destinations::{ALL_DESTINATIONS, knows_destination};
use crate::failure::VerbError;
use crate::json::is_default;
use crate::limits::COUNTED_ROWS;
use crate::status::counted::count_destinations;
use crate::status::states::{ActivePause, destination_states};
use crate::words::name_in_words;

const NEEDS_YES: &str = "that pause is not yours, so ask its owner first. To end it anyway, pass \
    --yes, or \"yes\": true in an event";

const TARGET_NEEDS_YES: &str = "to let a relay with that target take them, pass --yes, or \"yes\": \
    true in an event. In a copy of another database, discard them first";

const NOT_COUNTED: &str = "could not count the claimed messages, which still go out; the pause has \
    settled once `status` shows 0 under claimed";

/// Which destination to pause, and why.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "args", derive(clap::Args))]
#[serde(deny_unknown_fields)]
pub struct Pause {
    /// Destination to pause (default: all)
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "args", arg(value_name = "DESTINATION"))]
    pub destination: Option<String>,
    /// Reason to record in outbox.audit
    #[serde(default)]
    #[cfg_attr(feature = "args", arg(long, value_name = "TEXT"))]
    pub reason: String,
}

/// What to resume, and why: a destination that is paused, whose circuit breaker is open or that
/// refuses a new target, or a message group that a dead message holds.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "args", derive(clap::Args))]
#[serde(deny_unknown_fields)]
#[expect(clippy::struct_excessive_bools, reason = "flags of the command line and the console")]
pub struct Resume {
    /// Destination to resume; omit it to end the pause of all destinations
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "args", arg(value_name = "DESTINATION"))]
    pub destination: Option<String>,
    /// Let this group continue past its dead message, which stays dead
    #[serde(default, alias = "group", skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "args", arg(long = "group", value_name = "GROUP"))]
    pub message_group: Option<String>,
    /// Accept this queue, topic or bus as the destination's target, and change nothing else
    ///
    /// A destination keeps its first target, and refuses a relay with any other. Its unsent
    /// messages go to the accepted target, so the command asks first if there are any. A queue's URL
    /// works too, and {source} stands for the source's name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "args", arg(long, value_name = "ARN", conflicts_with_all = ["message_group", "mine"]))]
    pub target: Option<String>,
    /// End a pause only if you made it, with the same --reason
    ///
    /// Any other pause stays: the command names its owner, and exits 1. Without a pause, it closes
    /// the circuit breaker. You are known by your user, your host and --operator.
    #[serde(default, skip_serializing_if = "is_default")]
    #[cfg_attr(feature = "args", arg(long, conflicts_with = "message_group"))]
    pub mine: bool,
    /// Don't ask for confirmation, so also end another operator's pause, or send unsent messages to
    /// a new target
    #[serde(default, skip_serializing_if = "is_default")]
    #[cfg_attr(feature = "args", arg(long))]
    pub yes: bool,
    /// The `since` of the pause that the operator has seen and confirmed. Any other pause stays.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "args", arg(skip))]
    pub paused_since: Option<String>,
    /// With a group, the `dead_at` of the message that the operator has seen holding it. If that hold
    /// has ended, any newer one stays.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "args", arg(skip))]
    pub held_since: Option<String>,
    /// Whether to close only the circuit breaker, and to change nothing during a pause.
    #[serde(default, skip_serializing_if = "is_default")]
    #[cfg_attr(feature = "args", arg(skip))]
    pub keep_pause: bool,
    /// With a target, whether only to count the unsent messages.
    #[serde(default, skip_serializing_if = "is_default")]
    #[cfg_attr(feature = "args", arg(skip))]
    pub is_preview: bool,
    /// Reason to record in outbox.audit
    #[serde(default)]
    #[cfg_attr(
        feature = "args",
        arg(
            long,
            value_name = "TEXT",
            default_value = "",
            hide_default_value = true,
            required_unless_present = "dry_run"
        )
    )]
    pub reason: String,
}

/// What a pause did.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "_typescript", derive(ts_rs::TS))]
pub struct Paused {
    /// False if it was already paused.
    pub paused: bool,
    /// How many messages relays had claimed, which still go out. The pause has settled once
    /// `status` counts none. With a long backlog, it is a lower bound.
    #[serde(default, skip_serializing_if = "is_default")]
    pub claimed: i64,
    /// The pause that was there already.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pause: Option<ActivePause>,
    /// Whether no relay or message has that destination, so that its name may be a typo.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_unknown: bool,
    /// A warning, for example that no message has that destination.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub note: Option<String>,
}

/// What a resume did.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "_typescript", derive(ts_rs::TS))]
pub struct Resumed {
    /// False if there was nothing to resume, or if it has left a pause alone.
    pub resumed: bool,
    /// The pause that has ended, or that it has left alone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pause: Option<ActivePause>,
    /// The target that the destination kept before it accepted the new one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub former_target: Option<String>,
    /// The change of target, also if it still needs a yes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub change: Option<TargetChange>,
    /// A warning, for example that another pause still applies.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub note: Option<String>,
}

impl Pause {
    /// Checks that there is a reason, and that the destination isn't empty.
    pub fn check(&self) -> Result<(), VerbError> {
        check("pause", self.destination.as_deref(), &self.reason)
    }

    pub(crate) async fn run(&self, store: &Store, actor: &str) -> Result<Paused, VerbError> {
        self.check()?;
        store.check_source().await?;
        let destination = name(self.destination.as_deref());
        let paused: bool =
            store.guarded(sql!("pause/pause.sql", destination, actor, self.reason)).await?;
        let pause = if paused { None } else { pause_of(destination, &pauses(store).await) };
        // The pause stands, because the first message may be yet to come. A failed lookup only
        // loses the warning.
        let is_unknown = destination != ALL_DESTINATIONS
            && matches!(knows_destination(store, destination).await, Ok(false));
        let claimed = n_claimed(store, destination).await;
        let note = if is_unknown {
            Some(unknown(destination, paused))
        } else {
            claimed.is_none().then(|| NOT_COUNTED.to_owned())
        };
        Ok(Paused { paused, claimed: claimed.unwrap_or(0), pause, is_unknown, note })
    }
}

impl Resume {
    /// Checks the same as for a pause, and that a group or a target comes with its destination.
    pub fn check(&self) -> Result<(), VerbError> {
        check("resume", self.destination.as_deref(), &self.reason)?;
        self.target_for(Some("source"))?;
        let problem = match (&self.message_group, name(self.destination.as_deref())) {
            (group, _) if self.target.is_some() && (group.is_some() || self.mine) => {
                "`target` ends no pause and no hold, so leave out `mine` and `message_group`"
                    .to_owned()
            }
            (_, ALL_DESTINATIONS) if self.target.is_some() => {
                "a target needs its destination too, for example \"orders\"".to_owned()
            }
            _ if self.is_preview && self.target.is_none() => {
                "`is_preview` only applies to a `target`".to_owned()
            }
            (None, _) if self.held_since.is_some() => {
                "`held_since` only applies to a `message_group`".to_owned()
            }
            (Some(_), _) if self.mine => {
                "`mine` only applies to a pause, not to a message group".to_owned()
            }
            (Some(group), ALL_DESTINATIONS) => format!(
                "the message group {group:?} needs its destination too, for example \"orders\""
            ),
            (Some(group), _) if group.is_empty() => {
                "the message group is empty; give `message_group` a value such as \"customer-7\""
                    .to_owned()
            }
            _ => return Ok(()),
        };
        Err(VerbError::Usage(problem))
    }

    pub(crate) async fn run(&self, store: &Store, actor: &str) -> Result<Resumed, VerbError> {
        self.check()?;
        let destination = name(self.destination.as_deref());
        let reason = self.reason.as_str();
        store.check_source().await?;
        // The resume clears who paused it and why, so they are read first.
        let before = pauses(store).await;
        let note = self.still_paused(&before);
        if let Some(target) = self.target_for(store.source_name())? {
            let change = self.accept(&target, store, actor).await?;
            let accepted = change.as_ref().filter(|it| it.is_accepted);
            let former_target = accepted.and_then(|it| it.kept_target.clone());
            let resumed = accepted.is_some();
            let needs_yes = change.is_some() && !resumed && !self.is_preview;
            let note = if needs_yes { Some(TARGET_NEEDS_YES.to_owned()) } else { note };
            return Ok(Resumed { resumed, pause: None, former_target, change, note });
        }
        if let Some(group) = &self.message_group {
            store.check_version().await?;
            let since = self.held_since.as_deref();
            let resume = sql!("pause/resume_group.sql", destination, group, actor, reason, since);
            let n_holders: i64 = store.guarded(resume).await?;
            // The operator may have seen only one of them.
            let holders = (n_holders > 1).then(|| {
                format!("{n_holders} dead messages held the group, and it goes on without them")
            });
            let note = holders.into_iter().chain(note).reduce(|a, b| format!("{a}; {b}"));
            return Ok(Resumed { resumed: n_holders > 0, note, ..Resumed::default() });
        }

        let (which, since) = self.which_pause();
        if store.guarded(sql!("pause/resume.sql", destination, actor, reason, which, since)).await?
        {
            let pause = pause_of(destination, &before);
            return Ok(Resumed { resumed: true, pause, note, ..Resumed::default() });
        }
        // Somebody may have paused since the first read. If this read fails, the reply must not say
        // that there was nothing to resume.
        let pause = pause_of(destination, &destination_states(&store.with_guards()).await?.pauses);
        let needs_yes = pause.is_some() && which == "own";
        let note = if needs_yes { Some(NEEDS_YES.to_owned()) } else { note };
        Ok(Resumed { resumed: false, pause, note, ..Resumed::default() })
    }

    /// The pause that may end, as `resume.sql` takes it. Of several options, the one that ends the
    /// fewest pauses counts.
    fn which_pause(&self) -> (&'static str, Option<&str>) {
        match &self.paused_since {
            _ if self.keep_pause => ("none", None),
            _ if self.mine => ("mine", None),
            Some(since) => ("none", Some(since.as_str())),
            None if self.yes => ("any", None),
            None => ("own", None),
        }
    }

    /// Lists the other pauses that still hold these messages back. Each needs a resume of its own.
    fn still_paused(&self, pauses: &[ActivePause]) -> Option<String> {
        let resumed = name(self.destination.as_deref());
        let stands = |pause: &&ActivePause| match resumed {
            ALL_DESTINATIONS => pause.destination != ALL_DESTINATIONS,
            _ if pause.destination == resumed => {
                self.message_group.is_some() || self.target.is_some()
            }
            _ => pause.destination == ALL_DESTINATIONS,
        };
        let standing: Vec<String> = pauses
            .iter()
            .filter(stands)
            .map(|pause| {
                let name = pause.destination.as_str();
                let what = if name == ALL_DESTINATIONS { "all destinations" } else { name };
                format!("{what}, {}", whose_pause(pause))
            })
            .collect();
        (!standing.is_empty())
            .then(|| format!("still paused: {}; {ASK_BEFORE_RESUMING}", standing.join("; ")))
    }
}

/// `by ada@host since 2026-11-30T18:00:00Z ("new queue")`. The name and the reason are not escaped.
pub fn whose_pause(ActivePause { by, since, reason, .. }: &ActivePause) -> String {
    let since = since.split_once('.').map_or(since.clone(), |(seconds, _)| format!("{seconds}Z"));
    let why = if reason.is_empty() { "no reason given" } else { &format!("\"{reason}\"") };
    format!("by {by} since {since} ({why})")
}

/// A failed lookup must not stop a pause or a resume, so it only loses what the reply says of them.
async fn pauses(store: &Store) -> Vec<ActivePause> {
    destination_states(&store.with_guards()).await.unwrap_or_default().pauses
}

/// Those of these destinations that are paused, also by the pause of all. Empty if the lookup fails.
pub(crate) async fn paused_among(store: &Store, mut names: BTreeSet<String>) -> BTreeSet<String> {
    if names.is_empty() {
        return names;
    }
    let pauses = pauses(store).await;
    names.retain(|name| {
        pauses
            .iter()
            .any(|pause| pause.destination == *name || pause.destination == ALL_DESTINATIONS)
    });
    names
}

/// The pause stands even if this count fails.
async fn n_claimed(store: &Store, destination: &str) -> Option<i64> {
    let counted = count_destinations(store, COUNTED_ROWS).await.ok()?;
    let backlogs = counted.iter().map(|it| &it.backlog);
    let paused =
        backlogs.filter(|it| destination == ALL_DESTINATIONS || it.destination == destination);
    Some(paused.map(|it| it.claimed).sum())
}

fn pause_of(destination: &str, pauses: &[ActivePause]) -> Option<ActivePause> {
    pauses.iter().find(|pause| pause.destination == destination).cloned()
}

/// A pause that was there already is not this operator's to undo.
fn unknown(name: &str, is_new: bool) -> String {
    let text = format!("no relay or message has the destination {}", name_in_words(name));
    let undo = Command::new("resume").arg(name).because("misspelt");
    if is_new { format!("{text}. If that is a typo, undo the pause: {undo}") } else { text }
}

fn check(verb: &str, destination: Option<&str>, reason: &str) -> Result<(), VerbError> {
    let problem = if reason.trim().is_empty() {
        format!(
            "a {verb} needs a reason for the audit log, for example `reason` \"queue repaired\""
        )
    } else if destination.is_some_and(|name| name.trim().is_empty()) {
        "the destination is empty; omit it for all destinations, or name one, for example \
         \"orders\""
            .to_owned()
    } else {
        return Ok(());
    };
    Err(VerbError::Usage(problem))
}

fn name(destination: Option<&str>) -> &str {
    destination.unwrap_or(ALL_DESTINATIONS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resuming_a_group_requires_a_destination_and_a_reason() {
        let resume = |destination: Option<&str>, group: &str, reason: &str| {
            Resume {
                destination: destination.map(str::to_owned),
                message_group: Some(group.to_owned()),
                reason: reason.to_owned(),
                ..Resume::default()
            }
            .check()
        };
        assert!(resume(Some("orders"), "customer-7", "void").is_ok());
        for (checked, named) in [
            (resume(None, "customer-7", "void"), "\"customer-7\" needs its destination"),
            (resume(Some("*"), "customer-7", "void"), "\"customer-7\" needs its destination"),
            (resume(Some("orders"), "", "void"), "message group is empty"),
            (resume(Some(" "), "customer-7", "void"), "destination is empty"),
            (resume(Some("orders"), "customer-7", " "), "reason"),
        ] {
            let error = checked.unwrap_err().to_string();
            assert!(error.contains(named), "{error}");
        }
    }
}
