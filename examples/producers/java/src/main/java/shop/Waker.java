package shop;

import java.io.ByteArrayInputStream;
import java.io.IOException;
import java.net.HttpURLConnection;
import java.net.URI;
import java.nio.charset.StandardCharsets;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.locks.LockSupport;
import software.amazon.awssdk.auth.credentials.DefaultCredentialsProvider;
import software.amazon.awssdk.http.SdkHttpMethod;
import software.amazon.awssdk.http.SdkHttpRequest;
import software.amazon.awssdk.http.auth.aws.signer.AwsV4HttpSigner;
import software.amazon.awssdk.regions.providers.DefaultAwsRegionProviderChain;

/** Wakes the relay after a commit. Copy this file, and set OUTBOX_WAKE_QUEUE_URL. */
final class Waker {
    private static final String QUEUE_URL = System.getenv().getOrDefault("OUTBOX_WAKE_QUEUE_URL", "");
    private static final AtomicBoolean WAITING = new AtomicBoolean();
    private static volatile CompletableFuture<Void> last = CompletableFuture.completedFuture(null);
    private static long nextSendNanos = System.nanoTime();
    private static DefaultCredentialsProvider credentials;
    private static String region;

    private Waker() {}

    /** Returns at once and never throws. Calls during a send share one more wake after it. */
    static synchronized void wake() {
        if (QUEUE_URL.isEmpty() || WAITING.getAndSet(true)) {
            return;
        }
        last = last.thenRunAsync(() -> {
            LockSupport.parkNanos(nextSendNanos - System.nanoTime());
            nextSendNanos = System.nanoTime() + 50_000_000; // At most twenty wakes a second.
            WAITING.set(false);
            try {
                send();
            } catch (IOException | RuntimeException e) { // The relay's timer sends the message instead.
                System.err.println("could not wake the relay: " + e);
            }
        }, task -> {
            var thread = new Thread(task, "outbox-wake");
            thread.setDaemon(false); // The JVM waits for it at a normal exit.
            thread.start();
        });
    }

    /** Waits for pending wakes. Call it before System.exit(), or before a Lambda handler returns. */
    static void flush() {
        last.join();
    }

    /** Needs only the SDK's signer. If you have an SqsClient, call its sendMessage here, with a short time limit. */
    private static void send() throws IOException {
        if (credentials == null) {
            region = new DefaultAwsRegionProviderChain().getRegion().id();
            credentials = DefaultCredentialsProvider.builder().build();
        }
        var queue = URI.create(QUEUE_URL);
        var body = "Action=SendMessage&Version=2012-11-05&MessageBody=wake".getBytes(StandardCharsets.UTF_8);
        var request = SdkHttpRequest.builder().method(SdkHttpMethod.POST).uri(queue)
                .putHeader("Content-Type", "application/x-www-form-urlencoded").build();
        var signed = AwsV4HttpSigner.create().sign(r -> r.identity(credentials.resolveCredentials())
                .request(request).payload(() -> new ByteArrayInputStream(body))
                .putProperty(AwsV4HttpSigner.SERVICE_SIGNING_NAME, "sqs").putProperty(AwsV4HttpSigner.REGION_NAME, region));

        var http = (HttpURLConnection) queue.toURL().openConnection();
        signed.request().forEachHeader((name, values) -> http.setRequestProperty(name, values.get(0)));
        http.setConnectTimeout(500);
        http.setReadTimeout(500);
        http.setDoOutput(true);
        http.getOutputStream().write(body);
        http.getInputStream().close(); // Throws if SQS refused.
    }
}
