// An order and its message in one transaction, by Npgsql.

using Npgsql;
using Shop;

await using var database = NpgsqlDataSource.Create(Demonstration.ConnectionString());
await Demonstration.RunAsync(PlaceOrderAsync);

async Task PlaceOrderAsync(Order order)
{
    await using var connection = await database.OpenConnectionAsync();
    // Disposed of without a commit, as by an exception, it is rolled back.
    await using var transaction = await connection.BeginTransactionAsync();

    await using var insert = new NpgsqlCommand(
        "INSERT INTO shop_order (id, customer, cents) VALUES ($1, $2, $3) ON CONFLICT (id) DO NOTHING",
        connection, transaction)
    {
        Parameters = { new() { Value = order.Id }, new() { Value = order.Customer }, new() { Value = order.Cents } },
    };
    await insert.ExecuteNonQueryAsync();

    // The message id comes from the event's type and the order's id, so a retry inserts nothing.
    await using var enqueue = new NpgsqlCommand(
        """
        SELECT outbox.enqueue(
            destination => 'orders', message_type => 'order.placed.v1', payload => $1,
            message_group => $2, message_id => outbox.message_id_for('order.placed.v1', $2),
            correlation_id => $3
        )
        """,
        connection, transaction)
    {
        Parameters =
        {
            new() { Value = order.Event() },
            new() { Value = order.Id },
            new() { Value = $"order-{order.Id}" },
        },
    };
    await enqueue.ExecuteScalarAsync();

    order.Charge();
    await transaction.CommitAsync();
    Waker.Wake();
}
