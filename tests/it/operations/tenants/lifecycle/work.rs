//! What producers, relays and operators do for a tenant. Each method does it to the real outbox and
//! to the model.

use std::collections::BTreeSet;

use outbox_tests::Process;
use serde_json::json;
use uuid::Uuid;

use super::model::{ARCHIVE, Kind, Message, Origin, Status, Stored, name_number};
use super::world::{Tenant, World};

const GROUPS: [&str; 2] = ["customer-ada", "customer-bob"];
const CORRELATION_IDS: [&str; 2] = ["order-one", "order-two"];
const PLACES_FOR_BODIES: [&str; 2] = ["bodies", "large"];

impl World {
    pub(super) async fn traffic(&mut self, tenant: usize) {
        self.enqueue(tenant, Kind::Small).await;
        self.enqueue(tenant, Kind::Large).await;
        self.relay(tenant).await;
    }

    pub(super) async fn discard(&mut self, tenant: usize) {
        self.resume(tenant).await;
        self.enqueue(tenant, Kind::Refused).await;
        self.relay(tenant).await;
        self.outbox(tenant, "discard --all --yes --reason refused", 0).await;
        self.tenants[tenant].model.delete(Status::Dead);
    }

    /// Purges this tenant, or all.
    pub(super) async fn purge(&mut self, tenant: usize) {
        self.dispatched(tenant).await;
        let purged = if self.rng.bool() {
            self.outbox(tenant, "purge", 0).await;
            &mut self.tenants[tenant..=tenant]
        } else {
            let ended = Process::start(self.command("purge")).ended().await;
            assert_eq!(ended.code, Some(0), "{}", ended.output);
            &mut self.tenants[..]
        };
        for Tenant { name, model, .. } in purged {
            model.purge(name);
        }
    }

    pub(super) async fn replay_table(&mut self, tenant: usize) {
        let messages = self.dispatched(tenant).await;
        self.replay(tenant, "", messages).await;
    }

    pub(super) async fn replay_archive(&mut self, tenant: usize) {
        if self.tenants[tenant].model.archived().all(|it| it.message.is_replayed) {
            self.purge(tenant).await;
        }
        let Tenant { name, model, .. } = &self.tenants[tenant];
        if model.archived().any(|it| it.name != *name) {
            self.cases.insert("replayed from under an earlier name");
        }
        if self.left_behind.iter().any(|it| it.place == ARCHIVE && it.name == *name) {
            self.cases.insert("replayed beside another tenant's archive");
        }
        let archived = model.archived().map(|it| it.message);
        let messages = archived.chain(model.with_status(Status::Dispatched)).collect();
        self.replay(tenant, &format!(" --archive {}", self.address(ARCHIVE)), messages).await;
    }

    pub(super) async fn erase(&mut self, tenant: usize) {
        if self.tenants[tenant].model.rows.is_empty() {
            self.traffic(tenant).await;
        }
        let Tenant { schema, model, .. } = &self.tenants[tenant];
        let (oldest, _) = model.rows[0];
        let (option, key) = if self.rng.bool() {
            ("--group", oldest.group)
        } else {
            ("--correlation-id", oldest.correlation_id)
        };
        self.database_of(tenant)
            .run(&format!("ANALYZE {schema}.message, {schema}.audit, {schema}.replay"))
            .await;
        let selection = format!("{option} {key}{}", self.confirm_locations(tenant).await);
        let erase = format!("erase {selection} --yes --reason request");
        if model.with_status(Status::Pending).iter().any(|it| it.has(key)) {
            self.outbox(tenant, &erase, 1).await;
            self.cases.insert("refused success while a message was pending");
            self.resume(tenant).await;
        } else {
            self.outbox(tenant, &format!("erase {selection} --dry-run"), 0).await;
            self.check_tables().await;
            self.check_bucket().await;
        }
        self.outbox(tenant, &erase, 0).await;
        self.note_cases_of_erasure(tenant, key);
        self.tenants[tenant].model.erase(key);
        self.check_database(tenant, key).await;
    }

    /// Follows the manual's steps for unconfirmed S3 locations. Returns the options that name the
    /// tenant's own locations.
    async fn confirm_locations(&self, tenant: usize) -> String {
        let Tenant { schema, model, .. } = &self.tenants[tenant];
        if model.origin == Origin::Orphan {
            let forget = format!(
                "DELETE FROM {schema}.place WHERE NOT is_own; UPDATE {schema}.identity SET unsure_ids = '{{}}'"
            );
            self.database_of(tenant).run(&forget).await;
        }
        let unconfirmed = model.stored.iter().filter(|_| model.was_restored);
        let options = unconfirmed.map(|Stored { place, name, .. }| {
            let option = if *place == ARCHIVE { "--archive" } else { "--bodies" };
            format!(" {option} {}/{name}", self.address(place))
        });
        options.collect::<BTreeSet<_>>().into_iter().collect()
    }

    fn note_cases_of_erasure(&mut self, tenant: usize, key: &str) {
        let Tenant { name, model, .. } = &self.tenants[tenant];
        let rows = || model.rows.iter().map(|row| row.0).filter(|it| it.has(key));
        let stored = || model.stored.iter().filter(|it| it.message.has(key));
        let others = || self.tenants.iter().filter(|it| it.name != *name);
        let is_shared = |message: Message| {
            others().any(|it| it.model.secrets_in_table().contains(&message.secret))
        };
        let cases = [
            ("erased a row", rows().count() > 0),
            ("erased a replay's copy", rows().any(|it| it.is_replayed)),
            ("erased a message that another tenant has too", rows().any(is_shared)),
            ("erased an archived message", stored().any(|it| it.place == ARCHIVE)),
            ("erased an object under an earlier name", stored().any(|it| it.name != *name)),
            (
                "erased the body of a discarded message",
                stored().any(|it| it.message.kind == Kind::Refused),
            ),
        ];
        self.cases.extend(cases.into_iter().filter_map(|(case, occurs)| occurs.then_some(case)));
    }

    /// Enqueues two messages, which together cover both groups and both correlation ids.
    async fn enqueue(&mut self, tenant: usize, kind: Kind) {
        let mut correlation_ids = CORRELATION_IDS;
        self.rng.shuffle(&mut correlation_ids);
        for (group, correlation_id) in GROUPS.into_iter().zip(correlation_ids) {
            let secret = self.new_number();
            let Tenant { schema, model, .. } = &mut self.tenants[tenant];
            let message =
                Message { secret, group, correlation_id, kind, is_replayed: false, sent_as: None };
            model.rows.push((message, Status::Pending));
            model.n_enqueued += 1;
            let message_id = Uuid::from_u128(model.n_enqueued);
            let size = if kind == Kind::Small { 20 } else { 3000 };
            let sql = format!(
                "SELECT {schema}.enqueue('orders', '{kind:?}', rpad('secret-{secret}-', {size}, 'x'), '{group}', '{message_id}',
                     headers => jsonb_build_object('to', 'secret-{secret}-'), correlation_id => '{correlation_id}',
                     traceparent => '00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01', tracestate => 'shop=secret-{secret}-')"
            );
            self.database_of(tenant).run(&sql).await;
        }
    }

    async fn relay(&mut self, tenant: usize) {
        let place = self.rng.choice(PLACES_FOR_BODIES).unwrap();
        let target = self.queues.queue_url("orders-{source}");
        let orders = json!({"target": target, "claim_check": self.address(place), "claim_check_above": 2048});
        let mut relay =
            self.command(&format!("relay --until-drained --source {}", self.tenants[tenant].name));
        relay.env("OUTBOX_DESTINATIONS", json!({ "orders": orders }).to_string());
        let n_before = self.queues.accepted().len();
        let ended = Process::start(relay).ended().await;

        let Tenant { name, model, .. } = &mut self.tenants[tenant];
        let expected = model.relay(place, name);
        let is_drained = model.rows.iter().all(|(_, status)| *status == Status::Dispatched);
        assert!(ended.code == Some(0) || !is_drained, "{}", ended.output);
        assert_eq!(self.received(tenant, n_before).await, expected, "{}", ended.output);
    }

    async fn resume(&mut self, tenant: usize) {
        if std::mem::take(&mut self.tenants[tenant].model.is_paused) {
            self.outbox(tenant, "resume --yes --reason paid", 0).await;
            self.relay(tenant).await;
        }
    }

    /// The tenant's dispatched messages. If none of them is an original, it sends some first.
    async fn dispatched(&mut self, tenant: usize) -> Vec<Message> {
        if self.tenants[tenant]
            .model
            .with_status(Status::Dispatched)
            .iter()
            .all(|it| it.is_replayed)
        {
            self.resume(tenant).await;
            self.traffic(tenant).await;
        }
        self.tenants[tenant].model.with_status(Status::Dispatched)
    }

    async fn replay(&mut self, tenant: usize, from: &str, messages: Vec<Message>) {
        let ids = if self.rng.bool() { "same" } else { "new" };
        let how = "--destination orders --rate 10000 --again --yes --reason bug";
        let name = &self.tenants[tenant].name;
        let is_renamed = |it: &Message| !it.is_replayed && it.sent_as != Some(name_number(name));
        let ids = if ids == "same" && messages.iter().any(is_renamed) {
            self.outbox(tenant, &format!("replay {how} --ids same{from}"), 2).await;
            "new"
        } else {
            ids
        };
        self.outbox(tenant, &format!("replay {how} --ids {ids}{from}"), 0).await;
        self.tenants[tenant].model.replay(messages);
        self.relay(tenant).await;
    }
}
