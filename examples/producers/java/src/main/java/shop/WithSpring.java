package shop;

import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.transaction.support.TransactionTemplate;

/** An order and its message in one transaction, by Spring's JdbcTemplate and TransactionTemplate. */
final class WithSpring {
    private static final TransactionSynchronization WAKE_AFTER_COMMIT = new TransactionSynchronization() {
        @Override
        public void afterCommit() {
            Waker.wake();
        }
    };

    private final JdbcTemplate jdbc;
    private final TransactionTemplate transactions;

    WithSpring(JdbcTemplate jdbc, TransactionTemplate transactions) {
        this.jdbc = jdbc;
        this.transactions = transactions;
    }

    /**
     * In a bean, {@code @Transactional} on this method does the same without the template. It rolls back for unchecked
     * exceptions only, unless told {@code rollbackFor = Exception.class}.
     */
    void placeOrder(Order order) {
        transactions.execute(status -> {
            jdbc.update(
                    "INSERT INTO shop_order (id, customer, cents) VALUES (?, ?, ?) ON CONFLICT (id) DO NOTHING",
                    order.id(), order.customer(), order.cents());
            // The message id comes from the event's type and the order's id, so a retry inserts nothing.
            jdbc.queryForObject("""
                    SELECT outbox.enqueue(
                        destination => 'orders', message_type => 'order.placed.v1', payload => ?,
                        message_group => ?, message_id => outbox.message_id_for('order.placed.v1', ?),
                        correlation_id => ?
                    )""",
                    Long.class, order.event(), order.id(), order.id(), "order-" + order.id());
            TransactionSynchronizationManager.registerSynchronization(WAKE_AFTER_COMMIT);
            order.charge(); // An exception rolls the transaction back.
            return null;
        });
    }

    public static void main(String[] args) throws Exception {
        var database = Shop.Database.fromEnvironment();
        var source = new DriverManagerDataSource(database.url(), database.user(), database.password());
        var transactions = new TransactionTemplate(new DataSourceTransactionManager(source));
        Shop.run(new WithSpring(new JdbcTemplate(source), transactions)::placeOrder);
    }
}
