//! What a bucket's lifecycle rules do to the large bodies under a prefix.

use std::time::Duration;

use aws_sdk_s3::primitives::{DateTime, DateTimeFormat};
use aws_sdk_s3::types::{ExpirationStatus, LifecycleRule, TransitionStorageClass};

use crate::{LifecycleError, Objects, ProvideErrorMetadata, within};

/// When bodies become unreadable, and whether they are ever deleted. These are separate questions,
/// because with versioning, expiry only hides an object.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Lifecycle {
    /// The lowest age in days at which a rule expires a body, or moves it to Glacier.
    pub unreadable_after_days: Option<u32>,
    /// The earliest date, as `YYYY-MM-DD`, from which a rule does that to bodies of any age.
    pub unreadable_from: Option<String>,
    /// What no rule deletes.
    pub kept: Option<Kept>,
}

/// What a bucket keeps forever.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kept {
    /// Every body.
    All,
    /// The bodies that the rules don't select.
    Others,
    /// The hidden versions of expired bodies.
    OldVersions,
}

impl Objects {
    /// Reads the bucket's rules for the bodies under that prefix. They belong to messages of more than
    /// `above` bytes.
    ///
    /// # Errors
    /// [`LifecycleError`], even for a role that may write, because this needs another permission.
    pub async fn lifecycle(
        &self,
        bucket: &str,
        prefix: &str,
        above: usize,
        time: Duration,
    ) -> Result<Lifecycle, LifecycleError> {
        let ask = self.client.get_bucket_lifecycle_configuration().bucket(bucket).customize();
        let rules = match ask.config_override(within(time)).send().await {
            Err(error) if error.code() == Some("NoSuchLifecycleConfiguration") => Vec::new(),
            answer => answer?.rules.unwrap_or_default(),
        };
        let mut lifecycle = Lifecycle::of(&rules, prefix, above);
        if lifecycle.kept == Some(Kept::OldVersions) && !self.may_keep_versions(bucket, time).await
        {
            lifecycle.kept = None;
        }
        Ok(lifecycle)
    }
}

impl Lifecycle {
    /// Assumes that the bucket has versioning.
    fn of(rules: &[LifecycleRule], prefix: &str, above: usize) -> Self {
        let reaching = |least| rules.iter().filter(move |rule| reach(rule, prefix, above) >= least);
        let expires = |rule: &LifecycleRule| {
            rule.expiration().is_some_and(|it| it.days.is_some() || it.date.is_some())
        };
        let deletes_old_versions = |rule: &LifecycleRule| {
            rule.noncurrent_version_expiration().is_some_and(|old| {
                old.noncurrent_days.is_some() && old.newer_noncurrent_versions.unwrap_or(0) == 0
            })
        };
        let kept = if reaching(Reach::All).any(expires) {
            (!reaching(Reach::All).any(deletes_old_versions)).then_some(Kept::OldVersions)
        } else if reaching(Reach::Some).any(expires) {
            Some(Kept::Others)
        } else {
            Some(Kept::All)
        };

        let ends = || reaching(Reach::Some).flat_map(ends_of_reading);
        let date = ends().filter_map(|(_, date)| date).min();
        Self {
            unreadable_after_days: ends().filter_map(|(days, _)| days?.try_into().ok()).min(),
            unreadable_from: date.and_then(|date| {
                Some(date.fmt(DateTimeFormat::DateTime).ok()?.get(..10)?.to_owned())
            }),
            kept,
        }
    }
}

/// The age and the date of each action after which `GetObject` fails.
fn ends_of_reading(rule: &LifecycleRule) -> impl Iterator<Item = (Option<i32>, Option<DateTime>)> {
    use TransitionStorageClass::{DeepArchive, Glacier};
    let moves = rule.transitions().iter();
    let freezes = moves.filter(|it| matches!(it.storage_class, Some(Glacier | DeepArchive)));
    rule.expiration()
        .map(|it| (it.days, it.date))
        .into_iter()
        .chain(freezes.map(|it| (it.days, it.date)))
}

/// How many of the bodies a rule selects.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Reach {
    None,
    Some,
    All,
}

/// A body has no tags, and its name begins with a UUID.
fn reach(rule: &LifecycleRule, prefix: &str, above: usize) -> Reach {
    let filter = rule.filter();
    let both = filter.and_then(|filter| filter.and());
    let has_tags =
        filter.is_some_and(|it| it.tag.is_some()) || both.is_some_and(|it| !it.tags().is_empty());
    if has_tags || rule.status != ExpirationStatus::Enabled {
        return Reach::None;
    }

    #[expect(deprecated, reason = "rules from before there were filters have it still")]
    let own = rule.prefix();
    let start = both.and_then(|it| it.prefix()).or(filter.and_then(|it| it.prefix())).or(own);
    let start = start.unwrap_or_default();
    // A message's size includes its attributes, so a body may be somewhat smaller.
    let smallest = i64::try_from(above / 2).unwrap_or(i64::MAX);
    let from = both
        .and_then(|it| it.object_size_greater_than)
        .or(filter.and_then(|it| it.object_size_greater_than));
    let below = both
        .and_then(|it| it.object_size_less_than)
        .or(filter.and_then(|it| it.object_size_less_than));
    let below = below.filter(|size| *size > 0);
    if below.is_some_and(|size| size <= smallest) {
        return Reach::None;
    }
    let has_size = below.is_some() || from > Some(smallest);
    let may_begin_uuid = |text: &str| text.bytes().all(|it| it.is_ascii_hexdigit() || it == b'-');
    match (prefix.starts_with(start), has_size) {
        (true, false) => Reach::All,
        (true, true) => Reach::Some,
        _ if start.strip_prefix(prefix).is_some_and(may_begin_uuid) => Reach::Some,
        _ => Reach::None,
    }
}

#[cfg(test)]
mod tests {
    use aws_sdk_s3::types::builders::{LifecycleRuleBuilder, LifecycleRuleFilterBuilder};
    use aws_sdk_s3::types::{LifecycleExpiration, LifecycleRuleFilter, Tag, Transition};

    use super::*;

    fn under(prefix: &str) -> LifecycleRuleFilterBuilder {
        LifecycleRuleFilter::builder().prefix(prefix)
    }

    fn rule(filter: LifecycleRuleFilterBuilder) -> LifecycleRuleBuilder {
        LifecycleRule::builder().status(ExpirationStatus::Enabled).filter(filter.build())
    }

    fn after(days: i32, filter: LifecycleRuleFilterBuilder) -> LifecycleRuleBuilder {
        rule(filter).expiration(LifecycleExpiration::builder().days(days).build())
    }

    fn of(rules: &[LifecycleRuleBuilder]) -> Lifecycle {
        let rules = rules.iter().map(|rule| rule.clone().build().expect("it has a status"));
        Lifecycle::of(&rules.collect::<Vec<_>>(), "outbox/", 262_144)
    }

    #[test]
    fn the_earliest_rule_that_can_select_a_body_counts() {
        let tag = Tag::builder().key("temporary").value("yes").build().expect("a tag");
        let moves = |class| {
            let transition = Transition::builder().days(1).storage_class(class).build();
            rule(under("")).transitions(transition)
        };
        let large = LifecycleRuleFilter::builder().object_size_greater_than(131_072);
        for (other, days) in [
            (after(1, under("out")), 1),
            (after(1, under("outbox/0")), 1),
            (after(1, large), 1),
            (after(1, LifecycleRuleFilter::builder().object_size_less_than(1_000_000)), 1),
            (after(1, LifecycleRuleFilter::builder().object_size_less_than(1_024)), 60),
            (moves(TransitionStorageClass::Glacier), 1),
            (moves(TransitionStorageClass::GlacierIr), 60),
            (after(1, under("outbox/logs/")), 60),
            (after(1, under("outbox-old/")), 60),
            (after(1, LifecycleRuleFilter::builder().tag(tag)), 60),
            (after(1, under("")).status(ExpirationStatus::Disabled), 60),
        ] {
            let found = of(&[after(60, under("outbox/")), other.clone()]);
            assert_eq!(found.unreadable_after_days, Some(days), "{other:?}");
        }
    }

    #[test]
    fn an_expiry_by_date_counts() {
        let on = LifecycleExpiration::builder().date(DateTime::from_secs(1_577_836_800)).build();
        let found = of(&[rule(under("")).expiration(on)]);
        assert_eq!(found.unreadable_from.as_deref(), Some("2020-01-01"));
        assert_eq!((found.unreadable_after_days, found.kept), (None, Some(Kept::OldVersions)));
    }

    #[test]
    fn what_is_kept_is_judged_apart_from_what_expires() {
        for (prefix, days, kept) in [
            ("elsewhere/", None, Kept::All),
            ("outbox/0", Some(1), Kept::Others),
            ("outbox/", Some(1), Kept::OldVersions),
        ] {
            let found = of(&[after(1, under(prefix))]);
            assert_eq!((found.unreadable_after_days, found.kept), (days, Some(kept)), "{prefix}");
        }
    }
}
