//! What the manual tells a DBA about the schema and its rights.

use outbox_tests::Database;

use crate::repository::markdown::page;

/// The figures of a new install, in the words of the page.
const FIGURES: &str = "
    WITH relations AS (SELECT * FROM pg_class WHERE relnamespace = 'outbox'::regnamespace),
         functions AS (SELECT * FROM pg_proc WHERE pronamespace = 'outbox'::regnamespace),
         options AS (SELECT relname, o.* FROM relations CROSS JOIN pg_options_to_table(reloptions) AS o)
    SELECT ARRAY[
        (SELECT count(*) FROM relations WHERE relkind = 'r') || ' tables',
        (SELECT count(*) FROM relations WHERE relkind = 'i') || ' indexes',
        (SELECT count(*) FROM relations WHERE relkind = 'v') || ' views',
        (SELECT count(*) FROM functions) || ' functions',
        (SELECT count(*) FROM pg_trigger JOIN relations ON relations.oid = tgrelid WHERE NOT tgisinternal) || ' triggers',
        (SELECT count(*) FROM functions WHERE prosecdef) || ' are `SECURITY DEFINER`',
        (SELECT count(*) FROM functions WHERE coalesce(proconfig::text, '') NOT LIKE '%search_path=%') || ' functions',
        (SELECT format('%s, and %s and %s in two indexes', VARIADIC array_agg(option_value ORDER BY option_value))
         FROM options WHERE option_name = 'fillfactor'),
        (SELECT option_value::float * 100 FROM options WHERE option_name = 'autovacuum_vacuum_scale_factor') || '% of dead rows',
        'limit of ' || (SELECT option_value FROM options WHERE option_name = 'autovacuum_vacuum_cost_limit')]";

#[tokio::test]
async fn the_figures_on_the_dbas_page_are_those_of_the_catalog() {
    let text = page("docs/deploying/dba.md").replace('\n', " ");
    for figure in Database::fresh().await.value::<Vec<String>>(FIGURES).await {
        assert!(text.contains(&format!(" {figure}")), "the page should say: {figure}");
    }
}

#[tokio::test]
async fn the_security_definer_trigger_enqueues_for_a_login_without_an_outbox_role() {
    let db = Database::fresh().await;
    db.run(
        "CREATE TABLE orders (id bigint); GRANT INSERT, TRIGGER ON orders TO PUBLIC;
         GRANT CREATE ON SCHEMA public TO outbox_producer",
    )
    .await;
    let text = page("docs/guides/recipes.md");
    let blocks = text.split("```sql\n").skip(1).map(|rest| rest.split("```").next().unwrap());
    let recipe: String = blocks.filter(|block| block.contains("announce_order")).collect();
    // A producer may not read the payload, as the page's example does.
    let recipe: Vec<_> = recipe.lines().filter(|line| !line.starts_with("SELECT")).collect();
    let producer = db.login_as("outbox_producer").await;
    db.run(&format!("SET ROLE {producer}; {}; RESET ROLE", recipe.join("\n"))).await;

    db.run("SET ROLE pg_monitor; INSERT INTO orders (id) VALUES (45); RESET ROLE").await;
    assert_eq!(db.count("pending").await, 2);
}

#[tokio::test]
async fn an_operator_changes_sent_as_and_first_due_at_without_an_audit_row() {
    let db = Database::fresh().await;
    db.pending(1).await;
    db.run(&format!("SET ROLE {}", db.login_as("outbox_admin").await)).await;
    db.run("UPDATE outbox.message SET sent_as = gen_random_uuid(), first_due_at = now()").await;
    assert_eq!(db.value::<i64>("SELECT count(sent_as) FROM outbox.message").await, 1);
    assert_eq!(db.value::<i64>("SELECT count(*) FROM outbox.audit").await, 0);
}
