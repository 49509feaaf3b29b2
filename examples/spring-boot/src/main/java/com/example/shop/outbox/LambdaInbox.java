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
import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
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
  private static final Duration TIME_TO_RECORD = MARGIN.dividedBy(2);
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

    Batch(String consumer, TransactionDefinition definition, Handler handler, long deadlineNanos) {
      this.consumer = consumer;
      this.definition = definition;
      this.handler = handler;
      this.deadlineNanos = deadlineNanos;
    }

    /** Returns whether the record's work is committed, now or earlier, or was given up. */
    boolean handle(SQSMessage record) {
      boolean isFifo = String.valueOf(record.getEventSourceArn()).endsWith(".fifo");
      if (isStopped || nanosLeft() <= 0 || isFifo && failedGroups.contains(groupOf(record))) {
        notTried++;
        return false;
      }

      var attributes = attributesOf(record);
      var delivery =
          inbox
          .new Delivery(
              consumer,
              attributes,
              record.getMessageId(),
              systemAttribute(record, "ApproximateReceiveCount"));
      var attempt =
          new FutureTask<>(() ->
              delivery.handle(
                  () -> read(record.getBody(), attributes),
                  definition,
                  this::limitTime,
                  body -> handler.handle(message(record, attributes, body))));
      start(attempt);
      var failure = failureOf(attempt);
      if (failure == null) {
        return true;
      }

      attempt.cancel(true); // It may hold the pool's only connection.
      failedGroups.add(groupOf(record));
      delivery.logFailure(failure);
      try {
        start(() -> delivery.recordFailure(failure)).join(TIME_TO_RECORD);
      } catch (InterruptedException interruption) {
        Thread.currentThread().interrupt();
      }
      isStopped = isUnavailable(failure) || Thread.currentThread().isInterrupted();
      return false;
    }

    /** Waits until the deadline. Returns null after a success. */
    private Throwable failureOf(Future<?> attempt) {
      try {
        attempt.get(nanosLeft(), TimeUnit.NANOSECONDS);
        return null;
      } catch (ExecutionException wrapper) {
        return wrapper.getCause();
      } catch (TimeoutException timeout) {
        return new Inbox.Refusal(
            "out_of_time", "deadline reached: raise the timeout or lower the batch size");
      } catch (InterruptedException interruption) {
        Thread.currentThread().interrupt();
        return interruption;
      }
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
  }

  /** On a thread of its own, work that hangs can't hold up the reply. */
  private static Thread start(Runnable work) {
    return Thread.ofPlatform().name("outbox-inbox").daemon().start(work);
  }

  private static byte[] read(String body, Map<String, String> attributes) {
    if (body == null || body.isEmpty()) {
      throw new Inbox.Refusal("body", "the record has no body");
    }
    return Inbox.read(body, attributes);
  }

  private static Message message(SQSMessage record, Map<String, String> sent, byte[] body) {
    var attributes = new HashMap<>(sent);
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

  private static Map<String, String> attributesOf(SQSMessage record) {
    var attributes = new HashMap<String, String>();
    if (record.getMessageAttributes() != null) {
      record
          .getMessageAttributes()
          .forEach((name, value) -> textOf(value).ifPresent(text -> attributes.put(name, text)));
    }
    return attributes;
  }

  /** A binary attribute is left out unless it is UTF-8. */
  private static Optional<String> textOf(SQSEvent.MessageAttribute attribute) {
    if (attribute == null) {
      return Optional.empty();
    }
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
    return systemAttribute(record, "MessageGroupId");
  }

  private static String systemAttribute(SQSMessage record, String name) {
    return record.getAttributes() == null ? null : record.getAttributes().get(name);
  }

  private static boolean isUnavailable(Throwable failure) {
    return failure instanceof CannotCreateTransactionException
        || Inbox.sqlStatesOf(failure).anyMatch(state -> state.matches(STATES_OF_LOST_CONNECTION));
  }
}
