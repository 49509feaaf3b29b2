import type { IEventBus } from 'aws-cdk-lib/aws-events';
import type { ITopic } from 'aws-cdk-lib/aws-sns';
import type { IQueue } from 'aws-cdk-lib/aws-sqs';

/** A queue's ARN or URL, the ARN of a topic or bus, or a queue, topic or bus of this app. */
export type Target = string | IQueue | ITopic | IEventBus;

/** A destination with settings of its own, as in `OUTBOX_DESTINATIONS`. */
export interface DestinationSettings {
  /** Where its messages go. */
  readonly target: Target;
  /** The largest message that the target accepts, in bytes. */
  readonly maxBytes?: number;
  /** Whether a standard queue gets the message group, for fair queues. */
  readonly fair?: boolean;
  /** Whether each payload is sent as it is, or wrapped in a CloudEvents 1.0 event. */
  readonly envelope?: 'raw' | 'cloudevents';
  /** The attribute `source` of its events, a URI-reference; by default `/outbox/` and the destination's name. For a bus, the default is the name alone. */
  readonly source?: string;
  /** For a bus, the detail type of its events. The default is the message type. */
  readonly detailType?: string;
  /** For a bus, the event's detail: `metadata` and `data` (the default), the payload alone, or the payload with the key `_outbox`. */
  readonly detail?: 'wrapped' | 'payload' | 'payload_with_id';
  /** For a queue or topic, another attribute that carries the message type, such as `eventType`. */
  readonly typeAttribute?: string;
  /** For a topic, where the subject comes from: the message type or a header. */
  readonly subjectFrom?: 'type' | `header:${string}`;
  /** For a queue or topic, the headers to send with the type `Binary`, such as `_datadog`. On a topic, a value that filters can't read is `Binary` too, unless this is `[]`. */
  readonly binaryHeaders?: readonly string[];
  /** Where the bodies of large messages go, as s3://BUCKET or s3://BUCKET/PREFIX without a slash at the end. */
  readonly claimCheck?: string;
  /** A message over this many bytes has its body stored in S3. The default is `maxBytes`. */
  readonly claimCheckAbove?: number;
  /** Whether a dead message holds back its group. The default is `hold` for a FIFO target without `batchGroups`, and otherwise `continue`. */
  readonly onDead?: 'continue' | 'hold';
  /** For a FIFO target, whether a request may carry several messages of one group. Later ones can then overtake one that fails. */
  readonly batchGroups?: boolean;
  /** If false, a group is only a label, and its messages don't wait for each other. The default is true only for a FIFO target, or if `onDead` is `hold`. */
  readonly orderedGroups?: boolean;
  /** A message that has waited this long is not sent, and becomes dead. A duration in s, m, h or d, such as `10m`. */
  readonly maxAge?: string;
}

/** The zip of each function. */
export interface Zips {
  /** Path of the relay's zip. */
  readonly relay: string;
  /** Path of the purge's zip. */
  readonly purge: string;
  /** Path of the admin function's zip. */
  readonly admin: string;
}

/** Where the functions' code comes from. */
export type OutboxCode =
  /** Zips that `make package` or a release made: a path for each, or the folder that holds them. */
  | { readonly zips: string | Zips }
  /** The checkout to build them from, with cargo-lambda on this machine. */
  | { readonly source: string };
