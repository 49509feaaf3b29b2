<dependencies>
  <!-- What Lambda reads events with -->
  <dependency>
    <groupId>com.amazonaws</groupId>
    <artifactId>aws-lambda-java-serialization</artifactId>
    <version>1.4.1</version>
    <scope>test</scope>
  </dependency>
  <!-- For payloads of Jackson 2 -->
  <dependency>
    <groupId>com.fasterxml.jackson.core</groupId>
    <artifactId>jackson-databind</artifactId>
    <scope>test</scope>
  </dependency>
</dependencies>
