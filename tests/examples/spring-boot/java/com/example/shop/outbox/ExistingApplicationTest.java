package com.example.shop.outbox;

import static org.assertj.core.api.Assertions.assertThat;

import java.util.Map;
import javax.sql.DataSource;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.jdbc.DataSourceBuilder;
import org.springframework.boot.test.context.TestConfiguration;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Import;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.SimpleDriverDataSource;
import org.springframework.test.context.TestPropertySource;

/** The application has its own Jackson settings, and a JdbcTemplate on a second data source. */
@Import(ExistingApplicationTest.Reports.class)
@TestPropertySource(properties = "spring.jackson.serialization.wrap-root-value=true")
class ExistingApplicationTest extends DatabaseTest {
  @Autowired Outbox outbox;

  @Test
  void aRollbackLeavesNoMessage() {
    transactions.executeWithoutResult(transaction -> {
      placeOrder(1250);
      transaction.setRollbackOnly();
    });

    assertThat(count("outbox.message")).isZero();
  }

  @Test
  void theMappersSettingsLeaveHeadersAlone() {
    var message = new Outbox.Message("orders", "note", Map.of()).header("tenant", "acme");
    inTransaction(() -> outbox.enqueue(message));

    assertThat(count("outbox.message WHERE headers ->> 'tenant' = 'acme'")).isOne();
  }

  @TestConfiguration
  static class Reports {
    @Bean
    JdbcTemplate reportsJdbc(DataSource primary) {
      return new JdbcTemplate(
          DataSourceBuilder.derivedFrom(primary).type(SimpleDriverDataSource.class).build());
    }
  }
}
