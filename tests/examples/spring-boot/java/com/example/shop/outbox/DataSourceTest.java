package com.example.shop.outbox;

import static org.assertj.core.api.Assertions.*;

import java.util.Map;
import java.util.UUID;
import javax.sql.DataSource;
import org.junit.jupiter.api.Test;
import org.springframework.jdbc.core.simple.JdbcClient;
import org.springframework.jdbc.datasource.LazyConnectionDataSourceProxy;
import org.springframework.jdbc.datasource.TransactionAwareDataSourceProxy;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.transaction.support.TransactionTemplate;
import tools.jackson.databind.ObjectMapper;

class DataSourceTest extends DatabaseTest {
  @Test
  void aTransactionOnAnotherDataSourceIsRefused() {
    var other = new LazyConnectionDataSourceProxy(dataSource);

    assertThatThrownBy(() -> enqueue(dataSource, other)).hasMessageContaining("primary DataSource");
    assertThatThrownBy(() -> handle(dataSource, other)).hasMessageContaining("primary DataSource");
    assertThat(count("outbox.message") + count("outbox.inbox")).isZero();
  }

  @Test
  void aProxyThatSharesTheManagersConnectionIsAccepted() {
    var lazy = new LazyConnectionDataSourceProxy(dataSource);
    var aware = new TransactionAwareDataSourceProxy(dataSource);

    for (var pair :
        new DataSource[][] {
          {lazy, lazy}, {aware, aware}, {aware, dataSource}, {dataSource, aware}
        }) {
      enqueue(pair[0], pair[1]);
      handle(pair[0], pair[1]);
    }

    assertThat(count("outbox.message")).isEqualTo(4);
    assertThat(count("outbox.inbox")).isEqualTo(4);
  }

  private static void enqueue(DataSource primary, DataSource managed) {
    var manager = new JdbcTransactionManager(managed);
    var outbox = new Outbox(primary, new ObjectMapper(), manager, event -> {});
    new TransactionTemplate(manager)
        .executeWithoutResult(transaction -> {
          JdbcClient.create(primary)
              .sql("SELECT 1")
              .query()
              .singleValue(); // This binds a connection.
          outbox.enqueue("orders", "note", Map.of());
        });
  }

  private static void handle(DataSource primary, DataSource managed) {
    new Inbox(primary, new JdbcTransactionManager(managed))
        .handle("billing", Map.of("message_id", UUID.randomUUID()), () -> {});
  }
}
