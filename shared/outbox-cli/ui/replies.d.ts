// Generated: edit the replies in shared/outbox-ops, then run make docs.

type ActivePause = {
  destination: string;
  since: string;
  seconds: number;
  by: string;
  reason: string;
};

type ActivityPoint = {
  at: string;
  published: number;
  failed: number;
  waiting_seconds: number | null;
};

type ActivityReport = {
  now: string;
  step_seconds: number;
  points: Array<ActivityPoint>;
  runs: Array<ActivityRun>;
  last_trouble_at: string | null;
  recorded_since: string | null;
  is_partial: boolean;
};

type ActivityRun = {
  function: string;
  run_by: string;
  ended_at: string;
  duration_ms: number;
  error_code: string | null;
  messages: number;
  settings?: string | null;
};

type AuditPage = {
  entries: Array<AuditRow>;
  next: number | null;
};

type AuditRow = {
  id: number;
  acted_at: string;
  actor: string;
  db_user: string;
  action: string;
  selection: Record<string, unknown>;
  n_messages: number;
  reason: string;
};

type Clue = {
  id: number | null;
  text: string;
};

type DatabaseStatus = {
  takes_writes: boolean;
  schema_version: number;
  oldest_transaction: OpenTransaction | null;
  hidden_sessions: number;
  prepared_transaction: PreparedTransaction | null;
  replication_slot: SlotHorizon | null;
  storage: TableStorage;
};

type DeadCause = {
  held_groups: number;
  destination: string;
  code: string | null;
  messages: number;
  oldest_dead_seconds: number;
};

type DeadCount = {
  destination: string;
  code: string | null;
  messages: number;
  oldest_dead_seconds: number;
};

type DeadLetters = {
  groups: Array<DeadCause>;
  is_partial: boolean;
  meanings: { [key in string]: Meaning };
};

type DestinationRow = {
  is_unknown?: boolean;
  is_bounded?: boolean;
  age_is_bounded?: boolean;
  destination: string;
  due: number;
  retrying: number;
  scheduled: number;
  claimed: number;
  dead: number;
  oldest_due_seconds: number;
  paused: boolean;
  breaker_open: boolean;
  held_groups: number;
  held: number;
};

type Discarded = {
  discarded: number;
  skipped: number | null;
  operation: string;
};

type Erased = {
  is_finished: boolean;
  erased: number;
  erased_before: number;
  waiting: number;
  waiting_ids: Array<number>;
  elsewhere: number;
  left: Array<string>;
  notes: Array<string>;
  archives: Array<string>;
  bodies: Array<string>;
  in_s3: ErasedInS3 | null;
  counted?: string;
  since?: string;
  until?: string;
};

type ErasedInS3 = {
  archived_messages: number;
  bodies: number;
  left: Array<string>;
  n_left: number;
};

type Excerpt = {
  before: string;
  found: string;
  after: string;
};

type FailingCount = {
  consumer: string;
  message_type: string | null;
  error_type: string | null;
  messages: number;
  is_cut: boolean;
  oldest_seconds: number;
  latest_seconds: number;
  repeated_seconds: number | null;
  message_id: string;
  selection: FailureSelection;
};

type FailureCause = {
  message_type: string | null;
  error_type: string | null;
  messages: number;
};

type FailureSelection = {
  consumer: string;
  message_id?: string | null;
  message_type?: string | null;
  code?: string | null;
  sent_by?: string | null;
};

type GivenUp = {
  matched: number;
  causes: Array<FailureCause>;
  given_up: number;
  left: number;
  counted?: number | null;
  operation?: string | null;
};

type InboxSize = {
  rows: number;
  bytes: number;
};

type Item = {
  id: number;
  message_id: string;
  destination: string;
  message_type: string;
  message_group: string | null;
  status: string;
  attempts: number;
  created_at: string;
  age_seconds: number;
  available_at: string | null;
  dispatched_at: string | null;
  dead_at: string | null;
  dead_reason: string | null;
  last_error_code: string | null;
  correlation_id: string | null;
  pending_status?: string | null;
  due_in_seconds?: number | null;
  replay_id?: number | null;
  excerpt?: Excerpt | null;
};

type KnownDestination = {
  name: string;
  target: string;
  seen_seconds_ago: number;
};

type KnownDestinations = {
  destinations: Array<KnownDestination>;
  is_partial: boolean;
};

type LastError = {
  code: string | null;
  text: string | null;
  meaning: string;
  advice: string;
};

type LastRun = {
  run_by: string;
  ended_at: string;
  ended_seconds_ago: number;
  duration_seconds: number;
  error_code: string | null;
  report: Record<string, unknown>;
};

type LastRuns = {
  relay: LastRun | null;
  purge: LastRun | null;
};

type Meaning = {
  meaning: string;
  advice: string;
  can_redrive: boolean;
};

type MessageSelection = {
  row_ids?: Array<number>;
  status?: string;
  message_id?: string;
  destination?: string;
  message_type?: string | Array<string>;
  message_group?: string;
  correlation_id?: string;
  code?: string;
  replay_id?: number;
  since?: string;
  until?: string;
  sent_since?: string;
  sent_until?: string;
  dead_after?: string;
  dead_before?: string;
};

type NextStep = {
  doctor?: string | null;
  words: string;
  command?: string | null;
  command_for_any?: string | null;
};

type OpenBreaker = {
  destination: string;
  since: string;
  seconds: number;
  error_code: string | null;
  failed_probes: number;
  probe_in_seconds: number;
};

type OpenTransaction = {
  age_seconds: number;
  pid: number;
  state: string | null;
  application_name: string | null;
};

type Page = {
  messages: Array<Item>;
  next: number | null;
  ended_early: boolean;
  skip_to?: number;
  selection?: MessageSelection;
  purged?: string;
  discarded?: string;
  clues?: Array<Clue>;
};

type PastAction = {
  acted_at: string;
  actor: string;
  db_user: string;
  action: string;
  reason: string;
  names_it: boolean;
  ids?: Array<number>;
  moved_from?: string | null;
  sent_to?: string | null;
  was_waiting?: boolean;
  former_message_ids?: Array<string>;
  was_cancelled?: boolean;
};

type Paused = {
  paused: boolean;
  claimed?: number;
  pause?: ActivePause | null;
  is_unknown?: boolean;
  note?: string | null;
};

type PendingCount = {
  destination: string;
  messages: number;
  oldest_seconds: number;
};

type PreparedTransaction = {
  name: string;
  age_seconds: number;
};

type Preview = {
  matched: number;
  dead_letters: Array<DeadCount>;
  pending?: Array<PendingCount>;
  types?: TypeCounts;
  releases_held?: number;
  scheduled?: number | null;
  last_scheduled_at?: string;
  skipped?: number | null;
  already_there?: number;
  expired?: number;
  erased?: number;
  paused_destinations?: Array<string>;
  counted?: string;
  selection?: MessageSelection;
};

type Problem = {
  code: string;
  severity?: ProblemSeverity | null;
  title?: string | null;
  text: string;
  symptoms?: Array<string>;
  next?: string | null;
  next_step?: NextStep | null;
  destination?: string | null;
  consumer?: string | null;
  message_id?: number | null;
  message_group?: string | null;
};

type ProblemSeverity = "critical" | "warning" | "info";

type Receipt = {
  consumer: string;
  message_id: string;
  sent_by: string | null;
  state: string;
  since: string;
  n_failures: number;
  last_failed_at: string | null;
  message_type: string | null;
  error_type: string | null;
  given_up_by: string | null;
  reason: string | null;
  give_up: string | null;
};

type Redriven = {
  redriven: number;
  skipped: number | null;
  operation: string;
  already_there?: number;
  expired?: number;
  paused_destinations?: Array<string>;
};

type RefusedTarget = {
  destination: string;
  target: string;
  kept_target: string;
  is_emulated: boolean;
};

type ReplayCopy = {
  id: number;
  destination: string;
  status: string;
  replay_id: number | null;
  last_error_code: string | null;
};

type ReplayIds = "same" | "new";

type ReplayPreview = {
  selection: ReplaySelection;
  matched: number;
  destinations: { [key in string]: number };
  rate: number;
  notes: Array<string>;
  earlier: Replayed | null;
};

type ReplaySelection = {
  archive?: string;
  other_outboxes: boolean;
  to?: string;
  ids?: ReplayIds;
  row_ids?: Array<number>;
  status?: string;
  message_id?: string;
  destination?: string;
  message_type?: string | Array<string>;
  message_group?: string;
  correlation_id?: string;
  code?: string;
  replay_id?: number;
  since?: string;
  until?: string;
  sent_since?: string;
  sent_until?: string;
  dead_after?: string;
  dead_before?: string;
};

type ReplayState = "running" | "interrupted" | "finished" | "cancelled";

type Replayed = {
  id: number;
  state: ReplayState;
  selection: ReplaySelection;
  rate: number;
  replayed: number;
  actor: string;
  reason: string;
  started_at: string;
  ended_at: string | null;
  is_earlier: boolean;
  waits_for: number | null;
  unsent_copies?: number | null;
  notes?: Array<string>;
};

type Replays = {
  replays: Array<Replayed>;
  is_cut: boolean;
};

type Resumed = {
  resumed: boolean;
  pause?: ActivePause | null;
  former_target?: string | null;
  change?: TargetChange | null;
  note?: string | null;
};

type Shown = {
  messages: Array<ShownMessage>;
  audit: Array<PastAction>;
  audit_is_cut?: boolean;
  copies?: Array<ReplayCopy>;
  copies_are_cut?: boolean;
  consumers?: Array<Receipt>;
  consumers_are_unread?: boolean;
  advice?: string | null;
};

type ShownMessage = {
  id: number;
  enqueued_as?: number | null;
  message_id: string;
  destination: string;
  message_type: string;
  message_group: string | null;
  status: string;
  pending_status?: string | null;
  waits_for: Array<string>;
  next: Array<string>;
  can_redrive?: boolean | null;
  ahead_id?: number | null;
  attempts: number;
  attempts_since?: string | null;
  was_redriven?: boolean;
  lost_claims: number;
  created_at: string;
  age_seconds: number;
  available_at: string | null;
  claimed_by: string | null;
  locked_until: string | null;
  first_failed_at: string | null;
  last_error: LastError | null;
  dispatched_at: string | null;
  broker_message_id: string | null;
  dead_at: string | null;
  dead_reason: string | null;
  holds_group: boolean;
  replay_id?: number | null;
  sent_as?: string | null;
  erased_at?: string | null;
  correlation_id: string | null;
  traceparent: string | null;
  tracestate: string | null;
  content_type: string;
  header_names: Array<string>;
  headers?: Record<string, unknown>;
  payload_bytes: number;
  payload?: string | null;
};

type SlotHorizon = {
  name: string;
  in_use: boolean;
  age_transactions: number;
};

type Status = {
  healthy: boolean;
  problems: Array<Problem>;
  notes: Array<Problem>;
  due: number;
  retrying: number;
  scheduled: number;
  claimed: number;
  dead: number;
  oldest_due_seconds: number;
  held_groups: number;
  held: number;
  dead_letters: Array<DeadCount>;
  destinations: Array<DestinationRow>;
  pauses: Array<ActivePause>;
  breakers: Array<OpenBreaker>;
  refused_targets?: Array<RefusedTarget>;
  last_runs: LastRuns;
  database: DatabaseStatus;
  inbox?: InboxSize | null;
  failing?: Array<FailingCount>;
  has_only_consumers?: boolean;
};

type TableStorage = {
  live_rows: number;
  dead_rows: number;
  table_bytes: number;
  index_bytes: number;
  vacuumed_seconds_ago: number | null;
};

type TargetChange = {
  kept_target: string | null;
  is_same: boolean;
  is_kept: boolean;
  n_unsent: number;
  is_bounded: boolean;
  is_accepted: boolean;
};

type TypeCount = {
  message_type: string;
  messages: number;
};

type TypeCounts = {
  largest: Array<TypeCount>;
  other_types: number;
  other_messages: number;
};
