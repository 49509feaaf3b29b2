import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.util.List;
import java.util.Map;

/** Runs a real relay in your tests. Copy this file, and put {@code outbox} on the PATH. */
public final class Relay {
    private final Map<String, String> environment;

    /**
     * Use a test database: its pending messages are sent to the emulator and marked as dispatched.
     *
     * @param databaseUrl postgres://USER:PASSWORD@HOST:PORT/NAME, not a JDBC URL
     */
    public Relay(String databaseUrl, String endpointUrl, String destinationsJson) {
        environment = Map.of(
                "OUTBOX_DATABASE_URL", databaseUrl,
                "OUTBOX_DESTINATIONS", destinationsJson,
                "AWS_ENDPOINT_URL", endpointUrl,
                "AWS_REGION", "us-east-1",
                "AWS_ACCESS_KEY_ID", "test",
                "AWS_SECRET_ACCESS_KEY", "test",
                "AWS_EC2_METADATA_DISABLED", "true");
    }

    /** Creates or upgrades the outbox schema. */
    public void migrate() throws IOException, InterruptedException {
        run("migrate");
    }

    /** Sends every committed message that is due. Throws if one dies or can't be sent. */
    public void drain() throws IOException, InterruptedException {
        if (!run("relay", "--until-drained", "--output", "ndjson").contains("\"dead\":0")) {
            throw new IOException("dead messages:\n" + run("list", "--status", "dead"));
        }
    }

    private String run(String... args) throws IOException, InterruptedException {
        var builder = new ProcessBuilder("outbox").redirectErrorStream(true);
        builder.command().addAll(List.of(args));
        builder.environment().clear(); // The relay never sees your AWS credentials.
        builder.environment().putAll(environment);
        var process = builder.start();
        var output = new String(process.getInputStream().readAllBytes(), StandardCharsets.UTF_8);
        if (process.waitFor() != 0) {
            throw new IOException("outbox " + args[0] + " failed:\n" + output);
        }
        return output;
    }
}
