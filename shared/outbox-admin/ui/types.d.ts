// The parts of the admin function's JSON that the pages use.

interface Window {
  preact: typeof import("preact");
  preactHooks: typeof import("preact/hooks");
  htm: typeof import("htm").default;
  uPlot: typeof import("uplot");
}

type View = import("preact").ComponentChildren;
type Query = Record<string, string>;
type Live<T> = { data?: T; error?: string; at?: string };
type Column<T> = [heading: string, cell: (row: T) => View, kind?: "number" | "actions"];

type Verb = "Redrive" | "Re-route" | "Discard" | "Pause" | "Resume";
type Selected = { ids?: number[]; destination?: string; code?: string; group?: string; all?: boolean; pending?: boolean };
type Action = { verb: Verb; what: string; selected: Selected; isLarge: boolean };

type Problem = { code: string; text: string; next?: string };
type Backlog = Record<"due" | "retrying" | "scheduled" | "claimed" | "dead" | "held_groups" | "oldest_due_seconds", number>;
type Destination = Partial<Backlog> & { destination: string; is_bounded?: boolean; age_is_bounded?: boolean; is_unknown?: boolean };
type DeadGroup = { destination: string; code: string | null; messages: number; oldest_dead_seconds: number };
type Meaning = { meaning: string; advice: string; can_redrive?: boolean };
type Point = { at: string; published: number; failed: number; waiting_seconds: number | null };
type Run = { function: string; run_by: string; ended_at: string; duration_ms: number; error_code: string | null; messages: number };
type Deed = Record<"acted_at" | "actor" | "db_user" | "action" | "reason", string>;
type AuditEntry = Deed & { selection: Record<string, unknown>; n_messages: number };

type Item = Record<"message_id" | "destination" | "message_type" | "status" | "created_at", string> &
  Record<"message_group" | "correlation_id" | "last_error_code" | "available_at" | "dispatched_at" | "dead_at", string | null> &
  Record<"id" | "attempts", number>;

type Message = Item &
  Record<"claimed_by" | "first_failed_at" | "broker_message_id" | "dead_reason" | "traceparent", string | null> & {
    waits_for: string[];
    next: string[];
    last_error: (Meaning & { code: string | null; text: string | null }) | null;
    lost_claims: number;
    holds_group: boolean;
    content_type: string;
    header_names: string[];
    payload_bytes: number;
    payload?: string;
  };

type Status = Backlog & {
  healthy: boolean;
  problems: Problem[];
  notes: Problem[];
  destinations: Destination[];
  dead_letters: DeadGroup[];
  pauses: { destination: string; seconds: number; by: string; reason: string }[];
  breakers: { destination: string; seconds: number; error_code: string | null; probe_in_seconds: number }[];
  last_runs: Record<"relay" | "purge", { ended_seconds_ago: number } | null>;
};

type Activity = { points: Point[]; step_seconds: number; runs: Run[]; last_trouble_at: string | null; recorded_since: string | null };

type Outcome = Partial<Record<"matched" | "redriven" | "discarded" | "already_there", number>> & {
  skipped?: number | null;
  paused?: boolean;
  resumed?: boolean;
  note?: string;
};

type Replies = Record<"redrive" | "discard" | "pause" | "resume", Outcome> & {
  knows_destination: boolean;
  status: Status;
  activity: Activity;
  dead: { groups: DeadGroup[]; is_partial: boolean; meanings: Record<string, Meaning> };
  search: { messages: Item[]; next: number | null; ended_early: boolean };
  show: { messages: Message[]; audit: (Deed & { names_it: boolean })[]; advice?: string };
  audit: { entries: AuditEntry[]; next: number | null };
};
