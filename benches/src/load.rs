//! Messages to relay: by default with payloads of 300 bytes.

use tokio_postgres::Client;

/// What a payload has.
pub(crate) const PAYLOAD_BYTES: usize = 300;

/// Rows of one statement; between statements others may work.
const AT_ONCE: u64 = 50_000;

/// The only destination.
pub(crate) const DESTINATION: &str = "bench";

/// Text of that many bytes, of hexadecimal digits; different in each row, as real payloads are.
const PAYLOAD: &str = "left(md5(i::text) || md5((-i)::text) || repeat(md5((i * 7)::text), 8), 300)";

/// Inserts so many pending messages, without a group.
pub(crate) async fn fill(client: &Client, n: u64) -> anyhow::Result<()> {
    let of = format!("'{DESTINATION}', 'bench.made.v1', {PAYLOAD}");
    insert(client, n, &format!("outbox.message (destination, message_type, payload) SELECT {of}"))
        .await
}

/// Calls `outbox.enqueue` `n` times, with a payload of `size` bytes that Postgres cannot compress.
pub(crate) async fn enqueue(client: &Client, n: u64, size: u64) -> anyhow::Result<()> {
    let payload = incompressible(size);
    let sql = "SELECT count(outbox.enqueue($1, 'order.placed.v1', $2)) FROM generate_series(1, $3::bigint)";
    client.execute(sql, &[&DESTINATION, &payload, &i64::try_from(n)?]).await?;
    Ok(())
}

pub(crate) fn incompressible(size: u64) -> String {
    (0..size).map(|_| fastrand::alphanumeric()).collect()
}

/// A group whose first message is refused each time, and so many behind it.
pub(crate) async fn fill_blocked_group(client: &Client, n: u64) -> anyhow::Result<()> {
    let head = format!("CASE i WHEN 1 THEN '{}' ELSE {PAYLOAD} END", crate::null::REFUSED);
    let columns = "destination, message_group, message_type, payload";
    let of = format!("'{DESTINATION}', 'blocked', 'bench.made.v1', {head}");
    insert(client, n + 1, &format!("outbox.message ({columns}) SELECT {of}")).await
}

/// The same for the naive table.
pub(crate) async fn fill_naive(client: &Client, n: u64) -> anyhow::Result<()> {
    let of = format!("'{DESTINATION}', 'bench.made.v1', {PAYLOAD}");
    insert(client, n, &format!("naive.message (destination, message_type, payload) SELECT {of}"))
        .await
}

async fn insert(client: &Client, n: u64, what: &str) -> anyhow::Result<()> {
    let mut first = 1;
    while first <= n {
        let last = n.min(first + AT_ONCE - 1);
        let sql = format!("INSERT INTO {what} FROM generate_series({first}, {last}) AS i");
        client.batch_execute(&sql).await?;
        first = last + 1;
    }
    Ok(())
}

/// History: messages dispatched an hour ago, as small as they may be. The table keeps no room for updates meanwhile, so
/// that ten million take about three gigabytes.
pub(crate) async fn fill_history(client: &Client, n: u64) -> anyhow::Result<()> {
    client.batch_execute("ALTER TABLE outbox.message SET (fillfactor = 100)").await?;
    let columns = "destination, message_type, payload, attempts, dispatched_at, broker_message_id";
    let of =
        "'bench', 'old', 'x', 1, now() - interval '1 hour' + i * interval '1 microsecond', 'x'";
    insert(client, n, &format!("outbox.message ({columns}) SELECT {of}")).await?;
    client.batch_execute("ALTER TABLE outbox.message SET (fillfactor = 40)").await?;
    client.batch_execute("VACUUM (ANALYZE) outbox.message").await?;
    Ok(())
}
