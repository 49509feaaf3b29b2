// A message as a test reads it from the outbox.

/** A payload's type after it has been stored. Text and bytes are parsed if they are JSON, so their type is unknown. */
export type AsJson<Payload> = Payload extends string | ArrayBufferView | ArrayBuffer ? unknown : Parsed<Payload>;

type Parsed<T> = T extends { toJSON(): infer Json }
  ? Json
  : T extends bigint
    ? string
    : T extends object
      ? { [Key in keyof T]: Parsed<T[Key]> }
      : T;

export interface EnqueuedMessage<Payload = unknown> {
  /** The id that `enqueue` returned. */
  id: string;
  messageId: string;
  destination: string;
  messageType: string;
  /** Parsed if it is JSON. Otherwise a string, or a `Buffer` if it is sent as base64. */
  payload: Payload;
  /** The payload's bytes. */
  body: Buffer;
  messageGroup: string | null;
  headers: Record<string, string | number>;
  availableAt: Date | null;
  correlationId: string | null;
  contentType: string;
  traceparent: string | null;
  tracestate: string | null;
}
