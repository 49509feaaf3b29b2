package com.example.shop.outbox;

import java.time.Duration;
import java.util.HashMap;
import java.util.Map;
import java.util.Objects;
import javax.sql.DataSource;
import org.springframework.context.ApplicationEventPublisher;
import org.springframework.context.annotation.Lazy;
import org.springframework.context.event.EventListener;
import org.springframework.jdbc.core.simple.JdbcClient;
import org.springframework.stereotype.Component;
import org.springframework.transaction.*;
import org.springframework.transaction.support.*;
import tools.jackson.databind.ObjectMapper;

/** Enqueues messages in the caller's transaction. Copy this file. */
@Component
@Lazy(false) // It must see every transaction begin.
public class Outbox {
  private static final String ENQUEUE =
      """
      SELECT outbox.enqueue_strict(
          CAST(:destination AS text), CAST(:type AS text), CAST(:payload AS %s),
          message_id => CASE WHEN CAST(:key AS text) <> ''
              THEN outbox.message_id_for(CAST(:type AS text), CAST(:key AS text)) END,
          message_group => CAST(:group AS text),
          headers => CAST(:headers AS jsonb),
          available_at => clock_timestamp() + CAST(:delay AS interval),
          correlation_id => CAST(:correlationId AS text),
          content_type => CAST(:contentType AS text))
      """;
  private static final ObjectMapper PLAIN_JSON = new ObjectMapper();

  private final JdbcClient jdbc;
  private final ObjectMapper json;
  private final PlatformTransactionManager manager;
  private final ApplicationEventPublisher events;

  Outbox(
      DataSource dataSource,
      ObjectMapper json,
      PlatformTransactionManager manager,
      ApplicationEventPublisher events) {
    this.jdbc = JdbcClient.create(dataSource); // The JdbcClient bean may use another data source.
    this.json = json;
    this.manager = manager;
    this.events = events;
    ((ConfigurableTransactionManager) manager).addListener(new Tracker());
  }

  /** Returns the id of the message's row. Throws unless a transaction is open. */
  public long enqueue(String destination, String type, Object payload) {
    return enqueue(new Message(destination, type, payload));
  }

  /** The same for a message with options. */
  public long enqueue(Message message) {
    currentTransaction().hasMessages = true;
    if (message.group != null) { // JPA delays the UPDATE whose row lock keeps the group in order.
      new TransactionTemplate(manager).executeWithoutResult(TransactionStatus::flush);
    }

    Object payload = message.payload;
    boolean isEncoded = payload instanceof byte[] || payload instanceof String;
    return jdbc.sql(ENQUEUE.formatted(payload instanceof byte[] ? "bytea" : "text"))
        .param("destination", message.destination)
        .param("type", message.type)
        .param("payload", isEncoded ? payload : json.writeValueAsString(payload))
        .param("key", message.key)
        .param("group", message.group)
        .param("headers", PLAIN_JSON.writeValueAsString(message.headers))
        .param("delay", message.delay)
        .param("correlationId", message.correlationId)
        .param("contentType", message.contentType)
        .query(Long.class)
        .single();
  }

  @EventListener // A @TransactionalEventListener would drop an event that has no transaction.
  void on(Event event) {
    enqueue(event.toMessage());
  }

  /** A domain event that is enqueued when it is published. */
  public interface Event {
    Message toMessage();
  }

  /** Published after the commit of a transaction that has enqueued messages. */
  public record Committed() {}

  /** A payload of type String or byte[] is sent as it is. Any other becomes JSON. */
  public static final class Message {
    private final String destination, type;
    private final Object payload;
    private final Map<String, String> headers = new HashMap<>();
    private String key, group, delay, correlationId, contentType;

    public Message(String destination, String type, Object payload) {
      this.destination = destination;
      this.type = type;
      this.payload = Objects.requireNonNull(payload, "payload");
    }

    /** An idempotency key: a second message with this destination, type and key is dropped. */
    public Message key(Object key) {
      this.key = key.toString();
      return this;
    }

    public Message group(Object group) {
      this.group = group.toString();
      return this;
    }

    public Message header(String name, String value) {
      headers.put(name, value);
      return this;
    }

    public Message delay(Duration delay) {
      this.delay = delay.toString();
      return this;
    }

    public Message correlationId(Object id) {
      this.correlationId = Objects.toString(id, null);
      return this;
    }

    public Message contentType(String contentType) {
      this.contentType = contentType;
      return this;
    }
  }

  private static Transaction currentTransaction() {
    if (TransactionSynchronizationManager.isSynchronizationActive()) {
      for (var each : TransactionSynchronizationManager.getSynchronizations()) {
        if (each instanceof Transaction transaction && transaction.isOpen) {
          return transaction;
        }
      }
    }
    throw new IllegalTransactionStateException(
        "enqueue inside @Transactional of the primary transaction manager, before the commit");
  }

  /** Propagation.MANDATORY is not enough: Spring still reports a transaction after its commit. */
  private class Tracker implements TransactionExecutionListener {
    @Override
    public void afterBegin(TransactionExecution execution, Throwable failure) {
      if (failure == null && execution.isNewTransaction()) {
        TransactionSynchronizationManager.registerSynchronization(new Transaction());
      }
    }
  }

  private class Transaction implements TransactionSynchronization {
    boolean isOpen = true;
    boolean hasMessages;

    @Override
    public void beforeCommit(boolean readOnly) {
      if (hasMessages) { // After a swallowed SQL error, the driver reports a rollback as a commit.
        jdbc.sql("SELECT 1").query().singleValue();
      }
    }

    @Override
    public void beforeCompletion() {
      isOpen = false;
    }

    @Override
    public void afterCommit() {
      if (hasMessages) {
        events.publishEvent(new Committed());
      }
    }
  }
}
