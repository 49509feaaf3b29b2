package com.example.shop.outbox;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.assertj.core.api.Assertions.*;

import com.fasterxml.jackson.annotation.JsonInclude;
import com.fasterxml.jackson.databind.node.JsonNodeFactory;
import io.netty.buffer.Unpooled;
import java.io.*;
import java.nio.ByteBuffer;
import java.nio.IntBuffer;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.core.io.ByteArrayResource;
import org.springframework.core.io.buffer.DefaultDataBufferFactory;
import software.amazon.awssdk.core.SdkBytes;

class PayloadTest extends DatabaseTest {
  private static final String JSON = "{\"id\":7}";
  private static final String PROTOBUF = "application/x-protobuf";
  private static final byte[] BYTES = {8, (byte) 0x96, 1};

  @Autowired Outbox outbox;

  @Test
  void everyArrayAndBufferOfBytesIsStoredAsItsContents() {
    var stream = new ByteArrayOutputStream();
    stream.writeBytes(BYTES);
    var part = ByteBuffer.wrap(new byte[] {0, 8, (byte) 0x96, 1, 0}, 1, 3);
    var direct = ByteBuffer.allocateDirect(8).put(BYTES).flip().asReadOnlyBuffer();

    for (var payload : List.of(BYTES, new Byte[] {8, (byte) 0x96, 1}, stream, part, part, direct)) {
      assertThat(stored(payload, PROTOBUF)).isEqualTo("CJYB");
    }
  }

  @Test
  void jsonInAHolderIsStoredAsThatJson() {
    for (var payload :
        List.of(
            ByteBuffer.wrap(JSON.getBytes(UTF_8)),
            new StringBuilder(JSON),
            new StringWriter().append(JSON),
            JSON.toCharArray(),
            JsonNodeFactory.instance.objectNode().put("id", 7))) {
      assertThat(stored(payload, null)).isEqualTo(JSON);
    }
  }

  @Test
  void anObjectNeedsAContentTypeThatAllowsJson() {
    for (var type : List.of("application/vnd.shop+JSON; charset=utf-8", "text/plain")) {
      assertThat(stored(Map.of("id", 7), type)).isEqualTo(JSON);
    }
    for (var type :
        List.of(PROTOBUF, "application/avro; schema=order.json", "application/ubjson")) {
      assertThatThrownBy(() -> stored(Map.of("id", 7), type))
          .hasMessageContaining("would become JSON");
    }
  }

  @Test
  void aPayloadThatWouldLoseItsContentsIsRefused() {
    for (var payload :
        List.of(
            new ByteArrayInputStream(BYTES),
            new StringReader(JSON),
            IntBuffer.allocate(1),
            new ByteArrayResource(BYTES),
            DefaultDataBufferFactory.sharedInstance.wrap(BYTES),
            SdkBytes.fromByteArray(BYTES),
            Unpooled.wrappedBuffer(BYTES),
            new Opaque())) {
      assertThatThrownBy(() -> stored(payload, null)).hasMessageContaining("pass a byte[]");
    }
  }

  @Test
  void anEmptyObjectIsStored() {
    for (var payload : List.of(Map.of(), new Marker(), new Note(null))) {
      assertThat(stored(payload, null)).isEqualTo("{}");
    }
  }

  private String stored(Object payload, String contentType) {
    var message = new Outbox.Message("orders", "note", payload).contentType(contentType);
    long id = transactions.execute(transaction -> outbox.enqueue(message));
    return jdbc.sql("SELECT payload FROM outbox.message WHERE id = ?")
        .param(id)
        .query(String.class)
        .single();
  }

  static class Opaque {
    final byte[] contents = BYTES;
  }

  static class Marker {}

  @JsonInclude(JsonInclude.Include.NON_NULL)
  record Note(String text) {}
}
