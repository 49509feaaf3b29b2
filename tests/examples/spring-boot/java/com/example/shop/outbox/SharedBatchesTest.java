package com.example.shop.outbox;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.assertj.core.api.Assertions.*;

import java.io.IOException;
import java.util.*;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.stream.Stream;
import org.junit.jupiter.api.Named;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.MethodSource;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import tools.jackson.databind.JsonNode;

/** Runs clients/batches.json. clients/README.md explains its format. */
class SharedBatchesTest extends LambdaTest {
  private final List<String> handled = new CopyOnWriteArrayList<>();

  static Stream<Named<JsonNode>> cases() throws IOException {
    return JSON.readTree(sharedFile("batches.json"))
        .valueStream()
        .map(it -> Named.of(it.get("name").asString(), it));
  }

  @ParameterizedTest
  @MethodSource("cases")
  void eachBatchGetsThePackagesAnswer(JsonNode shared) {
    String via = shared.get("via").asString();
    handlersJdbc.sql("DELETE FROM invoice").update();

    for (var delivery : shared.get("deliveries")) {
      var event = event(via, delivery.get("records"));
      int remaining = delivery.path("remaining_ms").asInt(60_000);
      if (via.equals("bus")) { // Only SQS is supported, so the whole invocation fails.
        assertThatRuntimeException().isThrownBy(() -> invoke(event, remaining, this::act));
        continue;
      }
      handled.clear();

      var result = invoke(event, remaining, this::act);

      assertThat(result.reported()).isEqualTo(texts(delivery.get("reported")));
      assertThat(jdbc.sql("SELECT customer FROM invoice").query(String.class).list())
          .containsExactlyInAnyOrderElementsOf(texts(delivery.get("effects")));
      int failed =
          (int) result.log().stream().filter(line -> line.startsWith("message failed")).count();
      int acknowledged = delivery.get("records").size() - result.reported().size();
      var counts =
          Map.of(
              "handled",
              handled.size(),
              "copies",
              acknowledged - handled.size(),
              "failed",
              failed,
              "not_tried",
              result.reported().size() - failed);
      assertThat(counts).isEqualTo(JSON.convertValue(delivery.get("counts"), Map.class));
    }
  }

  private static Object event(String via, JsonNode given) {
    var records = new ArrayList<Object>();
    for (var each : given) {
      String body = each.get("body").asString();
      var attributes =
          each.get("id").isNull()
              ? Map.<String, String>of()
              : Map.of("message_id", new UUID(0, each.get("id").asLong()).toString());
      if (via.equals("bus")) {
        records.add(
            Map.of("detail-type", "t", "detail", Map.of("metadata", attributes, "data", body)));
        continue;
      }
      var record = sqsRecord(String.valueOf(records.size()), body, attributes, List.of());
      record.put(
          "eventSourceARN",
          "arn:aws:sqs:us-east-1:000000000000:orders" + (via.equals("fifo") ? ".fifo" : ""));
      record.put("attributes", Map.of("MessageGroupId", each.path("group").asString("")));
      records.add(record);
    }
    return via.equals("bus") ? records : Map.of("Records", records);
  }

  private void act(LambdaInbox.Message message) throws IOException {
    String body = new String(message.body(), UTF_8);
    handlersJdbc.sql("INSERT INTO invoice (customer) VALUES (?)").param(body).update();
    TransactionSynchronizationManager.registerSynchronization(
        new TransactionSynchronization() {
          @Override
          public void afterCommit() {
            handled.add(body);
          }
        });

    switch (body) {
      case "fail" -> throw new IOException();
      case "pass over" -> catchThrowable(() -> run("SELECT 1 / 0"));
      case "undo" -> {
        run("SAVEPOINT attempt");
        catchThrowable(() -> run("SELECT 1 / 0"));
        run("ROLLBACK TO attempt");
      }
      case "end" -> run("ROLLBACK");
      case "lose" -> run("SELECT pg_terminate_backend(pg_backend_pid())");
      case "fail over" -> run("SET SESSION CHARACTERISTICS AS TRANSACTION READ ONLY");
      case "hang" -> run("SELECT pg_sleep(60)");
      default -> {}
    }
  }

  private void run(String sql) {
    new JdbcTemplate(pool).execute(sql);
  }
}
