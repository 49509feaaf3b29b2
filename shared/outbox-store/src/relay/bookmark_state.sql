-- outbox.bookmark_state
-- Find out whether queries use the bookmark, and whether they may need one. sql/schema/bookmark.sql explains both.
-- Returns is_in_use, dead_entries and extra_pages. has_row_security says whether policies apply to this login's queries of messages.
SELECT is_in_use, dead_entries, extra_pages, row_security_active('outbox.message'::regclass) AS has_row_security FROM outbox.bookmark_state
