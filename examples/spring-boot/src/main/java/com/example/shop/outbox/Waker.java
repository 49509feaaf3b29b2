// Outbox relay 0.13.0, examples/spring-boot/src/main/java/com/example/shop/outbox/Waker.java
// SPDX-License-Identifier: Apache-2.0

package com.example.shop.outbox;

import jakarta.annotation.PreDestroy;
import java.time.Duration;
import java.util.HashSet;
import java.util.List;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executor;
import java.util.concurrent.locks.LockSupport;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.context.event.EventListener;
import org.springframework.core.task.SimpleAsyncTaskExecutor;
import org.springframework.stereotype.Component;
import software.amazon.awssdk.services.sqs.SqsAsyncClient;
import software.amazon.awssdk.services.sqs.model.SendMessageRequest;

/** Optional: wakes the relay after a commit. Copy this file, and set OUTBOX_WAKE_QUEUE_URL. */
@Component
public class Waker {
  private static final Logger LOG = LoggerFactory.getLogger(Waker.class);
  private static final Duration ROUND_INTERVAL = Duration.ofMillis(50);
  private static final Duration TIMEOUT = Duration.ofSeconds(5);

  private final SqsAsyncClient sqs;
  private final String queueUrl;
  private final String defaultSource;

  private final Executor executor = new SimpleAsyncTaskExecutor("outbox-wake-");
  private final Set<String> pendingBodies = new HashSet<>();
  private volatile CompletableFuture<Void> lastRound = CompletableFuture.completedFuture(null);
  private long nextRoundNanos = System.nanoTime();

  Waker(
      Optional<SqsAsyncClient> sqs,
      @Value("${outbox.wake-queue-url:}") String queueUrl,
      @Value("${outbox.source:}") String defaultSource) {
    // Spring has no client if its SQS support is off, as in a Lambda function.
    this.sqs = queueUrl.isEmpty() ? null : sqs.orElseGet(SqsAsyncClient::create);
    this.queueUrl = queueUrl;
    this.defaultSource = defaultSource;
  }

  /** Returns at once and never throws. The wake names OUTBOX_SOURCE, if that is set. */
  @EventListener(Outbox.Committed.class)
  public void wake() {
    if (defaultSource.isEmpty()) {
      schedule("wake");
    } else {
      wake(defaultSource);
    }
  }

  /** The same for a program that writes to many outboxes. */
  public void wake(String source) {
    if (source != null && source.matches("[A-Za-z0-9_-]{1,63}")) {
      schedule("{\"source\":\"" + source + "\"}");
    } else {
      LOG.warn("could not wake the relay: a source's name has 1 to 63 letters, digits, - and _");
    }
  }

  /** Waits for pending wakes. Call it before a Lambda handler returns. */
  @PreDestroy
  public void flush() {
    lastRound.join();
  }

  /** All calls during a round share the next one. */
  private synchronized void schedule(String body) {
    if (!queueUrl.isEmpty() && pendingBodies.add(body) && pendingBodies.size() == 1) {
      lastRound = lastRound.thenRunAsync(this::sendRound, executor);
    }
  }

  private synchronized List<String> takePending() {
    var bodies = List.copyOf(pendingBodies);
    pendingBodies.clear();
    return bodies;
  }

  private void sendRound() {
    LockSupport.parkNanos(nextRoundNanos - System.nanoTime());
    nextRoundNanos = System.nanoTime() + ROUND_INTERVAL.toNanos();

    try {
      var replies = takePending().stream().map(this::send).toArray(CompletableFuture<?>[]::new);
      CompletableFuture.allOf(replies).join();
    } catch (RuntimeException failure) { // The relay's timer sends the messages instead.
      LOG.warn("could not wake the relay: {}", failure.getMessage());
    }
  }

  private CompletableFuture<?> send(String body) {
    return sqs.sendMessage(
        SendMessageRequest.builder()
            .queueUrl(queueUrl)
            .messageBody(body)
            .overrideConfiguration(request -> request.apiCallTimeout(TIMEOUT))
            .build());
  }
}
