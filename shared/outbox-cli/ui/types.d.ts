// The pages' own types. Those of the replies are generated into replies.d.ts.

interface Window {
  htm: typeof import("htm").default;
  uPlot: typeof import("uplot");
}

type View = import("preact").ComponentChildren;
type Query = Record<string, string>;
type Live<T> = { data?: T; error?: string; at?: string };
type PageProps = { query: Query; status: Live<Status> };
type Column<T> = [heading: string, cell: (row: T) => View, kind?: "number" | "actions"];

/** The options of a search. */
type Filter = Omit<ReplaySelection, "row_ids" | "ids" | "archive" | "other_outboxes" | "to"> & {
  ids?: number[];
  payload_matches?: string;
};
/** `readAt` is the value of `performance.now()` when the reply came. */
type Match = Item & { readAt: number };
/** The ids below `after`, down to and including `downTo`. */
type Unread = { after?: number; downTo: number };
type UnreadPart = "older" | "skipped";
/** What a search has found. It is complete when no part is unread. `fixed` has the times that its ages stood for. */
type Matches = {
  found: Match[];
  nSteps: number;
  older?: Unread;
  skipped?: Required<Unread>;
  fixed?: Filter;
  purged?: string;
  discarded?: string;
  clues?: Clue[];
};
/** The ids of the ticked rows, or all matches including those not shown. */
type Ticks = Set<number> | "all";

/** The label of a button that changes something. */
type Button = "Redrive" | "Send now" | "Re-route" | "Discard" | "Pause" | "Resume" | "Retry";
/** What a change applies to. `group` is the group to resume. */
type Selected = Omit<Filter, "payload_matches"> & {
  group?: string;
  held_since?: string;
  all?: boolean;
  pending?: boolean;
  tried?: boolean;
};
type ReplayRequest = Omit<Partial<ReplaySelection>, "ids"> & { ids?: string };
type Intent = { verb: Button; what: string; selected: Selected; isLarge: boolean; destination?: string };

/** A destination without messages has only a name. */
type Destination = Partial<DestinationRow> & { destination: string };

/** What the pages use of a message in the reply to `tail_poll`. */
type Seen = { id: number; state: string; destination: string; last_error_code: string | null };

/** What a change did, and the dead messages that it was meant to redrive. */
type Result = {
  text: string;
  details?: View;
  tone?: string;
  redrive?: { ids: number[]; nRedriven: number; nLeftDead: number };
  /** The destinations where its messages now wait. */
  sentTo?: string[];
  /** It replaces an earlier result with the same topic. */
  topic?: string;
  /** It lists work that is left, so it stays while the operator does that. */
  isUnfinished?: boolean;
  /** Its dialog was closed before, so the operator may be busy with something else. */
  isLate?: boolean;
};

/** `begin` shows that the change can no longer be stopped. */
type DialogControls = { isOpen: () => boolean; begin: (progress?: View) => void; close: () => void };
type DialogProps = {
  title: string;
  effect: View;
  /** The labels of the two buttons. */
  verb: string;
  leave?: string;
  isDestructive?: boolean;
  isReady?: boolean;
  /** Makes the change with the form's values. An error is shown in the dialog, which stays open. Without a result, no bar appears. */
  onConfirm: (terms: Query, dialog: DialogControls) => Promise<Result | undefined>;
  children: View;
};

/** The reply to any change, or to its dry run. */
type Outcome = Partial<Preview & Redriven & Discarded & Paused & Resumed>;

/** What src/console/survey.rs knows about the sources. */
type SourceSurvey = Record<"n_groups" | "n_sources" | "n_ok" | "n_with_problems" | "n_failed" | "n_paused", number> & {
  groups: SourceGroup[];
  /** Set while a survey runs. */
  n_left: number | null;
  checked_seconds_ago: number | null;
  error: string | null;
};
/** The sources that share a cause, or one source without a problem. The text is that of the first source. */
type SourceGroup = Record<"n_sources" | "due" | "dead" | "oldest_due_seconds", number> & {
  sources: { name: string; is_checked: boolean; is_paused: boolean }[];
  rank: "failed" | "critical" | "warning" | "info" | null;
  text: string | null;
};

type Replies = Record<"redrive" | "discard" | "pause" | "resume", Outcome> & {
  knows_destination: boolean;
  destinations: KnownDestinations;
  tail_poll: Seen[];
  status: Status;
  address: string | null;
  read_only: boolean;
  survey: SourceSurvey;
  activity: ActivityReport;
  dead: DeadLetters;
  search: Page;
  show: Shown;
  audit: AuditPage;
  replay: ReplayPreview | Replayed;
  continue_replay: Replayed;
  cancel_replay: Replayed;
  replays: Replays;
  erase: Erased;
  give_up: GivenUp;
};
