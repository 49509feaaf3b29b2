package com.example.shop.outbox;

import static org.assertj.core.api.Assertions.assertThatThrownBy;

import com.example.shop.Orders;
import jakarta.persistence.EntityManager;
import java.util.UUID;
import javax.sql.DataSource;
import org.junit.jupiter.api.BeforeEach;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.jdbc.core.simple.JdbcClient;
import org.springframework.transaction.support.TransactionTemplate;

/** These tests commit, and each first empties the tables. Use a test database. */
@SpringBootTest
abstract class DatabaseTest {
  @Autowired Orders orders;
  @Autowired DataSource dataSource;
  @Autowired JdbcClient jdbc;
  @Autowired EntityManager entities;
  @Autowired TransactionTemplate transactions;

  @BeforeEach
  void emptyTables() {
    execute("DELETE FROM outbox.message; DELETE FROM outbox.inbox; DELETE FROM shop_order");
    execute("DELETE FROM outbox.inbox_failure");
  }

  UUID placeOrder(int cents) {
    var id = UUID.randomUUID();
    orders.place(id, "Zoë", cents);
    return id;
  }

  void execute(String sql) {
    jdbc.sql(sql).update();
  }

  int count(String rows) {
    return jdbc.sql("SELECT count(*) FROM " + rows).query(Integer.class).single();
  }

  void inTransaction(Runnable work) {
    transactions.executeWithoutResult(status -> work.run());
  }

  void swallowSqlError() {
    assertThatThrownBy(() -> execute("SELECT 1 / 0")).hasMessageContaining("division by zero");
  }
}
