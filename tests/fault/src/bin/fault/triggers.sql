-- Keeps the journal of one outbox. The argument is what its message ids and destinations start with in the history.
CREATE OR REPLACE TRIGGER note_updates AFTER UPDATE ON outbox.message
    REFERENCING OLD TABLE AS updated_before NEW TABLE AS updated_after
    FOR EACH STATEMENT EXECUTE FUNCTION fault.note_updates('{prefix}');
CREATE OR REPLACE TRIGGER note_deletes AFTER DELETE ON outbox.message
    REFERENCING OLD TABLE AS deleted
    FOR EACH STATEMENT EXECUTE FUNCTION fault.note_deletes('{prefix}');
CREATE OR REPLACE TRIGGER note_replayed AFTER INSERT ON outbox.message
    FOR EACH ROW WHEN (NEW.replay_id IS NOT NULL) EXECUTE FUNCTION fault.note_replayed('{prefix}');
