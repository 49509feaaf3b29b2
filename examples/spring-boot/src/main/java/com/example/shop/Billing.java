package com.example.shop;

import com.example.shop.outbox.Inbox;
import io.awspring.cloud.sqs.annotation.SqsListener;
import java.util.Map;
import org.springframework.jdbc.core.simple.JdbcClient;
import org.springframework.messaging.handler.annotation.Headers;
import org.springframework.stereotype.Component;
import tools.jackson.databind.ObjectMapper;

@Component
class Billing {
  private final Inbox inbox;
  private final JdbcClient jdbc;
  private final ObjectMapper json;

  Billing(Inbox inbox, JdbcClient jdbc, ObjectMapper json) {
    this.inbox = inbox;
    this.jdbc = jdbc;
    this.json = json;
  }

  @SqsListener("${ORDERS_QUEUE_URL}")
  void on(String body, @Headers Map<String, Object> headers) {
    inbox.handle("billing", body, headers, payload -> bill(headers.get("message_type"), payload));
  }

  void bill(Object type, byte[] payload) {
    if (!"order.placed.v1".equals(type)) {
      throw new Inbox.NoHandlerException(type);
    }
    jdbc.sql("INSERT INTO invoice VALUES (:orderId, :customer, :cents)")
        .paramSource(json.readValue(payload, Order.Placed.class))
        .update();
  }
}
