//! The page's procedures on a tenant with messages in every state, also when a step fails.

use outbox_tests::Database;

use super::{PAGE, Tenants, enqueue};
use crate::cli::via::runbook::reader::blocks;
use crate::cli::via::runbook::untidy::{Fate, untidy_sql, usual};

const BACKUP: &str = r#"pg_dump "$DATABASE_URL" --schema apex_outbox --format custom"#;
const END_CLAIMS: &str = "UPDATE apex_outbox.message SET locked_until = NULL, claim_token = NULL";

#[derive(Debug, PartialEq, Eq)]
struct Unsent {
    group: String,
    name: String,
    message_id: String,
    state: String,
}

/// By group, and in each group in the order of sending.
async fn unsent(db: &Database) -> Vec<Unsent> {
    let sql = "SELECT message_group, payload, message_id::text, (available_at, dead_at, holds_group)::text
                 FROM apex_outbox.message WHERE dispatched_at IS NULL ORDER BY message_group, id";
    let rows = db.client.query(sql, &[]).await.unwrap();
    let rows = rows.iter().map(|row| Unsent {
        group: row.get(0),
        name: row.get(1),
        message_id: row.get(2),
        state: row.get(3),
    });
    rows.collect()
}

async fn pauses(db: &Database) -> String {
    db.value(
        "SELECT coalesce(string_agg(name || ': ' || pause_reason, ', ' ORDER BY name), '')
         FROM apex_outbox.destination WHERE paused_at IS NOT NULL",
    )
    .await
}

async fn has_outbox(db: &Database) -> bool {
    db.value("SELECT EXISTS (SELECT FROM pg_namespace WHERE nspname LIKE 'apex_outbox%')").await
}

impl Tenants {
    /// Creates the tenant `apex`. Its claims end as soon as a block waits for them.
    async fn untidy() -> (Self, Vec<Unsent>) {
        let tenants = Self::new().await;
        tenants.old.run("INSERT INTO tenant (name, schema) VALUES ('apex', 'apex_outbox')").await;
        let sleep = format!(r#"sleep() {{ psql "$DATABASE_URL" -c "{END_CLAIMS}"; }}"#);
        tenants.shell.follow(&format!("{sleep}; outbox --source apex migrate")).await;
        tenants.old.run(&untidy_sql("apex_outbox", "orders")).await;
        let messages = unsent(&tenants.old).await;
        (tenants, messages)
    }

    /// Pastes the blocks without looking at their results.
    async fn paste(&self, blocks: &[String]) {
        for block in blocks {
            self.shell.paste(block).await;
        }
    }

    /// Pastes a block while a job's transaction has enqueued. The job commits once the block waits.
    async fn paste_beside_a_job(&self, block: &str) {
        let job = self.old.connect().await;
        let enqueue = "BEGIN; SELECT apex_outbox.enqueue('orders', 't', 'late', 'g')";
        job.batch_execute(enqueue).await.unwrap();
        let commit = async {
            self.old.lock_waits(1).await;
            job.batch_execute("COMMIT").await.unwrap();
        };
        // At this level, a check misses the commit if its snapshot is older than the lock.
        let block =
            format!("export PGOPTIONS='-c default_transaction_isolation=serializable'\n{block}");
        let (ended, ()) = tokio::join!(self.shell.paste(&block), commit);
        assert!(ended.output.contains("ERROR:  nothing was"), "{}", ended.output);
        assert!(unsent(&self.old).await.iter().any(|it| it.name == "late"));
        self.shell.follow("unset PGOPTIONS").await;
    }

    async fn rehearse(&self) {
        self.shell.follow(&format!(r#"{BACKUP} | pg_restore -d "$NEW_DATABASE_URL""#)).await;
    }

    async fn assert_stayed(&self, messages: &[Unsent]) {
        assert!(self.old.value::<bool>("SELECT database IS NULL FROM tenant").await);
        assert_eq!(unsent(&self.old).await, messages);
    }

    /// Lets a relay finish its work in the new database, and checks the fate of every message.
    async fn assert_fates(&self, messages: &[Unsent], fate: impl Fn(&str) -> Fate) {
        let end_backoffs =
            "UPDATE apex_outbox.message SET available_at = now() WHERE first_failed_at IS NOT NULL";
        self.new.run(&format!("{END_CLAIMS}; {end_backoffs}")).await;
        self.relay("apex").await;
        let with_fate = |wanted| messages.iter().filter(|it| fate(&it.name) == wanted).collect();
        let (arriving, waiting): (Vec<_>, Vec<_>) =
            (with_fate(Fate::Arrives), with_fate(Fate::Waits));
        let mut arrived = self.queues.accepted();
        arrived.sort_by_key(|it| it.group_id.clone());
        assert_eq!(
            arrived.iter().map(|it| (&*it.body, it.message_id())).collect::<Vec<_>>(),
            arriving.iter().map(|it| (&*it.name, &*it.message_id)).collect::<Vec<_>>()
        );
        assert_eq!(unsent(&self.new).await.iter().collect::<Vec<_>>(), waiting);
    }
}

#[tokio::test]
async fn a_move_changes_nothing_after_a_failed_step_and_succeeds_when_it_is_repeated() {
    let (tenants, messages) = Tenants::untidy().await;
    let (shell, steps) = (&tenants.shell, blocks::<4>(PAGE, "Move"));

    shell.follow("outbox --source apex pause --reason moving").await;
    tenants.paste(&steps[1..]).await; // Messages are still claimed.
    assert!(!has_outbox(&tenants.new).await);

    for failing in ["false", r#"command pg_dump "$@" | head -c -200"#] {
        shell.follow(&format!("pg_dump() {{ {failing}; }}")).await;
        tenants.paste(&steps).await;
        tenants.assert_stayed(&messages).await;
        assert!(!has_outbox(&tenants.new).await, "{failing}");
    }
    shell.follow("unset -f pg_dump").await;

    tenants.rehearse().await;
    tenants.paste(&steps).await;
    tenants.assert_stayed(&messages).await;
    tenants.new.run("ALTER SCHEMA apex_outbox RENAME TO rehearsal").await;

    tenants.paste(&steps).await;
    assert!(!has_outbox(&tenants.old).await);
    tenants.assert_fates(&messages, usual).await;
}

#[tokio::test]
async fn a_move_keeps_the_old_outbox_if_a_producer_has_written_there_since_the_dump() {
    let (tenants, _) = Tenants::untidy().await;
    let late =
        r#"psql "$DATABASE_URL" -c "SELECT apex_outbox.enqueue('orders', 't', 'late', 'g')" >&2"#;
    tenants.shell.follow(&format!(r#"pg_dump() {{ command pg_dump "$@"; {late}; }}"#)).await;
    tenants.paste(&blocks::<4>(PAGE, "Move")).await;
    assert!(tenants.old.value::<bool>("SELECT database IS NULL FROM tenant").await);
    assert!(unsent(&tenants.old).await.iter().any(|it| it.name == "late"));
}

#[tokio::test]
async fn a_move_waits_for_an_open_transaction_and_takes_its_message_when_it_is_repeated() {
    let (tenants, _) = Tenants::untidy().await;
    let steps = blocks::<4>(PAGE, "Move");
    tenants.paste(&steps[..1]).await;
    tenants.paste_beside_a_job(&steps[1]).await;
    let messages = unsent(&tenants.old).await;
    tenants.paste(&steps[2..3]).await;
    tenants.assert_stayed(&messages).await;

    tenants.new.run("ALTER SCHEMA apex_outbox RENAME TO first_try").await;
    tenants.paste(&steps[1..]).await;
    assert!(!has_outbox(&tenants.old).await);
    tenants.assert_fates(&messages, usual).await;
}

#[tokio::test]
async fn a_move_keeps_the_old_schema_while_the_new_database_lacks_one_of_its_messages() {
    let (tenants, _) = Tenants::untidy().await;
    let steps = blocks::<4>(PAGE, "Move");
    tenants.paste(&steps[..2]).await;
    tenants.new.run("DELETE FROM apex_outbox.message WHERE payload = 'v1 new'").await;
    let ended = tenants.shell.paste(&steps[2]).await;
    assert!(ended.output.contains("ERROR:  nothing was changed"), "{}", ended.output);
    assert!(has_outbox(&tenants.old).await);
}

#[tokio::test]
async fn a_deletion_waits_for_an_open_transaction_and_keeps_the_tenant_for_its_message() {
    let (tenants, _) = Tenants::untidy().await;
    tenants.old.run("TRUNCATE apex_outbox.message").await;
    let [_, delete] = blocks(PAGE, "Delete");
    tenants.paste_beside_a_job(&delete).await;
    assert_eq!(tenants.old.value::<i64>("SELECT count(*) FROM tenant").await, 1);
}

#[tokio::test]
async fn a_move_to_a_wrong_address_installs_no_empty_outbox_and_drops_nothing() {
    let (tenants, messages) = Tenants::untidy().await;
    tenants.shell.follow(&format!("NEW_DATABASE={}", tenants.old.name())).await;
    tenants.paste(&blocks::<4>(PAGE, "Move")).await;
    tenants.old.run("ALTER SCHEMA apex_outbox_moved RENAME TO apex_outbox").await;
    assert_eq!(unsent(&tenants.old).await, messages);
}

#[tokio::test]
async fn a_move_keeps_a_suspension_and_a_colleagues_pause() {
    let (tenants, messages) = Tenants::untidy().await;
    let [suspend, resume] = blocks(PAGE, "Suspend");
    tenants
        .shell
        .follow(&format!("{suspend}; outbox --source apex pause emails --reason theirs --yes"))
        .await;
    tenants.paste(&blocks::<4>(PAGE, "Move")).await;
    tenants.relay("apex").await;
    assert_eq!(pauses(&tenants.new).await, "*: unpaid, emails: theirs");

    tenants.shell.follow(&format!("TENANT_URL=$NEW_DATABASE_URL; {resume}")).await;
    let fate = |name: &str| if name.starts_with("emails") { Fate::Waits } else { usual(name) };
    tenants.assert_fates(&messages, fate).await;
}

#[tokio::test]
async fn no_block_ends_a_colleagues_pause_or_deletes_unsent_messages_or_renames_during_a_claim() {
    let (tenants, messages) = Tenants::untidy().await;
    tenants.shell.follow("outbox --source apex pause --reason theirs").await;
    tenants.paste(&blocks::<2>(PAGE, "Suspend")).await;
    let [_, rename] = blocks(PAGE, "Rename");
    tenants.shell.paste(&rename.replace("apex", "other").replace("acme", "apex")).await;
    tenants.old.run(END_CLAIMS).await;
    tenants.paste(&blocks::<2>(PAGE, "Delete")).await;
    tenants.assert_stayed(&messages).await;
    assert_eq!(pauses(&tenants.old).await, "*: theirs");
}

/// The blocks of "Restore", with those of the linked page in their places. The reader enqueues the
/// saved file.
fn restore() -> Vec<String> {
    let linked = "docs/operating/restore.md";
    let [restore, switch, drop] = blocks(PAGE, "Restore");
    let [pause, prepare, count, discard, resume] = blocks(linked, "Switching to a new database");
    let [save, enqueue] = blocks(linked, "Messages that are newer");
    vec![restore, pause, prepare, count, discard, switch, save, enqueue, resume, drop]
}

#[tokio::test]
async fn a_restored_tenant_keeps_the_pauses_discards_and_messages_since_its_backup() {
    let (tenants, _) = Tenants::untidy().await;
    tenants.old.run(END_CLAIMS).await;
    tenants.shell.follow(&format!("{BACKUP} > apex.dump")).await;
    let bad = "--destination orders --type order.placed.v2 --reason bad";
    let since = format!(
        "outbox --source apex discard --pending --tried {bad} && outbox --source apex discard {bad} &&
         outbox --source apex pause --reason unpaid"
    );
    tenants.shell.follow(&since).await;
    enqueue(&tenants.old, "apex", "after the backup").await;
    let messages = unsent(&tenants.old).await;

    tenants.paste(&restore()).await;
    assert!(!has_outbox(&tenants.old).await);
    assert_eq!(pauses(&tenants.new).await, "*: unpaid");
    let [_, resume] = blocks(PAGE, "Suspend");
    let [catalogue] = blocks(PAGE, "Manage tenants");
    let sources = catalogue.lines().last().unwrap();
    let new_shell = format!("unset OUTBOX_DATABASE_URL; {sources}; TENANT_URL=$COPY_URL");
    tenants.shell.follow(&format!("{new_shell}; {resume}")).await;
    tenants.assert_fates(&messages, usual).await;
}

#[tokio::test]
async fn a_restore_switches_and_drops_nothing_without_a_backup_or_beside_a_rehearsal() {
    let (tenants, messages) = Tenants::untidy().await;
    tenants.paste(&restore()).await;
    tenants.assert_stayed(&messages).await;
    assert!(!has_outbox(&tenants.new).await);

    tenants.rehearse().await;
    tenants.shell.follow(&format!("{BACKUP} > apex.dump")).await;
    tenants.paste(&restore()).await;
    tenants.assert_stayed(&messages).await;
}

#[tokio::test]
async fn a_restore_waits_for_an_open_transaction_and_drops_only_once_its_message_is_saved() {
    let (tenants, _) = Tenants::untidy().await;
    tenants.old.run(END_CLAIMS).await;
    tenants.shell.follow(&format!("{BACKUP} > apex.dump")).await;
    let steps = restore();
    let [.., save, enqueue, _, drop] = &steps[..] else { unreachable!() };
    tenants.paste(&steps[..steps.len() - 1]).await;
    tenants.paste_beside_a_job(drop).await;
    let messages = unsent(&tenants.old).await;
    tenants.shell.paste(drop).await;
    assert!(has_outbox(&tenants.old).await);

    for block in [save, &enqueue.replace("is_paused && ", ""), drop] {
        tenants.shell.follow(block).await;
    }
    assert!(!has_outbox(&tenants.old).await);
    let ids = |all: Vec<Unsent>| all.into_iter().map(|it| it.message_id).collect::<Vec<_>>();
    assert_eq!(ids(unsent(&tenants.new).await), ids(messages));
}
