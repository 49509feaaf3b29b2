package com.example.shop.outbox;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.assertj.core.api.Assertions.*;

import java.io.IOException;
import java.util.*;
import java.util.stream.Stream;
import org.junit.jupiter.api.DynamicTest;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.TestFactory;
import tools.jackson.core.type.TypeReference;
import tools.jackson.databind.JsonNode;
import tools.jackson.databind.node.ObjectNode;

/** Runs clients/records.json. clients/README.md explains its format. */
class SharedRecordsTest extends LambdaTest {
  private static final String ANY_WRAPPER = "SNS notification|from a bus|CloudEvent";

  private final String id;
  private final JsonNode table;

  SharedRecordsTest() throws IOException {
    String text = sharedFile("records.json");
    id = JSON.readTree(text).get("message_id").asString();
    String deep = "[".repeat(20_000) + "]".repeat(20_000);
    table =
        JSON.readTree(text.replace("$ID", id).replace("$BUCKET", "bucket").replace("$DEEP", deep));
  }

  @TestFactory
  Stream<DynamicTest> eachRecordGetsThePackagesAnswerOrAFittingRefusal() {
    var tests = new ArrayList<DynamicTest>();
    for (var shared : table.get("cases")) {
      var routes =
          shared.has("record")
              ? List.of("record")
              : texts(table.get("routes").get(shared.get("routes").asString()));
      for (var route : routes) {
        String name = shared.get("name").asString() + " / " + route;
        tests.add(DynamicTest.dynamicTest(name, () -> check(name, shared, route)));
      }
    }
    return tests.stream();
  }

  @Test
  void noBatchOfEventsIsAcknowledged() {
    for (var batch : table.get("batches")) {
      assertThat(refusalOfLambda(batch.get("input"), message -> {}))
          .as(batch.get("name").asString())
          .isNotEmpty();
    }
  }

  private void check(String name, JsonNode shared, String route) {
    handlersJdbc.sql("DELETE FROM outbox.inbox").update();
    var messages = new ArrayList<LambdaInbox.Message>();
    var bodies = new ArrayList<byte[]>();
    String refusal =
        route.equals("polled")
            ? refusalOfListener(shared, bodies)
            : refusalOfLambda(event(shared, route), messages::add);
    messages.forEach(message -> bodies.add(message.body()));

    String reason = refusalFor(shared, route);
    if (reason != null) {
      assertThat(bodies).as(name).isEmpty();
      assertThat(refusal).as(name).containsPattern(reason).doesNotContain("s3cret");
      return;
    }

    var expected = ((ObjectNode) shared.deepCopy()).setAll((ObjectNode) shared.get("read"));
    byte[] body =
        expected.has("bytes")
            ? JSON.convertValue(expected.get("bytes"), byte[].class)
            : expected.get("body").asString().getBytes(UTF_8);
    assertThat(refusal).as(name).isEmpty();
    assertThat(bodies).as(name).containsExactly(body);
    assertThat(count("outbox.inbox WHERE message_id = '" + id + "'"))
        .as(name)
        .isEqualTo(expected.get("attributes").has("outbox_source") ? 0 : 1);
    for (var message : messages) {
      var attributes = attributes(expected);
      assertThat(message.attributes()).as(name).isEqualTo(attributes);
      assertThat(Arrays.asList(message.id().toString(), message.type(), message.group()))
          .as(name)
          .containsExactly(
              id, attributes.get("message_type"), expected.path("message_group").stringValue(null));
    }
  }

  /** Returns a pattern for the refusal, or null if the copy must read the record. */
  private static String refusalFor(JsonNode shared, String route) {
    var attributes =
        shared.has("record")
            ? shared.get("record").path("messageAttributes")
            : shared.get("attributes");
    if (!route.matches("polled|record|.*sqs")) {
      return "not an SQS event";
    } else if (route.endsWith("sns sqs")) {
      return "SNS notification";
    } else if (route.startsWith("bus")) {
      return "from a bus";
    } else if (attributes.has("ExtendedPayloadSize")) {
      return "in S3";
    } else if (shared.has("unreadable")) {
      return "no header message_id|not a UUID|not valid base64|no body|Cannot (deserialize|construct)|"
          + ANY_WRAPPER;
    } else if (!attributes.has("message_id")) {
      return ANY_WRAPPER;
    } else if (attributes.path("content_type").asString("").equals("application/cloudevents+json")
        || shared.get("name").asString().startsWith("the relay's envelope")) {
      return "CloudEvent";
    }
    return null;
  }

  /** Does what the page's listener does. */
  private String refusalOfListener(JsonNode shared, List<byte[]> bodies) {
    try {
      inbox.handle("billing", shared.get("body").asString(), attributes(shared), bodies::add);
      return "";
    } catch (IllegalArgumentException refusal) {
      return refusal.getMessage();
    }
  }

  private String refusalOfLambda(Object event, LambdaInbox.Handler handler) {
    try {
      var result = invoke(event, 60_000, handler);
      return result.reported().isEmpty() ? "" : result.log().toString();
    } catch (RuntimeException refusal) { // Only its first line says why.
      return refusal.getMessage().lines().findFirst().orElseThrow();
    }
  }

  /** Returns what Lambda gets after this route. */
  private static Object event(JsonNode shared, String route) {
    if (route.equals("record")) {
      return Map.of("Records", List.of(shared.get("record")));
    }
    Object record = null;
    String body = shared.get("body").asString();
    var attributes = attributes(shared);
    for (var step : route.split(" ")) {
      record = wrap(step, body, attributes, texts(shared.path("binary")));
      body = JSON.writeValueAsString(record);
      attributes = Map.of();
    }
    if (route.equals("sns")) {
      return Map.of("Records", List.of(Map.of("Sns", record)));
    }
    return route.endsWith("sqs") ? Map.of("Records", List.of(record)) : record;
  }

  private static Object wrap(
      String step, String body, Map<String, String> attributes, List<String> binary) {
    return switch (step) {
      case "sqs" -> sqsRecord("1", body, attributes, binary);
      case "sns" -> {
        var values = new HashMap<String, Object>();
        attributes.forEach((name, value) -> values.put(name, Map.of("Value", value)));
        yield Map.of("Type", "Notification", "Message", body, "MessageAttributes", values);
      }
      case "bus" -> {
        Object data = body.startsWith("{") ? JSON.readTree(body) : body;
        yield Map.of("detail-type", "t", "detail", Map.of("metadata", attributes, "data", data));
      }
      case "bus_with_id" ->
          Map.of(
              "detail-type",
              "t",
              "detail",
              ((ObjectNode) JSON.readTree(body)).putPOJO("_outbox", attributes));
      case "detail" -> JSON.readTree(body).get("detail");
      default -> throw new AssertionError("unknown step " + step);
    };
  }

  private static Map<String, String> attributes(JsonNode shared) {
    return JSON.convertValue(shared.get("attributes"), new TypeReference<Map<String, String>>() {});
  }
}
