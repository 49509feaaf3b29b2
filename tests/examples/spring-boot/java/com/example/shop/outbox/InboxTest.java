package com.example.shop.outbox;

import static org.assertj.core.api.Assertions.*;
import static org.awaitility.Awaitility.await;
import static org.springframework.transaction.support.TransactionSynchronizationManager.registerSynchronization;

import com.example.shop.Order;
import java.io.IOException;
import java.time.Duration;
import java.util.Map;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.FutureTask;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.TransactionStatus;
import org.springframework.transaction.UnexpectedRollbackException;
import org.springframework.transaction.support.DefaultTransactionDefinition;
import org.springframework.transaction.support.TransactionSynchronization;
import software.amazon.awssdk.services.sqs.model.MessageAttributeValue;

class InboxTest extends DatabaseTest {
  private static final String ID = "6f1c9f0e-0b1f-4c55-9d59-0f6d1a2b3c4d";
  private static final Map<String, String> HEADERS = Map.of("message_id", ID);

  private Inbox inbox;

  @BeforeEach
  void startWithANewInbox() {
    inbox = new Inbox(dataSource, transactions.getTransactionManager());
  }

  @Test
  void eachConsumerHandlesAMessageOnce() {
    assertThat(deliver()).isTrue();
    assertThat(deliver()).isFalse();
    assertThat(inbox.handle("shipping", HEADERS, this::work)).isTrue();

    assertThat(count("shop_order")).isEqualTo(2);
    assertThat(count("outbox.message")).isEqualTo(2);
  }

  @Test
  void aConcurrentDuplicateWaitsForTheCommit() throws Exception {
    var duplicate = new FutureTask<>(this::deliver);
    var waiters = "pg_locks WHERE NOT granted AND transactionid = pg_current_xact_id()::xid";

    inbox.handle(
        "billing",
        HEADERS,
        () -> {
          new Thread(duplicate).start();
          await().atMost(Duration.ofMinutes(1)).pollInSameThread().until(() -> count(waiters) == 1);
        });

    assertThat(duplicate.get()).isFalse();
  }

  @Test
  void aCheckedExceptionRollsBack() {
    var failure = new IOException();

    assertThat(
            failureAfterWork(() -> {
              throw failure;
            }))
        .isSameAs(failure);
  }

  @Test
  void aSwallowedSqlErrorFailsTheMessage() {
    assertThatThrownBy(() -> inbox.handle("billing", HEADERS, this::swallowSqlError))
        .hasMessageContaining("25P02");
    assertThat(deliver()).isTrue();
  }

  @Test
  void anErrorSwallowedJustBeforeTheCommitFailsTheMessage() {
    var hook =
        new TransactionSynchronization() {
          @Override
          public void beforeCommit(boolean readOnly) {
            swallowSqlError();
          }
        };

    assertThat(failureAfterWork(() -> registerSynchronization(hook))).hasMessageContaining("25P02");
  }

  @Test
  void rollbackOnlyFailsTheMessage() {
    var failure =
        failureAfterWork(
            () -> transactions.executeWithoutResult(TransactionStatus::setRollbackOnly));

    assertThat(failure).isInstanceOf(UnexpectedRollbackException.class);
  }

  @Test
  void aFailingFlushFailsTheMessage() {
    var failure = failureAfterWork(() -> entities.persist(new Order(UUID.randomUUID(), "Zoë", -1)));

    assertThat(failure).hasMessageContaining("shop_order_cents_check");
  }

  @Test
  void aHandlerCannotCommit() {
    assertThat(failureAfterWork(() -> execute("COMMIT")))
        .hasStackTraceContaining("must not commit");
  }

  @Test
  void aHandlerCannotHideARollback() {
    assertThat(failureAfterWork(() -> execute("ROLLBACK"))).hasMessageContaining("34000");
  }

  @Test
  void aLostConnectionFailsTheMessageWithItsOwnError() {
    var failure = failureAfterWork(() -> execute("SELECT pg_terminate_backend(pg_backend_pid())"));

    assertThat(failure).hasMessageContaining("pg_terminate_backend");
  }

  @Test
  void atSerializableNoUpdateIsLost() {
    placeOrder(1);
    var serializable = new DefaultTransactionDefinition();
    serializable.setIsolationLevel(TransactionDefinition.ISOLATION_SERIALIZABLE);
    Runnable addOneElsewhere = () -> execute("UPDATE shop_order SET cents = cents + 1");
    Inbox.Handler<Exception> addOne =
        () -> {
          int cents = jdbc.sql("SELECT cents FROM shop_order").query(Integer.class).single();
          CompletableFuture.runAsync(addOneElsewhere).get();
          inTransaction(() -> execute("UPDATE shop_order SET cents = " + (cents + 1)));
        };

    assertThatThrownBy(() -> inbox.handle("billing", HEADERS, serializable, addOne))
        .hasStackTraceContaining("could not serialize");
    assertThat(count("outbox.inbox")).isZero();
  }

  @Test
  void aDefinitionWithoutATransactionIsRefused() {
    var supports = new DefaultTransactionDefinition(TransactionDefinition.PROPAGATION_SUPPORTS);

    assertThatThrownBy(() -> inbox.handle("billing", HEADERS, supports, this::work))
        .hasMessageContaining("must begin a transaction");
  }

  @Test
  void theSdksAttributesAreRefusedWithAdvice() {
    var headers = Map.of("message_id", MessageAttributeValue.builder().stringValue(ID).build());

    assertThatThrownBy(() -> inbox.handle("billing", headers, this::work))
        .hasMessageContaining("must be text");
  }

  @Test
  void anOuterTransactionIsRefused() {
    assertThatThrownBy(() -> inTransaction(this::deliver)).hasMessageContaining("outside");
  }

  @Test
  void springsOwnIdIsNoMessageId() {
    assertThatThrownBy(() -> inbox.handle("billing", Map.of("id", ID), this::work))
        .hasMessageContaining("no header message_id");
  }

  @Test
  void anEnvelopeIsNotHandledAsTheBody() {
    var headers = Map.of("message_id", ID, "content_type", "application/cloudevents+json");

    assertThatThrownBy(() -> inbox.handle("billing", headers, this::work))
        .hasMessageContaining("CloudEvent");
  }

  @Test
  void aPointerToS3IsNotHandledAsTheBody() {
    var headers = Map.of("message_id", ID, "ExtendedPayloadSize", 2_000_000);

    assertThatThrownBy(() -> inbox.handle("billing", headers, this::work))
        .hasMessageContaining("in S3");
  }

  @Test
  void aSourceGetsTheSameInboxIdAsInThePackages() {
    inbox.handle("billing", Map.of("message_id", ID, "outbox_source", "default"), this::work);
    inbox.handle("billing", Map.of("message_id", ID, "outbox_source", "acme"), this::work);

    assertThat(jdbc.sql("SELECT message_id::text FROM outbox.inbox").query().singleColumn())
        .containsExactlyInAnyOrder(ID, "5b068267-bba8-9519-d2d1-6d5b5974e4f1");
  }

  @Test
  void onlyExpiredRowsAreDeleted() {
    jdbc.sql("SELECT outbox.receive_for('old', gen_random_uuid(), '1 us')").query().singleValue();

    deliver();

    assertThat(count("outbox.inbox")).isOne();
    assertThat(count("outbox.inbox WHERE expires_at > now() + '69 days'")).isOne();
  }

  @Test
  void aFailingPurgeFailsNoMessage() {
    execute("ALTER FUNCTION outbox.purge_inbox RENAME TO missing");
    try {
      assertThat(deliver()).isTrue();
    } finally {
      execute("ALTER FUNCTION outbox.missing RENAME TO purge_inbox");
    }
  }

  @Test
  void onlyABodyThatIsMarkedAsBase64IsDecoded() {
    assertThat(Inbox.bytes("CJYB", Map.of("content_transfer_encoding", "base64")))
        .containsExactly(8, 0x96, 1);
    assertThat(Inbox.bytes("CJYB", Map.of())).asString().isEqualTo("CJYB");
  }

  private boolean deliver() {
    return inbox.handle("billing", HEADERS, this::work);
  }

  private void work() {
    placeOrder(1250);
    entities.flush();
  }

  /** Returns what the inbox threw. Checks that nothing was committed, and that a retry works. */
  private Throwable failureAfterWork(Inbox.Handler<Exception> mistake) {
    Inbox.Handler<Exception> handler =
        () -> {
          work();
          mistake.run();
        };
    var failure = catchThrowable(() -> inbox.handle("billing", HEADERS, handler));

    assertThat(count("shop_order")).isZero();
    assertThat(deliver()).isTrue();
    return failure;
  }
}
