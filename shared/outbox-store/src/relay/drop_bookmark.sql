-- outbox.drop_bookmark
-- Delete the bookmark.
-- Returns existed.
SELECT outbox.drop_bookmark() AS existed
