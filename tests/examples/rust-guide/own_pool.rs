//! Enqueues in a transaction of deadpool 0.14, while the inbox uses a newer version. It only has to compile.

use outbox_producer::{Error, NewMessage};

pub async fn enqueue(
    tx: deadpool_postgres::Transaction<'_>,
    message: &NewMessage,
) -> Result<i64, Error> {
    outbox_producer::enqueue(&tx, message).await
}
