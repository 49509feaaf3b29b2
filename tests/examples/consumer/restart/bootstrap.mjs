// Runs the handler of the module that is its argument, as Lambda does.

const { handler } = await import(process.argv[2]);
const api = `http://${process.env.AWS_LAMBDA_RUNTIME_API}/2018-06-01/runtime/invocation`;

for (;;) {
  const next = await fetch(`${api}/next`);
  const deadline = Number(next.headers.get("Lambda-Runtime-Deadline-Ms"));
  const response = await handler(await next.json(), { getRemainingTimeInMillis: () => deadline - Date.now() });
  await fetch(`${api}/request/response`, { method: "POST", body: JSON.stringify(response) });
}
