package com.example.shop;

import com.example.shop.outbox.Inbox;
import com.example.shop.outbox.Outbox;
import io.awspring.cloud.sqs.annotation.SqsListener;
import java.util.HexFormat;
import java.util.Map;
import java.util.UUID;
import org.springframework.boot.CommandLineRunner;
import org.springframework.context.annotation.Profile;
import org.springframework.jdbc.core.simple.JdbcClient;
import org.springframework.messaging.handler.annotation.Headers;
import org.springframework.stereotype.Component;
import org.springframework.transaction.annotation.Transactional;

/**
 * Places the order in the arguments ID CUSTOMER CENTS. Also sends and receives a binary receipt.
 */
@Component
@Profile("demo")
class Demo implements CommandLineRunner {
  private static final byte[] RECEIPT = HexFormat.of().parseHex("0896011000");

  private final Orders orders;
  private final Outbox outbox;
  private final Inbox inbox;
  private final JdbcClient jdbc;

  Demo(Orders orders, Outbox outbox, Inbox inbox, JdbcClient jdbc) {
    this.orders = orders;
    this.outbox = outbox;
    this.inbox = inbox;
    this.jdbc = jdbc;
  }

  @Override
  @Transactional
  public void run(String... args) {
    orders.place(UUID.fromString(args[0]), args[1], Integer.parseInt(args[2]));
    outbox.enqueue(
        new Outbox.Message("receipts", "receipt.v1", RECEIPT)
            .contentType("application/x-protobuf"));
  }

  @SqsListener("${RECEIPTS_QUEUE_URL}")
  void on(String body, @Headers Map<String, Object> headers) {
    inbox.handle("receipts", body, headers, this::store);
  }

  private void store(byte[] receipt) {
    jdbc.sql("INSERT INTO receipt VALUES (?)").param(receipt).update();
  }
}
