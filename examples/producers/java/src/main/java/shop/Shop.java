package shop;

import java.net.URI;
import java.util.UUID;

/** What both Java examples are asked to do. `check` verifies what became of it. */
final class Shop {
    private Shop() {}

    interface Placing {
        void place(Order order) throws Exception;
    }

    /** Places an order twice and has another one declined; prints the ids of both. */
    static void run(Placing service) throws Exception {
        var order = new Order(UUID.randomUUID(), "Zoë \"½\" O'Neill", 1250);
        if (System.getenv("SHOP_ONLY_DECLINED") == null) {
            service.place(order);
            service.place(order); // Again, as after a COMMIT whose answer was lost: nothing is there twice.
        }

        var dear = new Order(UUID.randomUUID(), order.customer(), 125_000);
        try {
            service.place(dear);
        } catch (Order.Declined expected) {
            System.out.println(order.id() + " " + dear.id());
            return;
        }
        throw new IllegalStateException("an order that costs too much was placed");
    }

    /** Where the database is and who signs in: DATABASE_URL in the parts that JDBC wants. */
    record Database(String url, String user, String password) {
        static Database fromEnvironment() {
            var uri = URI.create(System.getenv("DATABASE_URL"));
            var login = uri.getUserInfo().split(":", 2);
            var query = uri.getRawQuery() == null ? "" : "?" + uri.getRawQuery();
            return new Database("jdbc:postgresql://" + uri.getHost() + ":" + port(uri) + uri.getRawPath() + query, login[0], login[1]);
        }

        private static int port(URI uri) {
            return uri.getPort() < 0 ? 5432 : uri.getPort();
        }
    }
}
