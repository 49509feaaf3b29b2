package com.example.shop;

import com.example.shop.outbox.Inbox;
import io.awspring.cloud.sqs.annotation.SqsListener;
import java.util.Map;
import org.springframework.jdbc.core.simple.JdbcClient;
import org.springframework.messaging.handler.annotation.Headers;
import org.springframework.stereotype.Component;

@Component
class Billing {
  private final Inbox inbox;
  private final JdbcClient jdbc;

  Billing(Inbox inbox, JdbcClient jdbc) {
    this.inbox = inbox;
    this.jdbc = jdbc;
  }

  @SqsListener("${ORDERS_QUEUE_URL}")
  void on(Order.Placed order, @Headers Map<String, Object> headers) {
    inbox.handle("billing", headers, () -> bill(order));
  }

  private void bill(Order.Placed order) {
    jdbc.sql("INSERT INTO invoice VALUES (:orderId, :customer, :cents)")
        .paramSource(order)
        .update();
  }
}
