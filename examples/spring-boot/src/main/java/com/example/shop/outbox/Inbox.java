// Outbox relay 0.13.0, examples/spring-boot/src/main/java/com/example/shop/outbox/Inbox.java
// SPDX-License-Identifier: Apache-2.0

package com.example.shop.outbox;

import java.nio.charset.StandardCharsets;
import java.util.Base64;
import java.util.Map;
import java.util.UUID;
import java.util.concurrent.atomic.AtomicLong;
import java.util.regex.Pattern;
import javax.sql.DataSource;
import org.slf4j.LoggerFactory;
import org.springframework.jdbc.core.simple.JdbcClient;
import org.springframework.jdbc.datasource.TransactionAwareDataSourceProxy;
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

  private static final Pattern UUID_FORMS =
      Pattern.compile(
          "(?:urn:uuid:|\\{)?(x{8})-?(x{4})-?(x{4})-?(x{4})-?(x{12})}?"
              .replace("x", "[0-9a-fA-F]"));
  private static final Pattern BUS_EVENT =
      Pattern.compile(
          "\"detail-type\"\\s*:|\"(metadata|_outbox)\"\\s*:\\s*\\{[^{}]*\"message_id\"");
  private static final Pattern NOTIFICATION = Pattern.compile("\"Type\"\\s*:\\s*\"Notification\"");
  // The relay's CloudEvents envelope. Beside eight headers, SQS has no room for its content_type.
  private static final Pattern ENVELOPE =
      Pattern.compile(
          "\\{\"specversion\":\"1\\.0\",\"id\":\"([^\"]*)\",\"source\":\""
              + "(/outbox/|.*?\"time\":\"[^\"]*\\.\\d{6}Z\")");
  private static final String CLOUD_EVENT =
      "the body is a CloudEvent: unwrap it, and set message_id and content_type from its fields";

  private final DataSource dataSource;
  private final JdbcClient jdbc;
  private final PlatformTransactionManager manager;
  private final AtomicLong handledCount = new AtomicLong();

  Inbox(DataSource dataSource, PlatformTransactionManager manager) {
    this.dataSource = // A transaction manager unwraps this proxy too.
        dataSource instanceof TransactionAwareDataSourceProxy proxy
            ? proxy.getTargetDataSource()
            : dataSource;
    this.jdbc = JdbcClient.create(dataSource); // The JdbcClient bean may use another data source.
    this.manager = manager;
  }

  /** Does a message's work on the calling thread. Any exception rolls it back. */
  public interface Handler<E extends Exception> {
    void run() throws E;
  }

  /** For a message of an unknown type. Throw it in the handler, so that a duplicate passes. */
  public static class NoHandlerException extends RuntimeException {
    private static final long serialVersionUID = 1;

    public NoHandlerException(Object type) {
      super("no_handler: no handler for the message type " + type);
    }
  }

  /**
   * Runs the handler in a new transaction, unless this consumer has already handled the message.
   * Returns only if the work is committed: true if now, and false if earlier.
   *
   * <p>A service that the handler calls joins that transaction, so its own isolation level doesn't
   * apply.
   */
  public <E extends Exception> boolean handle(
      String consumer, Map<String, ?> headers, Handler<E> handler) throws E {
    return handle(consumer, headers, TransactionDefinition.withDefaults(), handler);
  }

  /** The same with the definition's isolation level and timeout. */
  public <E extends Exception> boolean handle(
      String consumer, Map<String, ?> headers, TransactionDefinition definition, Handler<E> handler)
      throws E {
    return handle(consumer, headers, definition, () -> {}, handler);
  }

  /** For LambdaInbox, whose preparation runs first in the transaction. */
  <E extends Exception> boolean handle(
      String consumer,
      Map<String, ?> headers,
      TransactionDefinition definition,
      Runnable preparation,
      Handler<E> handler)
      throws E {
    if (TransactionSynchronizationManager.isActualTransactionActive()) {
      throw new IllegalTransactionStateException("call the inbox outside @Transactional");
    }
    var id = messageId(headers);
    refuseWrapper(headers);

    boolean isNew;
    var transaction = manager.getTransaction(definition);
    try {
      requireOwnConnection(transaction);
      preparation.run();
      isNew = receive(consumer, headers.get("outbox_source"), id);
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

  /** Returns the bytes that were enqueued. Throws if the body only wraps them. */
  public static byte[] read(String body, Map<String, ?> headers) {
    if (headers.get("message_id") == null) {
      refuseIf(
          BUS_EVENT.matcher(body).find(),
          "the body is an event from a bus: take the payload and the headers from its detail");
      refuseIf(
          NOTIFICATION.matcher(body).find(),
          "the body is an SNS notification: turn on raw delivery for the subscription");
      refuseIf(body.contains("\"specversion\""), CLOUD_EVENT);
    }
    messageId(headers);
    refuseWrapper(headers);
    var envelope = ENVELOPE.matcher(body);
    if (headers.get("content_type") == null && envelope.lookingAt()) {
      refuseIf(envelope.group(1).equals(headers.get("message_id").toString()), CLOUD_EVENT);
    }

    try {
      byte[] payload = bytes(body, headers);
      if (!isBase64(headers) || Base64.getEncoder().encodeToString(payload).equals(body)) {
        return payload;
      }
    } catch (IllegalArgumentException invalid) {
      // Its text quotes a part of the body.
    }
    throw new IllegalArgumentException("the body is not valid base64");
  }

  /** Only decodes the body, because SQS carries binary payloads in base64. Prefer {@link #read}. */
  public static byte[] bytes(String body, Map<String, ?> headers) {
    return isBase64(headers)
        ? Base64.getDecoder().decode(body)
        : body.getBytes(StandardCharsets.UTF_8);
  }

  static boolean isBase64(Map<String, ?> headers) {
    return "base64".equals(headers.get("content_transfer_encoding"));
  }

  static UUID messageId(Map<String, ?> headers) {
    Object id = headers.get("message_id");
    refuseIf(
        id == null,
        "no header message_id: request all attributes. Behind SNS, only raw delivery has them");
    refuseIf(
        !(id instanceof CharSequence || id instanceof UUID),
        "the headers must be text: pass each attribute's string value, or use LambdaInbox");
    var parts = UUID_FORMS.matcher(id.toString());
    refuseIf(
        !parts.matches(), "message_id is not a UUID: check whether another sender uses this queue");
    return UUID.fromString(parts.replaceFirst("$1-$2-$3-$4-$5"));
  }

  private static void refuseWrapper(Map<String, ?> headers) {
    refuseIf(
        headers.containsKey("ExtendedPayloadSize"),
        "the body is in S3: fetch it, and remove the header ExtendedPayloadSize");
    refuseIf("application/cloudevents+json".equals(headers.get("content_type")), CLOUD_EVENT);
  }

  private static void refuseIf(boolean isRefused, String reason) {
    if (isRefused) {
      throw new IllegalArgumentException(reason);
    }
  }

  /** On another connection, the inbox's row would not share the fate of the handler's work. */
  private void requireOwnConnection(TransactionStatus transaction) {
    if (!transaction.isNewTransaction()) {
      throw new IllegalTransactionStateException("the definition must begin a transaction");
    }
    if (manager instanceof ResourceTransactionManager // JTA binds no connection.
        && !TransactionSynchronizationManager.hasResource(dataSource)) {
      throw new IllegalTransactionStateException(
          "the primary transaction manager must manage the primary DataSource");
    }
  }

  private boolean receive(String consumer, Object source, UUID id) {
    return jdbc.sql(RECEIVE)
        .param("consumer", consumer)
        .param("source", source)
        .param("id", id.toString())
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
          .executeWithoutResult(transaction -> {
            jdbc.sql("SET TRANSACTION ISOLATION LEVEL READ COMMITTED").update();
            jdbc.sql("SELECT outbox.purge_inbox()").query().singleValue();
          });
    } catch (RuntimeException failure) { // The message is handled, so it must not fail.
      LoggerFactory.getLogger(Inbox.class).warn("could not clean the inbox", failure);
    }
  }
}
