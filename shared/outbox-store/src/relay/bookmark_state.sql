-- outbox.bookmark_state
-- Find out whether queries use the bookmark, and whether they may need one. sql/schema/bookmark.sql explains both.
-- Returns is_in_use and wasted_reads.
SELECT is_in_use, wasted_reads FROM outbox.bookmark_state
