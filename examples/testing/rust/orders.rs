//! psql and curl stand in for your service and your SQS client, so this example needs no crate.

mod relay;

use std::process::Command;

use relay::Relay;

#[test]
fn only_a_committed_order_is_published() {
    let var = |name| std::env::var(name).expect(name);
    let queue_url = var("TEST_QUEUE_URL");
    let relay = Relay {
        database_url: &var("TEST_DATABASE_URL"),
        endpoint_url: &var("AWS_ENDPOINT_URL"),
        destinations_json: &format!(r#"{{"orders": "{queue_url}"}}"#),
    };
    relay.migrate();
    let sql = r#"
        BEGIN; SELECT outbox.enqueue('orders', 'order.placed', '{"order":"declined"}'); ROLLBACK;
        BEGIN; SELECT outbox.enqueue('orders', 'order.placed', '{"order":"paid"}'); COMMIT"#;
    run("psql", &["--no-psqlrc", "--command", sql, relay.database_url]);

    relay.drain();

    let url = format!("{queue_url}?Action=ReceiveMessage&MaxNumberOfMessages=10");
    let received = run("curl", &["--fail", &url]);
    assert!(received.contains("paid") && !received.contains("declined"), "{received}");
}

fn run(program: &str, args: &[&str]) -> String {
    let output = Command::new(program).args(args).output().expect(program);
    assert!(output.status.success(), "{output:?}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}
