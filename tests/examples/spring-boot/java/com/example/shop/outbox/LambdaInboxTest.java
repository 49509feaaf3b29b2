package com.example.shop.outbox;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatIllegalStateException;

import com.example.shop.BillingFunction;
import com.example.shop.Order;
import java.util.*;
import java.util.concurrent.Semaphore;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.support.DefaultTransactionDefinition;

class LambdaInboxTest extends LambdaTest {
  @Test
  void thePagesFunctionFailsIfOneMessageFailsAndBillsTheOthersOnce() {
    var order = new Order.Placed(UUID.randomUUID(), "Zoë", 1250);
    var event = asLambdaReadsIt(batchOf("broken", JSON.writeValueAsString(order)));
    var function = new BillingFunction();

    for (int delivery = 0; delivery < 2; delivery++) {
      assertThatIllegalStateException()
          .isThrownBy(() -> function.handleRequest(event, context(60_000)))
          .withMessage("the batch must be delivered again");
    }
    assertThat(count("invoice WHERE order_id = '" + order.orderId() + "'")).isOne();

    event.setRecords(event.getRecords().subList(1, 2));
    assertThat(reported(function.handleRequest(event, context(60_000)))).isEmpty();
    assertThat(count("invoice WHERE order_id = '" + order.orderId() + "'")).isOne();
  }

  @Test
  void thePagesFunctionFailsAnUnknownTypeUnlessTheMessageIsFinished() {
    var order = new Order.Placed(UUID.randomUUID(), "Zoë", 1250);
    var event = asLambdaReadsIt(batchOf(JSON.writeValueAsString(order)));
    var type = event.getRecords().get(0).getMessageAttributes().get("message_type");
    var function = new BillingFunction();

    type.setStringValue("order.cancelled.v1");
    assertThatIllegalStateException()
        .isThrownBy(() -> function.handleRequest(event, context(60_000)));
    assertThat(count("outbox.inbox")).isZero();

    for (var name : List.of("order.placed.v1", "order.cancelled.v1")) {
      type.setStringValue(name);
      assertThat(reported(function.handleRequest(event, context(60_000)))).isEmpty();
    }
    assertThat(count("invoice WHERE order_id = '" + order.orderId() + "'")).isOne();
  }

  @Test
  void theLogNamesATypeWithoutAHandler() {
    LambdaInbox.Handler unknown =
        message -> {
          throw new Inbox.NoHandlerException(message.type());
        };

    var result = invoke(batchOf("a"), 60_000, unknown);

    assertThat(result.log()).singleElement().asString().contains("no_handler", "order.placed.v1");
  }

  @Test
  void consumeThrowsIfAMessageIsNotTried() {
    var event = asLambdaReadsIt(batchOf("a"));

    assertThatIllegalStateException()
        .isThrownBy(() -> lambda.consume("billing", event, context(0), message -> {}));
  }

  @Test
  void thePagesFunctionStartsWithAWakeQueue() {
    System.setProperty("outbox.wake-queue-url", System.getenv("AWS_ENDPOINT_URL") + "/0/wake");
    try {
      var function = new BillingFunction();
      var order = new Order.Placed(UUID.randomUUID(), "Zoë", 1250);
      var event = asLambdaReadsIt(batchOf(JSON.writeValueAsString(order)));

      assertThat(reported(function.handleRequest(event, context(60_000)))).isEmpty();
      assertThat(count("invoice WHERE order_id = '" + order.orderId() + "'")).isOne();
    } finally {
      System.clearProperty("outbox.wake-queue-url");
    }
  }

  @Test
  void theDeadlineOnlyLowersTimeoutsAndOnlyInItsTransaction() {
    pool.setConnectionInitSql("SET statement_timeout = '100s'; SET lock_timeout = '1h'");
    var seconds = new ArrayList<Integer>();
    LambdaInbox.Handler readTimeouts =
        message ->
            Stream.of("statement", "lock", "idle_in_transaction_session")
                .map(this::timeout)
                .forEach(seconds::add);

    assertThat(invoke(batchOf("a"), 900_000, readTimeouts).log()).isEmpty();

    assertThat(seconds.get(0)).isEqualTo(100);
    assertThat(seconds.get(1)).isBetween(300, 450);
    assertThat(seconds.get(2)).isBetween(600, 899);
    assertThat(timeout("lock")).isEqualTo(3600);
  }

  @Test
  void theHandlerRunsAtTheGivenIsolationLevel() {
    var serializable = new DefaultTransactionDefinition();
    serializable.setIsolationLevel(TransactionDefinition.ISOLATION_SERIALIZABLE);
    var levels = new ArrayList<Object>();

    lambda.consume(
        "billing",
        asLambdaReadsIt(batchOf("a")),
        context(60_000),
        serializable,
        message ->
            levels.add(handlersJdbc.sql("SHOW transaction_isolation").query().singleValue()));

    assertThat(levels).containsExactly("serializable");
  }

  @Test
  void aHandlerThatIgnoresTheDeadlineIsReported() {
    var never = new Semaphore(0);

    var result = invoke(batchOf("a", "b"), 2500, message -> never.acquireUninterruptibly());

    assertThat(result.reported()).containsExactly("a", "b");
    pool.close(); // So that the handler can't commit during a later test.
    never.release();
  }

  @Test
  void aHandlersFailureIsLoggedWithoutItsText() {
    var result =
        invoke(
            batchOf("a"),
            60_000,
            message -> handlersJdbc.sql("SELECT 's3cret'::integer").query().singleValue());

    assertThat(result.log()).singleElement().asString().contains("22P02").doesNotContain("s3cret");
  }

  @Test
  void aFailureToConnectIsLoggedOnceAndEndsTheBatch() {
    pool.setJdbcUrl(pool.getJdbcUrl() + "_missing");

    var result = invoke(batchOf("a", "b"), 60_000, message -> {});

    assertThat(result.reported()).containsExactly("a", "b");
    assertThat(result.log()).filteredOn(line -> line.contains("does not exist")).hasSize(1);
  }

  private int timeout(String name) {
    return handlersJdbc
        .sql("SELECT extract(epoch FROM current_setting(?)::interval)::integer")
        .param(name + "_timeout")
        .query(Integer.class)
        .single();
  }

  /** Each record's body is also its SQS id. */
  private static Object batchOf(String... bodies) {
    var records = new ArrayList<Object>();
    for (var body : bodies) {
      var id = UUID.randomUUID().toString();
      var attributes = Map.of("message_id", id, "message_type", "order.placed.v1");
      records.add(sqsRecord(body, body, attributes, List.of()));
    }
    return Map.of("Records", records);
  }
}
