// An order and its message in one transaction, by EF Core.

using System.ComponentModel.DataAnnotations.Schema;
using Microsoft.EntityFrameworkCore;
using Shop;

await Demonstration.RunAsync(PlaceOrderAsync);

static async Task PlaceOrderAsync(Order order)
{
    await using var shop = new ShopContext();
    // Disposed of without a commit, as by an exception, it is rolled back. With EnableRetryOnFailure all of this goes into
    // shop.Database.CreateExecutionStrategy().ExecuteAsync(...), which runs it again as a whole.
    await using var transaction = await shop.Database.BeginTransactionAsync();

    if (await shop.Orders.FindAsync(order.Id) is null)
    {
        shop.Orders.Add(new ShopOrder { Id = order.Id, Customer = order.Customer, Cents = order.Cents });
        await shop.SaveChangesAsync();
    }
    // The message id comes from the event's type and the order's id, so a retry inserts nothing.
    // Each {} is a bound parameter: ExecuteSqlAsync takes a FormattableString. Never ExecuteSqlRawAsync with $"".
    await shop.Database.ExecuteSqlAsync($"""
        SELECT outbox.enqueue(
            destination => 'orders', message_type => 'order.placed.v1', payload => {order.Event()},
            message_group => {order.Id}, message_id => outbox.message_id_for('order.placed.v1', {order.Id}),
            correlation_id => {"order-" + order.Id}
        )
        """);

    order.Charge();
    await transaction.CommitAsync();
    Waker.Wake();
}

/// <summary>The table of ../../schema.sql. The outbox's own tables are no entities: outbox.enqueue alone writes them.</summary>
[Table("shop_order")]
internal sealed class ShopOrder
{
    [Column("id")] public Guid Id { get; init; }
    [Column("customer")] public required string Customer { get; init; }
    [Column("cents")] public int Cents { get; init; }
}

internal sealed class ShopContext : DbContext
{
    public DbSet<ShopOrder> Orders => Set<ShopOrder>();

    protected override void OnConfiguring(DbContextOptionsBuilder options) =>
        options.UseNpgsql(Demonstration.ConnectionString());
}
