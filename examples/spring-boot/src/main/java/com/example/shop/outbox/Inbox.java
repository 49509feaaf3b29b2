// Outbox relay 0.13.0, examples/spring-boot/src/main/java/com/example/shop/outbox/Inbox.java
// SPDX-License-Identifier: Apache-2.0

package com.example.shop.outbox;

import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.security.MessageDigest;
import java.security.NoSuchAlgorithmException;
import java.sql.SQLException;
import java.util.*;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.Supplier;
import java.util.regex.Pattern;
import java.util.stream.Stream;
import javax.sql.DataSource;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import org.springframework.boot.json.JsonWriter;
import org.springframework.jdbc.CannotGetJdbcConnectionException;
import org.springframework.jdbc.core.simple.JdbcClient;
import org.springframework.jdbc.datasource.TransactionAwareDataSourceProxy;
import org.springframework.stereotype.Component;
import org.springframework.transaction.*;
import org.springframework.transaction.support.*;

/** Handles each message once, however often it is delivered. Copy this file. */
@Component
public class Inbox {
  private static final Logger LOG = LoggerFactory.getLogger(Inbox.class);

  // The guard makes every commit fail until CLOSE, so a handler can't commit half of its work.
  private static final String RECEIVE =
      """
      SELECT outbox.receive_for(
          CAST(:consumer AS text), CAST(:id AS uuid), keep => interval '70 days', guard => true)
      """;
  // The limits end what a frozen function leaves open.
  private static final String NOTE_FAILURE =
      """
      SELECT outbox.note_failure(
          CAST(:consumer AS text), CAST(:inboxId AS uuid), CAST(:id AS uuid), CAST(:source AS text),
          CAST(:type AS text), CAST(:errorType AS text), CAST(:count AS integer), is_ignored => false,
          transport_id => CAST(:sqsId AS uuid))
      FROM outbox.limit_time(statement_ms => 1000, lock_ms => 500, idle_ms => 5000)
      """;
  private static final int MESSAGES_PER_PURGE = 100;
  // A crash records nothing. So from this delivery on, a message is recorded before it is tried.
  private static final int SUSPECT_DELIVERY = 3;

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

  /** A handler that gets the bytes that were enqueued. */
  public interface PayloadHandler<E extends Exception> {
    void run(byte[] payload) throws E;
  }

  /** For a message of an unknown type. Throw it in the handler, so that a duplicate passes. */
  public static class NoHandlerException extends RuntimeException {
    private static final long serialVersionUID = 1;

    public NoHandlerException(Object type) {
      super("no_handler: no handler for the message type " + type);
    }
  }

  /** A failure with a code for the log and the table of failures. Its text has no payload. */
  static class Refusal extends IllegalArgumentException {
    private static final long serialVersionUID = 1;

    private final String code;

    Refusal(String code, String reason) {
      super(reason);
      this.code = code;
    }
  }

  /**
   * Reads the body, and runs the handler in a new transaction, unless this consumer has already
   * handled the message. Returns true if the work is committed now, and false if it was committed
   * earlier or an operator has given the message up. Otherwise it logs the failure, records it for
   * {@code outbox status}, and throws.
   *
   * <p>A service that the handler calls joins that transaction, so its own isolation level doesn't
   * apply.
   */
  public <E extends Exception> boolean handle(
      String consumer, String body, Map<String, ?> headers, PayloadHandler<E> handler) throws E {
    return handle(consumer, body, headers, TransactionDefinition.withDefaults(), handler);
  }

  /** The same with the definition's isolation level and timeout. */
  public <E extends Exception> boolean handle(
      String consumer,
      String body,
      Map<String, ?> headers,
      TransactionDefinition definition,
      PayloadHandler<E> handler)
      throws E {
    // Spring Cloud AWS adds these headers. With any other transport, "id" differs each time.
    Object sqsId = headers.get("Sqs_RawMessageId");
    if (sqsId == null && headers.containsKey("Sqs_ReceiptHandle")) {
      sqsId = headers.get("id");
    }
    var delivery =
        new Delivery(consumer, headers, sqsId, headers.get("Sqs_Msa_ApproximateReceiveCount"));
    try {
      return delivery.handle(() -> read(body, headers), definition, () -> {}, handler);
    } catch (Throwable failure) {
      delivery.logFailure(failure);
      delivery.recordFailure(failure);
      throw failure;
    }
  }

  /** The same for a handler that reads the body itself. */
  public <E extends Exception> boolean handle(
      String consumer, Map<String, ?> headers, Handler<E> handler) throws E {
    return handle(consumer, headers, TransactionDefinition.withDefaults(), handler);
  }

  /** The same with the definition's isolation level and timeout. */
  public <E extends Exception> boolean handle(
      String consumer, Map<String, ?> headers, TransactionDefinition definition, Handler<E> handler)
      throws E {
    return this.<E>handle(consumer, "", headers, definition, _ -> handler.run());
  }

  /** One delivery of a message to a consumer. LambdaInbox uses it too. */
  final class Delivery {
    private final String consumer;
    private final UUID id; // This and the following are null if they are unknown.
    private final String source;
    private final String type;
    private final String sqsId;
    private final String receiveCount;

    private volatile boolean hasReachedHandler;

    Delivery(String consumer, Map<String, ?> headers, Object sqsId, Object receiveCount) {
      this.consumer = consumer;
      this.id = parseId(headers.get("message_id"));
      this.source = id == null ? null : Objects.toString(headers.get("outbox_source"), null);
      this.type = Objects.toString(headers.get("message_type"), null);
      this.sqsId = Objects.toString(sqsId, null);
      this.receiveCount =
          String.valueOf(receiveCount).matches("[0-9]{1,9}") ? receiveCount.toString() : null;
    }

    /** The preparation runs first in the transaction. The caller logs and records a failure. */
    <E extends Exception> boolean handle(
        Supplier<byte[]> reader,
        TransactionDefinition definition,
        Runnable preparation,
        PayloadHandler<E> handler)
        throws E {
      if (TransactionSynchronizationManager.isActualTransactionActive()) {
        throw new IllegalTransactionStateException("call the inbox outside @Transactional");
      }

      byte[] payload;
      try {
        payload = reader.get();
      } catch (Refusal unreadable) {
        // It never gets as far as its inbox row. Only this call finds that it was given up.
        if (note(unreadable.code)) {
          return false;
        }
        throw unreadable;
      }
      if (receiveCount != null
          && Integer.parseInt(receiveCount) >= SUSPECT_DELIVERY
          && note(null)) {
        return false;
      }

      Handler<E> work =
          () -> {
            hasReachedHandler = true;
            handler.run(payload);
          };
      return handleOnce(consumer, inboxId(source, id), definition, preparation, work);
    }

    void logFailure(Throwable failure) {
      LOG.error("message failed {}", fields(errorType(failure), describe(failure)));
    }

    /** Before the handler, a failure is recorded already, or is not the message's fault. */
    void recordFailure(Throwable failure) {
      if (hasReachedHandler) {
        note(errorType(failure));
      }
    }

    /**
     * Returns whether the message is finished or given up. It throws only if a delivery begins and
     * gets no connection, because the handler would wait for one all over again.
     */
    private boolean note(String errorType) {
      // A message without a message_id blocks its FIFO group too. It goes by the id from SQS.
      UUID knownId = id != null ? id : parseId(sqsId);
      if (knownId == null) {
        return false;
      }
      try {
        return queryAlone(
            Boolean.class,
            jdbc.sql(NOTE_FAILURE)
                .param("consumer", consumer)
                .param("inboxId", inboxId(source, knownId).toString())
                .param("id", knownId.toString())
                .param("source", storable(source))
                .param("type", storable(type))
                .param("errorType", storable(errorType))
                .param("count", receiveCount)
                .param("sqsId", Objects.toString(parseId(sqsId), null)));
      } catch (RuntimeException failure) {
        if (errorType == null
            && (failure instanceof CannotCreateTransactionException
                || failure instanceof CannotGetJdbcConnectionException)) {
          throw failure;
        }
        var causes = causesOf(failure).toList().toString();
        LOG.warn("could not record a failure {}", fields(errorType(failure), causes));
        return false;
      }
    }

    /** The text of a handler's exception may quote the payload, so it is left out. */
    private String describe(Throwable failure) {
      if (failure instanceof Refusal || failure instanceof NoHandlerException) {
        return failure.getMessage();
      }
      if (!hasReachedHandler) {
        return causesOf(failure).toList().toString();
      }
      return "%s at %s"
          .formatted(
              causesOf(failure).map(cause -> cause.getClass().getName()).toList(),
              Stream.of(failure.getStackTrace()).limit(10).toList());
    }

    /** The fields are part of the text, because Boot's default format drops key-value pairs. */
    private String fields(String errorType, String error) {
      var fields = new LinkedHashMap<String, String>();
      fields.put("consumer", consumer);
      fields.put("messaging.message.id", sqsId);
      fields.put("outbox.message.id", Objects.toString(id, null));
      fields.put("message_type", type);
      fields.put("receive_count", receiveCount);
      fields.put("error.type", errorType);
      fields.put("error", error);
      fields.values().removeIf(Objects::isNull);
      return JsonWriter.standard().writeToString(fields);
    }
  }

  private <E extends Exception> boolean handleOnce(
      String consumer,
      UUID id,
      TransactionDefinition definition,
      Runnable preparation,
      Handler<E> handler)
      throws E {
    boolean isNew;
    var transaction = manager.getTransaction(definition);
    try {
      requireOwnConnection(transaction);
      preparation.run();
      isNew = receive(consumer, id);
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
          "no_message_id",
          "the body is an event from a bus: take the payload and the headers from its detail");
      refuseIf(
          NOTIFICATION.matcher(body).find(),
          "no_message_id",
          "the body is an SNS notification: turn on raw delivery for the subscription");
      refuseIf(body.contains("\"specversion\""), "no_message_id", CLOUD_EVENT);
    }
    messageId(headers);
    refuseWrapper(headers);
    var envelope = ENVELOPE.matcher(body);
    if (headers.get("content_type") == null && envelope.lookingAt()) {
      refuseIf(envelope.group(1).equals(headers.get("message_id").toString()), "body", CLOUD_EVENT);
    }

    try {
      byte[] payload = bytes(body, headers);
      if (!isBase64(headers) || Base64.getEncoder().encodeToString(payload).equals(body)) {
        return payload;
      }
    } catch (IllegalArgumentException invalid) {
      // Its text quotes a part of the body.
    }
    throw new Refusal("body", "the body is not valid base64");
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
        "no_message_id",
        "no header message_id: request all attributes. Behind SNS, only raw delivery has them");
    refuseIf(
        !(id instanceof CharSequence || id instanceof UUID),
        "message_id_not_uuid",
        "the headers must be text: pass each attribute's string value, or use LambdaInbox");
    UUID parsed = parseId(id);
    refuseIf(
        parsed == null,
        "message_id_not_uuid",
        "message_id is not a UUID: check whether another sender uses this queue");
    return parsed;
  }

  private static UUID parseId(Object id) {
    var parts = UUID_FORMS.matcher(String.valueOf(id));
    return parts.matches() ? UUID.fromString(parts.replaceFirst("$1-$2-$3-$4-$5")) : null;
  }

  /** Two outboxes may use the same message id, so a source's name is hashed into it. */
  private static UUID inboxId(String source, UUID id) {
    if (source == null || source.equals("default")) {
      return id;
    }
    try {
      byte[] name = (source + ":" + id).getBytes(StandardCharsets.UTF_8);
      var hash = ByteBuffer.wrap(MessageDigest.getInstance("SHA-256").digest(name));
      return new UUID(hash.getLong(), hash.getLong());
    } catch (NoSuchAlgorithmException impossible) {
      throw new IllegalStateException(impossible);
    }
  }

  private static void refuseWrapper(Map<String, ?> headers) {
    refuseIf(
        headers.containsKey("ExtendedPayloadSize"),
        "body_in_s3",
        "the body is in S3: fetch it, and remove the header ExtendedPayloadSize");
    refuseIf(
        "application/cloudevents+json".equals(headers.get("content_type")), "body", CLOUD_EVENT);
  }

  private static void refuseIf(boolean isRefused, String code, String reason) {
    if (isRefused) {
      throw new Refusal(code, reason);
    }
  }

  /** A code, a SQLSTATE or the name of the exception's class. It never quotes the payload. */
  private static String errorType(Throwable failure) {
    return switch (failure) {
      case Refusal refusal -> refusal.code;
      case NoHandlerException _ -> "no_handler";
      default -> sqlStatesOf(failure).findFirst().orElse(failure.getClass().getName());
    };
  }

  static Stream<String> sqlStatesOf(Throwable failure) {
    return causesOf(failure)
        .map(cause -> cause instanceof SQLException error ? error.getSQLState() : null)
        .filter(Objects::nonNull);
  }

  private static Stream<Throwable> causesOf(Throwable failure) {
    return Stream.iterate(failure, Objects::nonNull, Throwable::getCause).limit(10);
  }

  /** Postgres refuses NUL in a text. The driver replaces what is not Unicode. */
  private static String storable(String text) {
    return text == null ? null : text.replace('\0', '?');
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

  private boolean receive(String consumer, UUID id) {
    return jdbc.sql(RECEIVE)
        .param("consumer", consumer)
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
      queryAlone(Integer.class, jdbc.sql("SELECT outbox.purge_inbox()"));
    } catch (RuntimeException failure) { // The message is handled, so it must not fail.
      LOG.warn("could not clean the inbox", failure);
    }
  }

  /** Runs a query in a transaction of its own. */
  private <T> T queryAlone(Class<T> type, JdbcClient.StatementSpec query) {
    return new TransactionTemplate(manager)
        .execute(_ -> {
          jdbc.sql("SET TRANSACTION ISOLATION LEVEL READ COMMITTED").update();
          return query.query(type).single();
        });
  }
}
