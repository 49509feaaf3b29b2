package com.example.shop.outbox;

import java.nio.charset.StandardCharsets;
import java.util.Base64;
import java.util.Map;
import java.util.concurrent.atomic.AtomicLong;
import javax.sql.DataSource;
import org.slf4j.LoggerFactory;
import org.springframework.jdbc.core.simple.JdbcClient;
import org.springframework.stereotype.Component;
import org.springframework.transaction.*;
import org.springframework.transaction.support.*;

/** Handles each message once, however often it is delivered. Copy this file. */
@Component
public class Inbox {
  // Two outboxes may use the same message id, so a source's name is hashed into it.
  // The guard makes every commit fail until CLOSE, so a handler can't commit half of its work.
  private static final String RECEIVE =
      """
      SELECT outbox.receive_for(
          CAST(:consumer AS text),
          CASE WHEN coalesce(source, 'default') = 'default' THEN id ELSE
              CAST(left(encode(sha256(convert_to(source || ':' || id, 'UTF8')), 'hex'), 32) AS uuid)
          END,
          keep => interval '70 days', guard => true)
      FROM (VALUES (CAST(:source AS text), CAST(:id AS uuid))) AS message (source, id)
      """;
  private static final int MESSAGES_PER_PURGE = 100;

  private final JdbcClient jdbc;
  private final PlatformTransactionManager manager;
  private final AtomicLong handledCount = new AtomicLong();

  Inbox(DataSource dataSource, PlatformTransactionManager manager) {
    this.jdbc = JdbcClient.create(dataSource); // The JdbcClient bean may use another data source.
    this.manager = manager;
  }

  /** Does a message's work on the calling thread. Any exception rolls it back. */
  public interface Handler<E extends Exception> {
    void run() throws E;
  }

  /**
   * Runs the handler in a new transaction, unless this consumer has already handled the message.
   * Returns only if the work is committed: true if now, and false if earlier.
   */
  public <E extends Exception> boolean handle(
      String consumer, Map<String, ?> headers, Handler<E> handler) throws E {
    if (TransactionSynchronizationManager.isActualTransactionActive()) {
      throw new IllegalTransactionStateException("call the inbox outside @Transactional");
    }
    if (headers.get("message_id") == null) {
      throw new IllegalArgumentException("no header message_id: behind SNS, turn on raw delivery");
    }
    if (headers.containsKey("ExtendedPayloadSize")) {
      throw new IllegalArgumentException(
          "the body is in S3: fetch it, and remove the header ExtendedPayloadSize");
    }
    if ("application/cloudevents+json".equals(headers.get("content_type"))) {
      throw new IllegalArgumentException(
          "the body is a CloudEvent: unwrap it, and remove the header content_type");
    }

    boolean isNew;
    var transaction = manager.getTransaction(TransactionDefinition.withDefaults());
    try {
      isNew = receive(consumer, headers);
      if (isNew) {
        handler.run();
        closeGuardBeforeCommit(transaction);
      }
    } catch (Throwable failure) { // @Transactional would commit after a checked exception.
      try {
        manager.rollback(transaction);
      } catch (RuntimeException rollbackFailure) {
        failure.addSuppressed(rollbackFailure);
      }
      throw failure;
    }
    manager.commit(transaction);

    if (isNew && handledCount.getAndIncrement() % MESSAGES_PER_PURGE == 0) {
      purgeExpiredRows();
    }
    return isNew;
  }

  /** Returns the bytes that were enqueued. SQS carries binary payloads in base64. */
  public static byte[] bytes(String body, Map<String, ?> headers) {
    boolean isBase64 = "base64".equals(headers.get("content_transfer_encoding"));
    return isBase64 ? Base64.getDecoder().decode(body) : body.getBytes(StandardCharsets.UTF_8);
  }

  private boolean receive(String consumer, Map<String, ?> headers) {
    return jdbc.sql(RECEIVE)
        .param("consumer", consumer)
        .param("source", headers.get("outbox_source"))
        .param("id", headers.get("message_id"))
        .query(Boolean.class)
        .single();
  }

  /** CLOSE comes last, because it fails after a swallowed SQL error. The commit would not. */
  private void closeGuardBeforeCommit(TransactionStatus transaction) {
    TransactionSynchronizationManager.registerSynchronization(
        new TransactionSynchronization() {
          @Override
          public void beforeCommit(boolean readOnly) {
            transaction.flush();
            jdbc.sql("CLOSE outbox_inbox").update();
          }
        });
  }

  private void purgeExpiredRows() {
    try {
      new TransactionTemplate(manager)
          .executeWithoutResult(
              transaction -> {
                jdbc.sql("SET TRANSACTION ISOLATION LEVEL READ COMMITTED").update();
                jdbc.sql("SELECT outbox.purge_inbox()").query().singleValue();
              });
    } catch (RuntimeException failure) { // The message is handled, so it must not fail.
      LoggerFactory.getLogger(Inbox.class).warn("could not clean the inbox", failure);
    }
  }
}
