package shop;

import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.SQLException;

/** An order and its message in one transaction, by JDBC. */
final class WithJdbc {
    private static final String INSERT =
            "INSERT INTO shop_order (id, customer, cents) VALUES (?, ?, ?) ON CONFLICT (id) DO NOTHING";
    private static final String ENQUEUE = """
            SELECT outbox.enqueue(
                destination => 'orders', message_type => 'order.placed.v1', payload => ?,
                message_group => ?, message_id => outbox.message_id_for('order.placed.v1', ?),
                correlation_id => ?
            )""";

    static void placeOrder(Connection connection, Order order) throws SQLException {
        connection.setAutoCommit(false);
        try (var insert = connection.prepareStatement(INSERT);
                var enqueue = connection.prepareStatement(ENQUEUE)) {
            insert.setObject(1, order.id());
            insert.setString(2, order.customer());
            insert.setInt(3, order.cents());
            insert.executeUpdate();

            // The message id comes from the event's type and the order's id, so a retry inserts nothing.
            enqueue.setString(1, order.event());
            enqueue.setObject(2, order.id());
            enqueue.setObject(3, order.id());
            enqueue.setString(4, "order-" + order.id());
            enqueue.executeQuery();

            order.charge();
            connection.commit();
            Waker.wake();
        } catch (SQLException | RuntimeException e) {
            connection.rollback();
            throw e;
        }
    }

    public static void main(String[] args) throws Exception {
        var database = Shop.Database.fromEnvironment();
        try (var connection = DriverManager.getConnection(database.url(), database.user(), database.password())) {
            Shop.run(order -> placeOrder(connection, order));
        }
    }
}
