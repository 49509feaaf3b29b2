//! The command line's choice between the admin function and a database. It is made before
//! `Settings`, which needs a database.

use crate::settings::reader::Reader;
use crate::settings::table;

/// `OUTBOX_VIA` from the environment.
pub fn via() -> Option<String> {
    Reader::from_env().text(&table::VIA).map(str::to_owned)
}

/// The name of a variable in the environment that chooses a database or a schema, if one is set.
pub fn database_setting() -> Option<&'static str> {
    let reader = Reader::from_env();
    let settings = [
        table::DATABASE_URL,
        table::PLAIN_DATABASE_URL,
        table::DATABASE_HOST,
        table::DATABASE_NAME,
        table::DATABASE_SECRET_ARN,
        table::SCHEMA,
        table::SOURCES,
        table::SOURCES_FILE,
    ];
    settings.iter().find(|setting| reader.text(setting).is_some()).map(|setting| setting.name)
}
