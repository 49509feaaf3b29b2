// Outbox relay 0.13.0, examples/spring-boot/src/main/java/com/example/shop/outbox/Outbox.java
// SPDX-License-Identifier: Apache-2.0

package com.example.shop.outbox;

import java.io.ByteArrayOutputStream;
import java.io.Closeable;
import java.io.StringWriter;
import java.lang.reflect.Modifier;
import java.nio.Buffer;
import java.nio.ByteBuffer;
import java.sql.Blob;
import java.sql.Clob;
import java.time.Duration;
import java.util.*;
import java.util.stream.Stream;
import javax.sql.DataSource;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.context.ApplicationEvent;
import org.springframework.context.ApplicationEventPublisher;
import org.springframework.context.ApplicationListener;
import org.springframework.context.PayloadApplicationEvent;
import org.springframework.context.annotation.Lazy;
import org.springframework.core.io.InputStreamSource;
import org.springframework.core.io.buffer.DataBuffer;
import org.springframework.jdbc.core.simple.JdbcClient;
import org.springframework.jdbc.datasource.TransactionAwareDataSourceProxy;
import org.springframework.stereotype.Component;
import org.springframework.transaction.*;
import org.springframework.transaction.support.*;
import tools.jackson.databind.ObjectMapper;
import tools.jackson.databind.SerializationFeature;

/** Enqueues messages in the caller's transaction. Copy this file. */
@Component
@Lazy(false) // It must see every transaction begin.
public class Outbox {
  private static final String ENQUEUE =
      """
      SELECT outbox.enqueue(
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

  private final DataSource dataSource;
  private final JdbcClient jdbc;
  private final ObjectMapper json;
  private final PlatformTransactionManager manager;
  private final ApplicationEventPublisher events;

  Outbox(
      DataSource dataSource,
      ObjectMapper json,
      PlatformTransactionManager manager,
      ApplicationEventPublisher events) {
    this.dataSource = // A transaction manager unwraps this proxy too.
        dataSource instanceof TransactionAwareDataSourceProxy proxy
            ? proxy.getTargetDataSource()
            : dataSource;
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
    var transaction = currentTransaction();
    if (!transaction.isOnDataSource) {
      throw new IllegalTransactionStateException(
          "the primary transaction manager must manage the primary DataSource");
    }
    transaction.hasMessages = true;
    if (message.group != null) { // With commit order, locking a row after its group can deadlock.
      new TransactionTemplate(manager).executeWithoutResult(TransactionStatus::flush);
    }

    Object payload = Payloads.encode(message.payload, message.contentType, json);
    return jdbc.sql(ENQUEUE.formatted(payload instanceof byte[] ? "bytea" : "text"))
        .param("destination", message.destination)
        .param("type", message.type)
        .param("payload", payload)
        .param("key", message.key)
        .param("group", message.group)
        .param("headers", PLAIN_JSON.writeValueAsString(message.headers))
        .param("delay", message.delay)
        .param("correlationId", message.correlationId)
        .param("contentType", message.contentType)
        .query(Long.class)
        .single();
  }

  /** An @EventListener would leave the transaction if Spring's multicaster has an executor. */
  @Component
  static class Listener implements ApplicationListener<ApplicationEvent> {
    private final ObjectProvider<Outbox> outbox; // An event may come before the DataSource exists.

    Listener(ObjectProvider<Outbox> outbox) {
      this.outbox = outbox;
    }

    @Override
    public void onApplicationEvent(ApplicationEvent published) {
      Object payload =
          published instanceof PayloadApplicationEvent<?> holder ? holder.getPayload() : published;
      if (payload instanceof Event event) {
        outbox.getObject().enqueue(event.toMessage());
      }
    }

    @Override
    public boolean supportsAsyncExecution() {
      return false;
    }
  }

  /** A domain event that is enqueued when it is published. */
  public interface Event {
    Message toMessage();
  }

  /** Published after the commit of a transaction that has enqueued messages. */
  public record Committed() {}

  /** Text, and an array or buffer of bytes, is sent as it is. An object becomes JSON. */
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

    /** Names one event. A second message with this destination, type and key is dropped. */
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

  /** Jackson would turn a holder of bytes or text into base64, {} or a list of its getters. */
  private static final class Payloads {
    private static final List<Class<?>> STREAMS =
        List.of(
            Closeable.class,
            Buffer.class,
            InputStreamSource.class,
            DataBuffer.class,
            Blob.class,
            Clob.class);
    private static final Set<String> HOLDERS_OF_BYTES = // By name, because you may not have them.
        Set.of(
            "com.google.protobuf.ByteString",
            "io.netty.buffer.ByteBuf",
            "okio.ByteString",
            "software.amazon.awssdk.core.BytesWrapper");
    private static final String JACKSON_2_TREE = "com.fasterxml.jackson.databind.JsonNode";

    /** Returns a String or a byte[]. */
    static Object encode(Object payload, String contentType, ObjectMapper json) {
      if (payload instanceof byte[]) {
        return payload;
      } else if (payload instanceof CharSequence || payload instanceof StringWriter) {
        return payload.toString();
      } else if (payload instanceof char[] text) {
        return new String(text);
      } else if (payload instanceof ByteArrayOutputStream buffer) {
        return buffer.toByteArray();
      } else if (payload instanceof ByteBuffer buffer) {
        var bytes = new byte[buffer.remaining()];
        buffer.duplicate().get(bytes); // A retry can pass the same buffer again.
        return bytes;
      } else if (payload instanceof Byte[] boxed) {
        var bytes = ByteBuffer.allocate(boxed.length);
        Stream.of(boxed).forEach(bytes::put);
        return bytes.array();
      }
      return toJson(payload, contentType, json);
    }

    private static String toJson(Object payload, String contentType, ObjectMapper json) {
      if (STREAMS.stream().anyMatch(type -> type.isInstance(payload))
          || classesOf(payload).map(Class::getName).anyMatch(HOLDERS_OF_BYTES::contains)) {
        throw refusal(payload, "would lose its contents as JSON");
      }
      if (contentType != null && !allowsJson(contentType)) {
        throw refusal(payload, "would become JSON, which is not " + contentType);
      }
      if (classesOf(payload).map(Class::getName).anyMatch(JACKSON_2_TREE::equals)) {
        return payload.toString();
      }

      String text = json.writeValueAsString(payload);
      if (text.equals("{}") && hasFields(payload)) {
        try {
          json.writer().with(SerializationFeature.FAIL_ON_EMPTY_BEANS).writeValueAsString(payload);
        } catch (RuntimeException noProperties) {
          throw refusal(payload, "has no property that Jackson can see");
        }
      }
      return text;
    }

    private static boolean allowsJson(String contentType) {
      String type = contentType.split(";", 2)[0].strip().toLowerCase(Locale.ROOT);
      boolean isBinaryJson = type.contains("bjson");
      return type.equals("text/plain") || type.contains("json") && !isBinaryJson;
    }

    private static boolean hasFields(Object payload) {
      return classesOf(payload)
          .flatMap(type -> Stream.of(type.getDeclaredFields()))
          .anyMatch(field -> !Modifier.isStatic(field.getModifiers()) && !field.isSynthetic());
    }

    private static Stream<Class<?>> classesOf(Object payload) {
      return Stream.iterate(payload.getClass(), Objects::nonNull, Class::getSuperclass);
    }

    private static IllegalArgumentException refusal(Object payload, String problem) {
      return new IllegalArgumentException(
          "a payload of type %s %s: pass a byte[] or a String"
              .formatted(payload.getClass().getName(), problem));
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
    // Checked as it begins, because any later query binds a connection of its own. JTA binds none.
    final boolean isOnDataSource =
        !(manager instanceof ResourceTransactionManager)
            || TransactionSynchronizationManager.hasResource(dataSource);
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
