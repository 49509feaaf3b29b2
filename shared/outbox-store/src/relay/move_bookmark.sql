-- outbox.move_bookmark
-- Move the bookmark past the messages that are finished. sql/schema/bookmark.sql explains it.
-- Returns is_behind: another move would read more.
SELECT outbox.move_bookmark() AS is_behind
