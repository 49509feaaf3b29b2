/** The AWS region in a queue's URL, if it names one. The rules are those of shared/outbox/src/target.rs. */
export function regionOf(queueUrl: string): string | undefined {
  const host = new URL(queueUrl).hostname;
  if (host === "queue.amazonaws.com") return "us-east-1";
  const found = /^(?:vpce-[^.]+\.)?sqs(?:-fips)?\.([^.]+)/.exec(host) ?? /^([^.]+)\.queue\./.exec(host);
  return found?.[1]?.includes("-") ? found[1] : undefined;
}
