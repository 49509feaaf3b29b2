package com.example.shop.outbox;

import static org.assertj.core.api.Assertions.*;
import static org.awaitility.Awaitility.await;

import io.awspring.cloud.sqs.support.converter.SqsHeaderMapper;
import java.io.IOException;
import java.sql.SQLException;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.Semaphore;
import java.util.concurrent.atomic.AtomicBoolean;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import software.amazon.awssdk.services.sqs.model.Message;
import software.amazon.awssdk.services.sqs.model.MessageAttributeValue;

class FailuresTest extends LambdaTest {
  private static final String ID = "6f1c9f0e-0b1f-4c55-9d59-0f6d1a2b3c4d";
  private static final String SQS_ID = "0b9d4e71-3c5a-4f28-a6e0-92f1c7d8b354";

  private final Map<String, String> attributes =
      new HashMap<>(Map.of("message_id", ID, "message_type", "order.placed.v1"));

  @Test
  void aFailureIsListedUntilItsOwnConsumerHandlesItsOwnSourcesMessage() {
    var withoutSource = headers(1);
    attributes.put("outbox_source", "acme");

    assertThatRuntimeException().isThrownBy(() -> listen(2, _ -> divideByZero()));
    inbox.handle("shipping", headers(1), () -> {});
    inbox.handle("billing", withoutSource, () -> {});
    assertThat(failing("consumer, message_id, source, message_type, error_type, n_deliveries"))
        .containsExactly("billing " + ID + " acme order.placed.v1 22012 2");

    assertThat(listen(3, _ -> {})).isTrue(); // This is also how a handler ignores a type.
    assertThat(failing("message_id")).isEmpty();
  }

  @Test
  void withJpaAFailureIsRecordedByItsClassWhateverItsTypeHolds() {
    var withJpa = new Inbox(dataSource, transactions.getTransactionManager());
    attributes.put("message_type", "a\0b\ud800");
    Inbox.Handler<IOException> failing =
        () -> {
          placeOrder(1);
          throw new IOException("s3cret");
        };

    assertThatIOException().isThrownBy(() -> withJpa.handle("billing", attributes, failing));

    assertThat(failing("message_type, error_type, n_deliveries"))
        .containsExactly("a?b? java.io.IOException");
    assertThat(count("shop_order")).isZero();
  }

  @Test
  void aHandlerThatLosesItsConnectionIsRecordedOnAnother() {
    var lose = handlersJdbc.sql("SELECT pg_terminate_backend(pg_backend_pid())");

    assertThatRuntimeException().isThrownBy(() -> listen(1, _ -> lose.query().singleValue()));

    assertThat(failing("error_type, n_failures")).containsExactly("57P01 1");
  }

  @Test
  void theThirdDeliveryIsRecordedBeforeItCanCrash() {
    var seen = new ArrayList<String>();
    for (int receiveCount : List.of(2, 3)) {
      attributes.put("message_id", UUID.randomUUID().toString());
      listen(receiveCount, _ -> seen.addAll(failing("error_type, n_deliveries")));
      attributes.put("message_id", UUID.randomUUID().toString());
      invoke(event(receiveCount), 60_000, _ -> seen.addAll(failing("error_type, n_deliveries")));
    }

    assertThat(seen).containsExactly("3", "3");
    assertThat(failing("message_id")).isEmpty();
  }

  @ParameterizedTest
  @CsvSource({
    "message_id,,no_message_id," + SQS_ID,
    "message_id,42,message_id_not_uuid," + SQS_ID,
    "content_transfer_encoding,base64,body," + ID,
    "ExtendedPayloadSize,2000000,body_in_s3," + ID
  })
  void anUnreadableMessageCanBeGivenUp(String name, String value, String code, String id) {
    attributes.put("outbox_source", "acme");
    attributes.compute(name, (_, _) -> value);
    var handled = new ArrayList<Object>();

    assertThatIllegalArgumentException().isThrownBy(() -> listen(1, handled::add));
    assertThat(invoke(event(2), 60_000, handled::add).reported()).containsExactly(SQS_ID);
    assertThat(failing("message_id, error_type, n_failures"))
        .containsExactly(id + " " + code + " 2");

    jdbc.sql(
            "SELECT outbox.give_up(consumer, ARRAY[inbox_id], 'test', '{}', 'poison') FROM outbox.failing")
        .query()
        .singleValue();

    assertThat(listen(3, handled::add)).isFalse();
    assertThat(invoke(event(4), 60_000, handled::add))
        .isEqualTo(new Invocation(List.of(), List.of()));
    assertThat(handled).isEmpty();
    assertThat(failing("message_id")).isEmpty();
  }

  @Test
  void aRecordUnderTheIdFromSqsEndsOnceTheMessageIdArrives() {
    attributes.remove("message_id");
    assertThatIllegalArgumentException().isThrownBy(() -> listen(2, _ -> {}));
    assertThat(failing("message_id")).containsExactly(SQS_ID);

    attributes.put("message_id", ID);
    assertThat(listen(3, _ -> {})).isTrue();
    assertThat(failing("message_id")).isEmpty();
  }

  @Test
  void theIdOfAnotherTransportIsNotRecorded() {
    assertThatIllegalArgumentException()
        .isThrownBy(() -> inbox.handle("billing", Map.of("id", UUID.randomUUID()), () -> {}));

    assertThat(failing("message_id")).isEmpty();
  }

  @Test
  void aHandlerThatOutlastsTheDeadlineIsRecordedOnce() {
    var hasStarted = new AtomicBoolean();
    LambdaInbox.Handler hang =
        _ -> {
          hasStarted.set(true);
          new Semaphore(0).acquire();
        };

    for (int patience = 500; !hasStarted.get(); patience *= 2) {
      assertThat(invoke(event(1), 2000 + patience, hang).reported()).containsExactly(SQS_ID);
    }

    await()
        .atMost(Duration.ofMinutes(1))
        .untilAsserted(
            () -> assertThat(failing("error_type, n_failures")).containsExactly("out_of_time 1"));
  }

  @Test
  void aMessageThatIsNotTriedIsNoFailure() {
    assertThat(invoke(event(5), 0, _ -> {}).reported()).containsExactly(SQS_ID);

    assertThat(failing("message_id")).isEmpty();
  }

  @Test
  void aThirdDeliveryWaitsForAConnectionOnlyOnce() throws SQLException {
    pool.setConnectionTimeout(1000);

    try (var _ = pool.getConnection()) {
      var result = invoke(event(3), 60_000, _ -> {});

      assertThat(result.reported()).containsExactly(SQS_ID);
      assertThat(result.log()) // Each wait ends in a line.
          .singleElement()
          .asString()
          .startsWith("message failed")
          .contains("Connection is not available");
    }
    assertThat(failing("message_id")).isEmpty();
  }

  @Test
  void aCopyThatWaitsInVainForASlowDeliveryIsNoFailure() {
    pool.setConnectionInitSql("SET lock_timeout = '10ms'");

    new Inbox(dataSource, transactions.getTransactionManager())
        .handle(
            "billing",
            attributes,
            () -> {
              assertThat(invoke(event(1), 60_000, _ -> {}).log())
                  .singleElement()
                  .asString()
                  .contains("55P03");
            });

    assertThat(count("outbox.inbox_failure")).isZero();
  }

  @Test
  void aFirstSuccessRecordsNothingAndAFailureToRecordChangesNoOutcome() {
    execute("ALTER FUNCTION outbox.note_failure RENAME TO missing");
    try {
      assertThat(invoke(event(1), 60_000, _ -> {})).isEqualTo(new Invocation(List.of(), List.of()));

      attributes.put("message_id", UUID.randomUUID().toString());
      var failed = invoke(event(2), 60_000, _ -> divideByZero());
      assertThat(failed.reported()).containsExactly(SQS_ID);
      assertThat(failed.log().getLast()).startsWith("could not record a failure").contains("42883");

      assertThat(listen(3, _ -> {})).isTrue();
    } finally {
      execute("ALTER FUNCTION outbox.missing RENAME TO note_failure");
    }
  }

  @Test
  void aFailureIsLoggedOnceWithTheFieldsOfEveryLanguage() {
    var log = invoke(event(2), 60_000, _ -> divideByZero()).log();

    assertThat(log).singleElement().asString().startsWith("message failed {");
    var fields = JSON.readTree(log.getFirst().substring("message failed ".length())).asObject();
    assertThat(fields.remove("error").asString())
        .contains("PSQLException")
        .doesNotContain("by zero");
    assertThat(fields)
        .isEqualTo(
            JSON.valueToTree(
                Map.of(
                    "consumer", "billing",
                    "messaging.message.id", SQS_ID,
                    "outbox.message.id", ID,
                    "message_type", "order.placed.v1",
                    "receive_count", "2",
                    "error.type", "22012")));
  }

  private boolean listen(int receiveCount, Inbox.PayloadHandler<RuntimeException> handler) {
    return inbox.handle("billing", "not base64!", headers(receiveCount), handler);
  }

  /** Returns what Spring Cloud AWS gives to a listener. */
  private Map<String, Object> headers(int receiveCount) {
    var values = new HashMap<String, MessageAttributeValue>();
    attributes.forEach((name, value) ->
        values.put(
            name, MessageAttributeValue.builder().dataType("String").stringValue(value).build()));
    return new SqsHeaderMapper()
        .toHeaders(
            Message.builder()
                .messageId(SQS_ID)
                .receiptHandle("receipt")
                .messageAttributes(values)
                .attributesWithStrings(Map.of("ApproximateReceiveCount", "" + receiveCount))
                .build());
  }

  private Object event(int receiveCount) {
    var record = sqsRecord(SQS_ID, "not base64!", attributes, List.of());
    record.put("attributes", Map.of("ApproximateReceiveCount", "" + receiveCount));
    return Map.of("Records", List.of(record));
  }

  private List<String> failing(String columns) {
    return jdbc.sql("SELECT concat_ws(' ', " + columns + ") FROM outbox.failing")
        .query(String.class)
        .list();
  }

  private void divideByZero() {
    handlersJdbc.sql("SELECT 1 / 0").query().singleValue();
  }
}
