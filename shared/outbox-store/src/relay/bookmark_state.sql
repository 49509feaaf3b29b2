-- outbox.bookmark_state
-- Find out whether queries use the bookmark, and whether they may need one. sql/schema/bookmark.sql explains both.
-- Returns is_in_use, dead_entries and extra_pages.
SELECT is_in_use, dead_entries, extra_pages FROM outbox.bookmark_state
