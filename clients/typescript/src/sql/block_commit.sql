-- Makes COMMIT fail and roll back, with an error that quotes :reason. Postgres runs a held cursor's query at the commit.
DECLARE :name CURSOR WITH HOLD FOR SELECT current_setting(':reason')
