package com.example.shop;

import static org.assertj.core.api.Assertions.assertThat;

import java.util.UUID;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.jdbc.core.simple.JdbcClient;
import org.springframework.transaction.annotation.Transactional;

@SpringBootTest
@Transactional
class OrdersTest {
  @Test
  void anOrderIsAnnounced(@Autowired Orders orders, @Autowired JdbcClient jdbc) {
    var id = UUID.randomUUID();
    orders.place(id, "Zoë", 1250);
    orders.ship(id);

    var types = jdbc.sql("SELECT message_type FROM outbox.enqueued_in_transaction()");
    assertThat(types.query().singleColumn()).containsExactly("order.placed.v1", "order.shipped.v1");
  }
}
