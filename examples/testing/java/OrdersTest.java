import java.net.URI;
import java.nio.charset.StandardCharsets;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.SQLException;

/** Only a committed order is published. Needs just the JDBC driver. With JUnit, make main a test method. */
public final class OrdersTest {
    private OrdersTest() {}

    public static void main(String[] args) throws Exception {
        var databaseUrl = System.getenv("TEST_DATABASE_URL");
        var queueUrl = System.getenv("TEST_QUEUE_URL");
        var relay = new Relay(databaseUrl, System.getenv("AWS_ENDPOINT_URL"), "{\"orders\": \"" + queueUrl + "\"}");
        relay.migrate();
        try (var db = connect(URI.create(databaseUrl)); var sql = db.createStatement()) {
            db.setAutoCommit(false);
            sql.execute("SELECT outbox.enqueue('orders', 'order.placed', '{\"order\":\"declined\"}')");
            db.rollback();
            sql.execute("SELECT outbox.enqueue('orders', 'order.placed', '{\"order\":\"paid\"}')");
            db.commit();
        }

        relay.drain();

        // LocalStack accepts unsigned requests.
        try (var answer = URI.create(queueUrl + "?Action=ReceiveMessage&MaxNumberOfMessages=10").toURL().openStream()) {
            var received = new String(answer.readAllBytes(), StandardCharsets.UTF_8);
            if (!received.contains("paid") || received.contains("declined")) {
                throw new AssertionError(received);
            }
        }
    }

    private static Connection connect(URI url) throws SQLException {
        var login = url.getUserInfo().split(":", 2);
        return DriverManager.getConnection("jdbc:postgresql://" + url.getRawAuthority().split("@")[1] + url.getRawPath(), login[0], login[1]);
    }
}
