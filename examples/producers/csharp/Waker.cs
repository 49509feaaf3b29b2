// Wakes the relay after a commit. Copy this file, and set OUTBOX_WAKE_QUEUE_URL.

using Amazon.SQS;

namespace Shop;

public static class Waker
{
    private static readonly string? QueueUrl = Environment.GetEnvironmentVariable("OUTBOX_WAKE_QUEUE_URL");
    private static readonly object Gate = new();
    private static Task last = Task.CompletedTask;
    private static Task pause = Task.CompletedTask;
    private static bool waiting;
    private static AmazonSQSClient? sqs;

    static Waker() => AppDomain.CurrentDomain.ProcessExit += (_, _) => FlushAsync().Wait(TimeSpan.FromSeconds(2));

    /// <summary>Returns at once and never throws. Calls during a send share one more wake after it.</summary>
    public static void Wake()
    {
        lock (Gate)
        {
            if (string.IsNullOrEmpty(QueueUrl) || waiting) return;
            waiting = true;
            last = last.ContinueWith(_ => SendAsync(), TaskScheduler.Default).Unwrap();
        }
    }

    /// <summary>Waits for pending wakes. Await it before a Lambda handler returns.</summary>
    public static Task FlushAsync()
    {
        lock (Gate) return last;
    }

    private static async Task SendAsync()
    {
        await pause;
        pause = Task.Delay(50); // At most twenty wakes a second.
        lock (Gate) waiting = false;
        try
        {
            sqs ??= new AmazonSQSClient(new AmazonSQSConfig { MaxErrorRetry = 1 });
            using var limit = new CancellationTokenSource(TimeSpan.FromSeconds(2));
            await sqs.SendMessageAsync(QueueUrl, "wake", limit.Token);
        }
        catch (Exception error) // The relay's timer sends the message instead.
        {
            Console.Error.WriteLine($"could not wake the relay: {error.GetType().Name}");
        }
    }
}
