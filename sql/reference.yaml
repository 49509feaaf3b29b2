# What docs/reference/sql.md needs beyond the schema's own comments. Run `make schema`, and then `make docs`.

# A release promises these tables, views and functions. Those in neither list are internal.
Public: [
  message, destination, inbox, audit, run, backlog, dead_letter, message_status, failing,
  enqueue, enqueue_strict, enqueue_many, message_id_for, cancel, reschedule, lock_groups, lock_destination, receive,
  receive_for, purge_inbox, note_failure, enqueued_in_transaction, schema_version,
]

# Internal functions that must stay as they are, and the stored SQL that calls each.
Kept:
  chosen_for: An `enqueue` of schema version 8 that waits for the upgrade's lock calls it afterwards.
  holds_row_id: An `enqueue` of schema version 8 that waits for the upgrade's lock calls it afterwards.
  ids_of: Up to 0.12.0, a view replaced the table of another outbox. Its functions in users' databases call this.
  insert_message: An `enqueue` of schema version 18 to 24 that waits for the upgrade's lock calls it afterwards.
  is_plain_message: An `enqueue_many` of schema version 18 or 19 that waits for the upgrade's lock calls it afterwards.
  repeated_id: An `enqueue` of schema version 18 to 24 that waits for the upgrade's lock calls it afterwards.

# For each SECURITY DEFINER function: why its caller's rights are not enough.
Definers:
  backdate: Producers may not write `created_at`, because a false time would hide a message from the alarms. This changes only rows of their own transaction.
  cancel_replay: Operators may not write `outbox.replay`, so that each change has its audit row.
  change_unclaimed: Producers may not update or delete messages. This cancels or reschedules one that no relay has ever claimed.
  demand_audit: It reads `outbox.audit` at the commit, when the session may have switched to a role that can't.
  discard_pending: Operators may not delete unsent messages. This deletes them together with an audit row.
  drop_bookmark: The relay may not write the bookmark's tables or its sequence. This only empties them.
  enqueue_probe: Operators may not enqueue. This inserts one test message for `outbox verify`, and takes no arguments.
  enqueued_in_transaction: Producers may not read payloads. This shows a test only the messages of its own transaction.
  erase: No role may change a payload. This empties those of sent and dead messages, with an audit row.
  erase_keys: No role may change a message's group, correlation id or trace context. This does so only in erased messages.
  erase_mentions: Operators may not edit the audit. This only replaces a group or correlation id whose erasure is in the audit.
  erase_samples: Only the owner may run `ANALYZE`, which replaces the samples of erased text in `pg_stats`.
  finish_erasure: Operators may not edit the audit. This only removes an erasure's mark `unfinished`.
  give_up: Operators may not write the inbox. This adds rows only for failing messages, together with an audit row.
  has_commit_order: Producers may not read `outbox.destination`. This says only whether commit order is on.
  has_other_type: Producers may not read a message's type. This says only whether a repeated message id has another one.
  lock_destination: Producers may not read `outbox.destination`, which says where commit order is on.
  lock_groups: Producers may not read `outbox.destination`, which says where commit order is on.
  most_bytes: Producers may not read `outbox.destination`. This returns only its size limit.
  move_bookmark: The relay may not write the bookmark, because a wrong one delays messages. This computes it from the table.
  move_if_overtaken: Producers may not read a message's group, or change its id. This renumbers only rows of their own transaction.
  next_ids: No role may read the id sequences. With this, `outbox doctor` finds one that is behind its table.
  keep_targets: The relay may not write a destination's kept target. This only sets the first one, and records refusals.
  note_failure: Consumers may not read the inbox or the failures. This records one failure, deletes some that are over, and says only whether that message is finished.
  note_identity: The login that restores rows may not be an operator's. This only pauses the outbox.
  note_late_message: No role may write `outbox.late_message`, but a change by any of them must be noted there.
  note_place: No role may write `outbox.place`, but the S3 locations that copied rows name must be kept there.
  oldest_transaction: Postgres hides other logins' sessions. This shows operators the oldest transaction that the owner can see, without its query.
  order_message: Producers may not read `outbox.destination`, or draw a new id from the sequence.
  prepare_bookmark: The relay may not set `outbox.late_below`. This takes the value from the message ids.
  purge_inbox: Consumers may not read or delete rows of the inbox. This deletes only expired ones and failures that are over, and takes no arguments.
  record_archived: No role may write `outbox.place`. This only moves an archive's latest time of sending forward.
  record_identity: No role may write `outbox.identity`. This changes it only if it is still as the caller read it, and pauses a clone.
  record_place: No role may write `outbox.place`, because an erasure relies on it. This only adds or confirms an S3 location.
  record_purge: No role may write `outbox.identity`. This changes only the purge's settings.
  record_run: Programs may not edit the history in `outbox.run`. This records one run, and deletes only old or idle ones.
  reroute: Operators may not change a message's destination. This changes it together with an audit row.
  start_replay: Operators may not write `outbox.replay`, so that each replay has its audit row.
  step_replay: Operators may not enqueue. This inserts a replay's copies, from the table or from archive lines that the caller passes, and counts them in the audit.

# For each trigger: why it exists.
Triggers:
  destination_names_place: A restore or a subscription may copy this table without `outbox.place`. It keeps the location of large bodies there, for erasures.
  identity_inserted: A restore into a used outbox brings another outbox's messages. It pauses the outbox before a relay can claim them.
  message_audited: An operator's change by hand must leave a trace. It fails the commit if the transaction wrote no audit row.
  message_committed: A group must be sent in the order of its commits. At the commit, it draws new ids for messages that another transaction has overtaken.
  message_counted: The part of `message_updated` that checks a message's two counters. It is separate so that a claim has only a short condition to parse.
  message_deleted: The purge needs `DELETE`, and a grant can't limit that to finished messages. It lets only the owner delete an unsent one.
  message_inserted: A plain `INSERT` must give a row that the relay can handle. It checks the row, fills in the message id, size and padding, and wakes a sleeping relay.
  message_inserted_late: A lower id can be inserted after the bookmark has passed it. It notes such a message, and does nothing without a bookmark.
  message_marked: The part of `message_updated` that checks `dispatched_at`. It is separate so that a mark has only a short condition to parse.
  message_ordered: A plain `INSERT` must keep its group's order too. It marks the row for `message_committed`. With commit order, it instead waits for the group's turn, and may draw the row's `id` again.
  message_updated: Grants can't say who may mark a message dead or redrive it. It checks that, and the row's rules. It wakes a sleeping relay for a message that is redriven or brought forward.
  message_updated_late: A retry or a redrive can make a message due behind the bookmark. It notes such a message, and does nothing without a bookmark.
  run_names_place: A restore or a subscription may copy this table without `outbox.place`. It keeps the archive there, for erasures.
