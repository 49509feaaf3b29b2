// The pages' own types. Those of the replies are generated into replies.d.ts.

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

/** The label of a button that changes something. */
type Button = "Redrive" | "Re-route" | "Discard" | "Pause" | "Resume";
type Selected = { ids?: number[]; destination?: string; code?: string; group?: string; all?: boolean; pending?: boolean };
type Intent = { verb: Button; what: string; selected: Selected; isLarge: boolean };

/** A paused destination without messages has only a name. */
type Destination = Partial<DestinationRow> & { destination: string };

/** The reply to any change, or to its dry run. */
type Outcome = Partial<Preview & Redriven & Discarded & Paused & Resumed>;

type Replies = Record<"redrive" | "discard" | "pause" | "resume", Outcome> & {
  knows_destination: boolean;
  status: Status;
  activity: ActivityReport;
  dead: DeadLetters;
  search: Page;
  show: Shown;
  audit: AuditPage;
};
