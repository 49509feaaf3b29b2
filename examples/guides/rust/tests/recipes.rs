use diesel_async::{AsyncConnection, AsyncPgConnection};
use outbox_producer::NewMessage;
use sea_orm::TransactionTrait;

#[tokio::test]
async fn a_recipes_message_commits_or_rolls_back_with_its_transaction() -> anyhow::Result<()> {
    let url = std::env::var("DATABASE_URL")?;
    let mut diesel = AsyncPgConnection::establish(&url).await?;
    let sea_orm = sea_orm::Database::connect(&url).await?;
    for commits in [true, false] {
        let message = NewMessage::new("recipes", "t", format!("Zoë's {commits}"));
        let ended = diesel.transaction(async |tx| {
            shop::with_diesel::enqueue(tx, &message).await?;
            anyhow::ensure!(commits);
            Ok(())
        });
        assert_eq!(ended.await.is_ok(), commits);

        let tx = sea_orm.begin().await?;
        shop::with_sea_orm::enqueue(&tx, &message).await?;
        if commits {
            tx.commit().await?;
        }
    }
    let take = "DELETE FROM outbox.message WHERE destination = 'recipes' RETURNING payload";
    let pool = sea_orm.get_postgres_connection_pool();
    let payloads: Vec<String> = sqlx::query_scalar(take).fetch_all(pool).await?;
    assert_eq!(payloads, ["Zoë's true"; 2]);
    Ok(())
}
