package com.example.shop;

import static org.assertj.core.api.Assertions.assertThat;

import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.jdbc.core.simple.JdbcClient;

/** The check adds this test after it has followed the page, and runs it on Postgres. */
@SpringBootTest
class RenameTest {
  @Test
  void aRenameIsAnnouncedOnce(@Autowired Customers customers, @Autowired JdbcClient jdbc) {
    var customer = customers.save(new Customer());
    customer.rename("Zoë");
    customers.save(customer);
    customers.save(customer);

    assertThat(jdbc.sql("SELECT payload FROM outbox.message").query().singleColumn())
        .containsExactly("{\"id\":" + customer.getId() + ",\"name\":\"Zoë\"}");
  }
}
