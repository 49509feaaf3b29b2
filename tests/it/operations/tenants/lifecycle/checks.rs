//! Compares the queues, the databases and the bucket with the models.

use std::collections::BTreeSet;

use serde_json::Value;

use super::world::{Tenant, World};
use crate::schema::upgrade::dump;

impl World {
    /// The sorted secrets that a consumer reads from the messages after the first `n_before`.
    /// Asserts that each has this tenant's queue and source.
    pub(super) async fn received(&self, tenant: usize, n_before: usize) -> Vec<u32> {
        let name = &self.tenants[tenant].name;
        let versions = self.bucket.versions().await;
        let mut secrets = Vec::new();
        for message in &self.queues.accepted()[n_before..] {
            assert_eq!(message.target, self.queues.queue_url(&format!("orders-{name}")));
            assert_eq!(message.attribute("outbox_source"), name);
            let pointer = serde_json::from_str::<Value>(&message.body).unwrap_or_default();
            let stored = versions.iter().find(|it| it.is_current && pointer[1]["s3Key"] == it.key);
            let body = stored.map_or(&message.body, |it| &it.text);
            assert_eq!(secrets_in(body), secrets_in(message.attribute("to")), "{pointer}");
            secrets.extend(secrets_in(body));
        }
        secrets.sort_unstable();
        secrets
    }

    pub(super) async fn check_tables(&self) {
        for Tenant { name, database, schema, model } in &self.tenants {
            let sql = format!(
                "SELECT ARRAY(SELECT rtrim(m.payload, 'x') || initcap(s.status)
                              FROM {schema}.message AS m JOIN {schema}.message_status AS s USING (id) WHERE m.payload <> '')"
            );
            let mut found: Vec<String> = self.databases[*database].value(&sql).await;
            let rows = model.rows.iter();
            let mut expected: Vec<_> =
                rows.map(|(it, status)| format!("secret-{}-{status:?}", it.secret)).collect();
            found.sort();
            expected.sort();
            assert_eq!(found, expected, "the table of {name}");
        }
    }

    /// The current objects must contain every secret that the models expect, and no version may
    /// contain any other.
    pub(super) async fn check_bucket(&self) {
        let stored = self.tenants.iter().flat_map(|it| &it.model.stored).chain(&self.left_behind);
        let expected: BTreeSet<_> =
            stored.map(|it| (format!("{}/{}", it.place, it.name), it.message.secret)).collect();
        let mut missing = expected.clone();
        for version in self.bucket.versions().await {
            let folder = version.key.split('/').take(2).collect::<Vec<_>>().join("/");
            for secret in secrets_in(&version.text) {
                let found = (folder.clone(), secret);
                assert!(expected.contains(&found), "{} has secret {secret}", version.key);
                if version.is_current {
                    missing.remove(&found);
                }
            }
        }
        assert!(missing.is_empty(), "the bucket has lost {missing:?}");
    }

    /// Searches a full dump and the planner's statistics, after an erasure of that key.
    pub(super) async fn check_database(&self, tenant: usize, key: &str) {
        let Tenant { database, schema, model, .. } = &self.tenants[tenant];
        let db = self.database_of(tenant);
        let dumped = dump(db, &[]).await;
        let neighbours = self.tenants.iter().filter(|it| it.database == *database);
        let expected: BTreeSet<_> = neighbours.flat_map(|it| it.model.secrets_in_table()).collect();
        assert_eq!(secrets_in(&dumped), expected, "the dump");

        // Check this schema alone, because other tenants use the same key, and a clone has the same
        // secrets.
        let sql = format!(
            "SELECT string_agg(s::text, ' ') FROM pg_stats AS s WHERE schemaname = '{schema}'"
        );
        let statistics: String = db.value(&sql).await;
        let start = format!("\nCOPY {schema}.");
        let tables = dumped.split(&start).skip(1).map(|rest| rest.split_once("\n\\.").unwrap().0);
        let mut found = BTreeSet::new();
        for text in tables.chain([statistics.as_str()]) {
            assert!(!text.contains(key), "{key} is in {text}");
            found.extend(secrets_in(text));
        }
        assert_eq!(found, model.secrets_in_table(), "the tables and statistics of {schema}");
    }
}

fn secrets_in(text: &str) -> BTreeSet<u32> {
    text.split("secret-").skip(1).filter_map(|rest| rest.split_once('-')?.0.parse().ok()).collect()
}
