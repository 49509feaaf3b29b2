package com.example.shop.outbox;

import static org.mockito.Mockito.mock;
import static org.mockito.Mockito.when;

import ch.qos.logback.classic.Logger;
import ch.qos.logback.classic.spi.ILoggingEvent;
import ch.qos.logback.core.read.ListAppender;
import com.amazonaws.services.lambda.runtime.Context;
import com.amazonaws.services.lambda.runtime.events.SQSBatchResponse;
import com.amazonaws.services.lambda.runtime.events.SQSEvent;
import com.amazonaws.services.lambda.runtime.serialization.events.LambdaEventSerializers;
import com.zaxxer.hikari.HikariDataSource;
import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.*;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.slf4j.LoggerFactory;
import org.springframework.jdbc.core.simple.JdbcClient;
import org.springframework.jdbc.support.JdbcTransactionManager;
import tools.jackson.databind.JsonNode;
import tools.jackson.databind.ObjectMapper;

/** Invokes a LambdaInbox. Its pool has the application's settings, and only one connection. */
abstract class LambdaTest extends DatabaseTest {
  static final ObjectMapper JSON = new ObjectMapper();

  final HikariDataSource pool = new HikariDataSource();
  final JdbcClient handlersJdbc = JdbcClient.create(pool);
  final Inbox inbox = new Inbox(pool, new JdbcTransactionManager(pool));
  final LambdaInbox lambda = new LambdaInbox(inbox, pool);

  /** The SQS ids that are reported as failures, and the lines of the log. */
  record Invocation(List<String> reported, List<String> log) {}

  @BeforeEach
  void setUpPool() {
    ((HikariDataSource) dataSource).copyStateTo(pool);
    pool.setMinimumIdle(1);
    pool.setMaximumPoolSize(1);
  }

  @AfterEach
  void closePool() {
    pool.close();
  }

  Invocation invoke(Object event, int remainingMillis, LambdaInbox.Handler handler) {
    var logger = (Logger) LoggerFactory.getLogger(Inbox.class.getPackageName());
    var log = new ListAppender<ILoggingEvent>();
    log.start();
    logger.addAppender(log);
    try {
      var response =
          lambda.consumeAndReportBatchItemFailures(
              "billing", asLambdaReadsIt(event), context(remainingMillis), handler);
      return new Invocation(
          reported(response), log.list.stream().map(ILoggingEvent::getFormattedMessage).toList());
    } finally {
      logger.detachAppender(log);
    }
  }

  static SQSEvent asLambdaReadsIt(Object event) {
    return LambdaEventSerializers.serializerFor(SQSEvent.class, LambdaTest.class.getClassLoader())
        .fromJson(JSON.writeValueAsString(event));
  }

  static Context context(int remainingMillis) {
    var context = mock(Context.class);
    when(context.getRemainingTimeInMillis()).thenReturn(remainingMillis);
    return context;
  }

  static List<String> reported(SQSBatchResponse response) {
    return response.getBatchItemFailures().stream().map(it -> it.getItemIdentifier()).toList();
  }

  static Map<String, Object> sqsRecord(
      String id, String body, Map<String, String> attributes, List<String> binary) {
    var values = new HashMap<String, Object>();
    attributes.forEach((name, value) ->
        values.put(
            name,
            binary.contains(name)
                ? Map.of("binaryValue", value.getBytes(StandardCharsets.UTF_8))
                : Map.of("stringValue", value)));
    return new HashMap<>(Map.of("messageId", id, "body", body, "messageAttributes", values));
  }

  static List<String> texts(JsonNode array) {
    return array.valueStream().map(JsonNode::asString).toList();
  }

  static String sharedFile(String name) throws IOException {
    return Files.readString(Path.of(System.getenv("REPOSITORY"), "clients", name));
  }
}
