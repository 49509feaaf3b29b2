// Outbox relay 0.13.0, examples/spring-boot/src/main/java/com/example/shop/outbox/LambdaInbox.java
// SPDX-License-Identifier: Apache-2.0

package com.example.shop.outbox;

import com.amazonaws.services.lambda.runtime.Context;
import com.amazonaws.services.lambda.runtime.events.SQSBatchResponse;
import com.amazonaws.services.lambda.runtime.events.SQSBatchResponse.BatchItemFailure;
import com.amazonaws.services.lambda.runtime.events.SQSEvent;
import com.amazonaws.services.lambda.runtime.events.SQSEvent.SQSMessage;
import java.nio.charset.CharacterCodingException;
import java.nio.charset.StandardCharsets;
import java.sql.SQLException;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import java.util.stream.Stream;
import javax.sql.DataSource;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import org.springframework.jdbc.core.simple.JdbcClient;
import org.springframework.stereotype.Component;
import org.springframework.transaction.CannotCreateTransactionException;
import org.springframework.transaction.TransactionDefinition;

/** Optional: handles a batch from SQS in Lambda. Copy this file beside Inbox. */
@Component
public class LambdaInbox {
  private static final Logger LOG = LoggerFactory.getLogger(LambdaInbox.class);

  // Work stops this long before Lambda's timeout, so that the failures are still reported.
  private static final Duration MARGIN = Duration.ofSeconds(2);
  // The server has become a replica, has ended the session, or is shutting down.
  private static final String STATES_OF_LOST_CONNECTION = "25006|25P0[34]|57P..|08...";

  private static final String LIMIT_TIME = "SELECT outbox.limit_time(:left, :half, :left)";

  private final Inbox inbox;
  private final JdbcClient jdbc;

  LambdaInbox(Inbox inbox, DataSource dataSource) {
    this.inbox = inbox;
    this.jdbc = JdbcClient.create(dataSource);
  }

  /** A message as it was enqueued. Its type and its group may be null. */
  public record Message(
      UUID id, String type, String group, byte[] body, Map<String, String> attributes) {}

  /** Does a message's work in the inbox's transaction. Any exception rolls it back. */
  public interface Handler {
    void handle(Message message) throws Exception;
  }

  /**
   * Handles each message once, and throws if any is unfinished. Let that exception end the
   * function, so that SQS delivers the batch again.
   *
   * <p>On a FIFO queue, no message overtakes a failed one of its group. At the deadline, or if the
   * database is unavailable, the rest of the batch is not tried.
   */
  public SQSBatchResponse consume(
      String consumer, SQSEvent event, Context context, Handler handler) {
    return consume(consumer, event, context, TransactionDefinition.withDefaults(), handler);
  }

  /** The same with the definition's isolation level and timeout. */
  public SQSBatchResponse consume(
      String consumer,
      SQSEvent event,
      Context context,
      TransactionDefinition definition,
      Handler handler) {
    var response = consumeAndReportBatchItemFailures(consumer, event, context, definition, handler);
    if (!response.getBatchItemFailures().isEmpty()) {
      throw new IllegalStateException("the batch must be delivered again");
    }
    return response;
  }

  /**
   * Like consume, but lists the unfinished messages in the response, which you must return. Call it
   * only if the trigger has ReportBatchItemFailures, because Lambda otherwise ignores the response.
   */
  public SQSBatchResponse consumeAndReportBatchItemFailures(
      String consumer, SQSEvent event, Context context, Handler handler) {
    return consumeAndReportBatchItemFailures(
        consumer, event, context, TransactionDefinition.withDefaults(), handler);
  }

  /** The same with the definition's isolation level and timeout. */
  public SQSBatchResponse consumeAndReportBatchItemFailures(
      String consumer,
      SQSEvent event,
      Context context,
      TransactionDefinition definition,
      Handler handler) {
    var records = event == null ? null : event.getRecords();
    if (records == null || records.stream().anyMatch(record -> record.getMessageId() == null)) {
      throw new IllegalArgumentException("not an SQS event: check the function's trigger");
    }
    var timeLeft = Duration.ofMillis(context.getRemainingTimeInMillis()).minus(MARGIN);
    var batch = new Batch(consumer, definition, handler, System.nanoTime() + timeLeft.toNanos());

    var failures = new ArrayList<BatchItemFailure>();
    for (var record : records) {
      if (!batch.handle(record)) {
        failures.add(new BatchItemFailure(record.getMessageId()));
      }
    }
    if (batch.notTried > 0) {
      LOG.warn(
          "left {} messages for the next delivery, with {} ms to the timeout",
          batch.notTried,
          context.getRemainingTimeInMillis());
    }
    return new SQSBatchResponse(failures);
  }

  private final class Batch {
    private final String consumer;
    private final TransactionDefinition definition;
    private final Handler handler;
    private final long deadlineNanos;

    private final Set<String> failedGroups = new HashSet<>();
    private boolean isStopped;
    private int notTried;
    private volatile boolean hasReachedHandler;

    Batch(String consumer, TransactionDefinition definition, Handler handler, long deadlineNanos) {
      this.consumer = consumer;
      this.definition = definition;
      this.handler = handler;
      this.deadlineNanos = deadlineNanos;
    }

    /** Returns whether the record's work is committed, now or earlier. */
    boolean handle(SQSMessage record) {
      boolean isFifo = String.valueOf(record.getEventSourceArn()).endsWith(".fifo");
      if (isStopped || nanosLeft() <= 0 || isFifo && failedGroups.contains(groupOf(record))) {
        notTried++;
        return false;
      }

      // On a thread of its own, a handler that hangs can't hold up the reply.
      hasReachedHandler = false;
      var attempt = new FutureTask<>(() -> attempt(read(record)));
      var thread = new Thread(attempt, "outbox-inbox");
      thread.setDaemon(true);
      thread.start();
      try {
        attempt.get(nanosLeft(), TimeUnit.NANOSECONDS);
        return true;
      } catch (ExecutionException wrapper) {
        isStopped = isUnavailable(wrapper.getCause());
        logFailure(record, describe(wrapper.getCause()));
      } catch (TimeoutException timeout) {
        logFailure(record, "deadline reached: raise the timeout or lower the batch size");
      } catch (InterruptedException interruption) {
        Thread.currentThread().interrupt();
        isStopped = true;
        logFailure(record, "interrupted");
      }
      attempt.cancel(true);
      failedGroups.add(groupOf(record));
      return false;
    }

    private boolean attempt(Message message) throws Exception {
      return inbox.handle(
          consumer,
          message.attributes(),
          definition,
          this::limitTime,
          () -> {
            hasReachedHandler = true;
            handler.handle(message);
          });
    }

    /** Postgres then ends what a frozen function leaves open. This raises no timeout. */
    private void limitTime() {
      // Zero would mean no limit.
      int left = (int) Math.max(TimeUnit.NANOSECONDS.toMillis(nanosLeft()) + 1, 2);
      jdbc.sql(LIMIT_TIME)
          .param("left", left)
          .param("half", left / 2) // A wait for a lock must leave time for the other messages.
          .query()
          .singleColumn();
    }

    private long nanosLeft() {
      return deadlineNanos - System.nanoTime();
    }

    /** The text of a handler's exception may quote the payload, so it is left out. */
    private String describe(Throwable failure) {
      if (!hasReachedHandler || failure instanceof Inbox.NoHandlerException) {
        return causesOf(failure).toList().toString();
      }
      return "%s, SQLSTATE %s, at %s"
          .formatted(
              causesOf(failure).map(cause -> cause.getClass().getName()).toList(),
              sqlStatesOf(failure).toList(),
              Stream.of(failure.getStackTrace()).limit(10).toList());
    }
  }

  private static Message read(SQSMessage record) {
    if (record.getBody() == null || record.getBody().isEmpty()) {
      throw new IllegalArgumentException("the record has no body");
    }
    var attributes = new HashMap<String, String>();
    if (record.getMessageAttributes() != null) {
      record
          .getMessageAttributes()
          .forEach((name, value) -> textOf(value).ifPresent(text -> attributes.put(name, text)));
    }

    byte[] body = Inbox.read(record.getBody(), attributes);
    if (Inbox.isBase64(attributes)) {
      attributes.remove("content_transfer_encoding");
    }
    return new Message(
        Inbox.messageId(attributes),
        attributes.get("message_type"),
        groupOf(record),
        body,
        Map.copyOf(attributes));
  }

  /** A binary attribute is left out unless it is UTF-8. */
  private static Optional<String> textOf(SQSEvent.MessageAttribute attribute) {
    if (attribute.getStringValue() != null || attribute.getBinaryValue() == null) {
      return Optional.ofNullable(attribute.getStringValue());
    }
    try {
      var bytes = attribute.getBinaryValue().duplicate();
      return Optional.of(StandardCharsets.UTF_8.newDecoder().decode(bytes).toString());
    } catch (CharacterCodingException notText) {
      return Optional.empty();
    }
  }

  private static String groupOf(SQSMessage record) {
    return record.getAttributes() == null ? null : record.getAttributes().get("MessageGroupId");
  }

  private static boolean isUnavailable(Throwable failure) {
    return failure instanceof CannotCreateTransactionException
        || sqlStatesOf(failure).anyMatch(state -> state.matches(STATES_OF_LOST_CONNECTION));
  }

  private static Stream<String> sqlStatesOf(Throwable failure) {
    return causesOf(failure)
        .map(cause -> cause instanceof SQLException error ? error.getSQLState() : null)
        .filter(Objects::nonNull);
  }

  private static Stream<Throwable> causesOf(Throwable failure) {
    return Stream.iterate(failure, Objects::nonNull, Throwable::getCause).limit(10);
  }

  private static void logFailure(SQSMessage record, String cause) {
    LOG.error("could not handle the SQS message {}: {}", record.getMessageId(), cause);
  }
}
