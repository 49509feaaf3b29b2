//! The steps that create, clone, rename, move, suspend and delete tenants. Each is followed by
//! traffic. `outbox migrate` runs only if a schema has a new name.

use outbox_tests::Database;

use super::model::{Model, Origin, Status};
use super::world::{Tenant, World};
use crate::schema::upgrade::{dump, run_psql};

impl World {
    pub(super) async fn create(&mut self) {
        let (name, schema) = (self.any_name(), self.new_schema());
        self.migrate_and_add(Tenant { name, database: 0, schema, model: Model::default() }).await;
    }

    pub(super) async fn create_from_template(&mut self) {
        let (name, database) = (self.any_name(), self.keep(Database::fresh().await));
        self.add(Tenant { name, database, schema: "outbox".into(), model: Model::default() }).await;
    }

    /// Either the dump is restored under another name, or the original's tables become the clone's.
    pub(super) async fn clone_schema(&mut self, tenant: usize) {
        let (name, schema) = (self.any_name(), self.new_schema());
        let Tenant { database, schema: original, model, .. } = &self.tenants[tenant];
        let db = &self.databases[*database];
        let dumped = dump(db, &["--schema", original]).await;
        let sql = if self.rng.bool() && original != "outbox" {
            dumped.replace(original, &schema)
        } else {
            format!("ALTER SCHEMA {original} RENAME TO {schema};\n{dumped}")
        };
        run_psql(&db.url(), &sql, &["-1"]).await.unwrap();
        let mut model = model.copied();
        model.is_paused |= model.rows.iter().any(|(_, status)| *status != Status::Dispatched);
        let clone = Tenant { name, database: *database, schema, model };
        self.tenants[tenant].model.was_restored |= sql.starts_with("ALTER");
        self.migrate_and_add(clone).await;
        self.traffic(tenant).await;
    }

    pub(super) async fn clone_database(&mut self, tenant: usize) {
        let original = &self.tenants[tenant];
        let copy = self.databases[original.database].copy().await;
        let neighbours = self.tenants.iter().filter(|it| it.database == original.database);
        for Tenant { schema, .. } in neighbours.filter(|it| it.name != original.name) {
            copy.run(&format!("DROP SCHEMA {schema} CASCADE")).await;
        }
        // Nothing migrates it, so it has unsent messages by the time that the relay first sees it.
        let model = Model { is_paused: true, ..original.model.copied() };
        let schema = original.schema.clone();
        let (name, database) = (self.any_name(), self.keep(copy));
        self.add(Tenant { name, database, schema, model }).await;
    }

    pub(super) async fn rename_source(&mut self, tenant: usize) {
        self.change_name(tenant);
        self.traffic(tenant).await;
    }

    pub(super) async fn rename_schema(&mut self, tenant: usize) {
        let schema = self.new_schema();
        let former = std::mem::replace(&mut self.tenants[tenant].schema, schema.clone());
        self.database_of(tenant).run(&format!("ALTER SCHEMA {former} RENAME TO {schema}")).await;
        if self.rng.bool() {
            self.change_name(tenant);
        }
        self.outbox(tenant, "migrate", 0).await;
        self.traffic(tenant).await;
    }

    pub(super) async fn move_away(&mut self, tenant: usize) {
        let dumped =
            dump(self.database_of(tenant), &["--schema", &self.tenants[tenant].schema]).await;
        let new = Database::empty().await;
        run_psql(&new.url(), &dumped, &["-1"]).await.unwrap();
        self.drop_schema(tenant).await;
        self.tenants[tenant].database = self.keep(new);
        self.tenants[tenant].model.was_restored = true;
        self.traffic(tenant).await;
        // The dump had its own grants, but a later schema in this database has none.
        self.database_of(tenant).admit_test_logins().await;
    }

    /// Pauses the tenant until another step needs its messages sent.
    pub(super) async fn suspend(&mut self, tenant: usize) {
        self.outbox(tenant, "pause --reason unpaid", 0).await;
        self.tenants[tenant].model.is_paused = true;
        self.traffic(tenant).await;
    }

    pub(super) async fn delete(&mut self, tenant: usize) {
        let deleted = self.remove(tenant).await;
        self.free_names.push(deleted.name);
        if self.tenants.is_empty() {
            self.create().await;
        }
    }

    /// A tenant leaves an archive behind, and a new one gets its name, database and schema.
    pub(super) async fn reuse_name(&mut self, tenant: usize) {
        self.purge(tenant).await;
        let deleted = self.remove(tenant).await;
        self.migrate_and_add(Tenant { model: Model::default(), ..deleted }).await;
    }

    async fn add(&mut self, tenant: Tenant) {
        self.tenants.push(tenant);
        self.traffic(self.tenants.len() - 1).await;
    }

    async fn migrate_and_add(&mut self, tenant: Tenant) {
        self.tenants.push(tenant);
        self.outbox(self.tenants.len() - 1, "migrate", 0).await;
        self.traffic(self.tenants.len() - 1).await;
    }

    async fn remove(&mut self, tenant: usize) -> Tenant {
        self.drop_schema(tenant).await;
        self.orphan_all_clones();
        self.left_behind.append(&mut self.tenants[tenant].model.stored);
        self.tenants.remove(tenant)
    }

    async fn drop_schema(&self, tenant: usize) {
        let schema = &self.tenants[tenant].schema;
        self.database_of(tenant).run(&format!("DROP SCHEMA {schema} CASCADE")).await;
    }

    fn keep(&mut self, database: Database) -> usize {
        self.databases.push(database);
        self.databases.len() - 1
    }

    fn orphan_all_clones(&mut self) {
        for Tenant { model, .. } in &mut self.tenants {
            if model.origin == Origin::Clone {
                model.origin = Origin::Orphan;
            }
        }
    }

    fn change_name(&mut self, tenant: usize) {
        self.orphan_all_clones();
        let name = self.any_name();
        self.free_names.push(std::mem::replace(&mut self.tenants[tenant].name, name));
    }

    /// Reuses a former tenant's name half of the time, if one is free.
    fn any_name(&mut self) -> String {
        let used = if self.rng.bool() { self.free_names.pop() } else { None };
        used.unwrap_or_else(|| format!("tenant{}", self.new_number()))
    }

    fn new_schema(&mut self) -> String {
        format!("schema_{}_outbox", self.new_number())
    }
}
