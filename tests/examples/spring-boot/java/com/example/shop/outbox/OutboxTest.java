package com.example.shop.outbox;

import static org.assertj.core.api.Assertions.*;
import static org.springframework.transaction.support.TransactionSynchronizationManager.registerSynchronization;

import com.example.shop.Order;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Map;
import java.util.UUID;
import java.util.concurrent.Executors;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.context.ApplicationEvent;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.PayloadApplicationEvent;
import org.springframework.context.event.SimpleApplicationEventMulticaster;
import org.springframework.test.context.event.ApplicationEvents;
import org.springframework.test.context.event.RecordApplicationEvents;
import org.springframework.transaction.IllegalTransactionStateException;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.event.TransactionPhase;
import org.springframework.transaction.event.TransactionalApplicationListener;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionTemplate;

@RecordApplicationEvents
class OutboxTest extends DatabaseTest {
  private static final Class<?> REFUSAL = IllegalTransactionStateException.class;

  @Autowired Outbox outbox;
  @Autowired ConfigurableApplicationContext context;

  @Test
  void anOrderAndItsMessageCommitTogether(ApplicationEvents events) {
    var id = placeOrder(1250);

    assertThat(count("shop_order")).isOne();
    assertThat(message())
        .containsEntry(
            "payload", "{\"orderId\":\"" + id + "\",\"customer\":\"Zoë\",\"cents\":1250}")
        .containsEntry("correlation_id", id.toString());
    assertThat(events.stream(Outbox.Committed.class)).hasSize(1);
  }

  @Test
  void aRollbackLeavesNoMessageAndWakesNoRelay(ApplicationEvents events) {
    assertThatThrownBy(() -> placeOrder(-1)).hasMessageContaining("shop_order_cents_check");

    assertThat(count("outbox.message")).isZero();
    assertThat(events.stream(Outbox.Committed.class)).isEmpty();
  }

  @Test
  void optionsAreStoredAndARepeatedKeyAddsNothing() {
    var message =
        new Outbox.Message("orders", "note", "Zoë's ½")
            .key(42)
            .group(7)
            .header("tenant", "acme")
            .delay(Duration.ofMinutes(90))
            .contentType("text/plain");
    inTransaction(() -> assertThat(outbox.enqueue(message)).isEqualTo(outbox.enqueue(message)));

    assertThat(message())
        .containsEntry("payload", "Zoë's ½")
        .containsEntry("message_group", "7")
        .containsEntry("content_type", "text/plain");
    assertThat(message().get("headers")).hasToString("{\"tenant\": \"acme\"}");
    assertThat(count("outbox.message WHERE message_id = outbox.message_id_for('note', 42)"))
        .isOne();
    assertThat(count("outbox.message WHERE available_at - now() BETWEEN '80m' AND '90m'")).isOne();
  }

  @Test
  void anEmptyKeyIsNoKey() {
    var message = new Outbox.Message("orders", "note", Map.of()).key("");

    inTransaction(() -> assertThat(outbox.enqueue(message)).isLessThan(outbox.enqueue(message)));
  }

  @Test
  void bytesAreStoredInBase64() {
    inTransaction(() -> outbox.enqueue("orders", "proto", new byte[] {8, (byte) 0x96, 1}));

    assertThat(message()).containsEntry("payload", "CJYB");
  }

  @Test
  void aCallOrAnEventWithoutATransactionIsRefused() {
    var event = new Order.Shipped(UUID.randomUUID());

    assertThatThrownBy(this::enqueue).isInstanceOf(REFUSAL);
    assertThatThrownBy(() -> context.publishEvent(event)).isInstanceOf(REFUSAL);
  }

  @Test
  void anEventStaysInItsTransactionIfTheMulticasterHasAnExecutor() {
    var event = new Order.Shipped(UUID.randomUUID());
    var multicaster = context.getBean(SimpleApplicationEventMulticaster.class);

    try (var executor = Executors.newSingleThreadExecutor()) {
      multicaster.setTaskExecutor(executor);
      inTransaction(() -> context.publishEvent(event));
      assertThatThrownBy(() -> context.publishEvent(event)).isInstanceOf(REFUSAL);
    } finally {
      multicaster.setTaskExecutor(null);
    }

    assertThat(message()).containsEntry("message_type", "order.shipped.v1");
  }

  @Test
  void anEventMayExtendApplicationEvent() {
    class Noted extends ApplicationEvent implements Outbox.Event {
      private static final long serialVersionUID = 1;

      Noted() {
        super("a test");
      }

      @Override
      public Outbox.Message toMessage() {
        return new Outbox.Message("orders", "note", Map.of());
      }
    }

    inTransaction(() -> context.publishEvent(new Noted()));

    assertThat(message()).containsEntry("message_type", "note");
  }

  @Test
  void aSuspendedTransactionIsRefused() {
    Runnable work = () -> enqueueWith(TransactionDefinition.PROPAGATION_NOT_SUPPORTED);

    assertThatThrownBy(() -> inTransaction(work)).isInstanceOf(REFUSAL);
  }

  @Test
  void aListenerAfterTheCommitIsRefused() {
    assertThat(failureOfListener(TransactionPhase.AFTER_COMMIT, this::enqueue))
        .isInstanceOf(REFUSAL);
  }

  @Test
  void aTransactionalMethodThatJoinsACommittedTransactionIsRefused() {
    assertThat(failureOfListener(TransactionPhase.AFTER_COMMIT, () -> placeOrder(1)))
        .isInstanceOf(REFUSAL);
  }

  @Test
  void aHandRegisteredAfterCommitIsRefused() {
    var hook =
        new TransactionSynchronization() {
          @Override
          public void afterCommit() {
            enqueue();
          }
        };

    assertThatThrownBy(() -> inTransaction(() -> registerSynchronization(hook)))
        .isInstanceOf(REFUSAL);
  }

  @Test
  void aListenerMayEnqueueBeforeTheCommitOrInANewTransaction() {
    Runnable inNewTransaction = () -> enqueueWith(TransactionDefinition.PROPAGATION_REQUIRES_NEW);

    assertThat(failureOfListener(TransactionPhase.BEFORE_COMMIT, this::enqueue)).isNull();
    assertThat(failureOfListener(TransactionPhase.AFTER_COMMIT, inNewTransaction)).isNull();
    assertThat(count("outbox.message")).isEqualTo(2);
  }

  @Test
  void aSwallowedSqlErrorFailsTheCommit() {
    Runnable work =
        () -> {
          enqueue();
          swallowSqlError();
        };

    inTransaction(this::swallowSqlError); // The driver alone reports success.
    assertThatThrownBy(() -> inTransaction(work)).hasMessageContaining("25P02");
  }

  @Test
  void aMessageWithAGroupFollowsTheEntitysUpdate() {
    var id = placeOrder(1250);

    inTransaction(() -> {
      orders.ship(id);
      assertThat(count("shop_order WHERE shipped")).isOne();
    });
  }

  @Test
  void springDataPublishesNoDomainEventWithoutSave() {
    var id = placeOrder(1250);
    inTransaction(() -> entities.find(Order.class, id).ship());

    assertThat(count("shop_order WHERE shipped")).isOne();
    assertThat(message()).containsEntry("message_type", "order.placed.v1");
  }

  private void enqueue() {
    outbox.enqueue("orders", "note", Map.of());
  }

  private void enqueueWith(int propagation) {
    var template = new TransactionTemplate(transactions.getTransactionManager());
    template.setPropagationBehavior(propagation);
    template.executeWithoutResult(status -> enqueue());
  }

  /** Runs the work as a @TransactionalEventListener, and returns what it threw, or null. */
  private Throwable failureOfListener(TransactionPhase phase, Runnable work) {
    var failures = new ArrayList<Throwable>();
    var listener =
        TransactionalApplicationListener.forPayload(
            phase, event -> failures.add(catchThrowable(work::run)));
    inTransaction(() -> listener.onApplicationEvent(new PayloadApplicationEvent<>(this, "event")));
    return failures.get(0);
  }

  private Map<String, Object> message() {
    return jdbc.sql("SELECT * FROM outbox.message").query().singleRow();
  }
}
