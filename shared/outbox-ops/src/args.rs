//! Reads ids and the store's enums from the command line. The store doesn't know clap.

use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser};
use outbox_store::{Login, State};
use uuid::Uuid;

pub(crate) fn row_id(text: &str) -> Result<i64, &'static str> {
    text.parse().map_err(|_| match Uuid::parse_str(text) {
        Ok(_) => "that is a message id. Pass it with --message-id",
        Err(_) => "an id is a number from `outbox list`. For a destination, use --destination NAME",
    })
}

pub(crate) fn state() -> impl TypedValueParser<Value = State> {
    use State::{Claimed, Dead, Dispatched, Due, Pending, Retrying, Scheduled};
    one_of(&[Pending, Due, Retrying, Scheduled, Claimed, Dispatched, Dead], |state| {
        PossibleValue::new(state.as_str()).aliases((state == Dispatched).then_some("sent"))
    })
}

pub(crate) fn login() -> impl TypedValueParser<Value = Login> {
    use Login::{Admin, Consumer, Producer, Purge, Relay};
    one_of(&[Relay, Purge, Admin, Producer, Consumer], |login| login.as_str().into())
}

fn one_of<T: Copy + Send + Sync>(
    values: &'static [T],
    name: fn(T) -> PossibleValue,
) -> impl TypedValueParser<Value = T> {
    PossibleValuesParser::new(values.iter().copied().map(name)).map(move |typed| {
        *values
            .iter()
            .find(|&&value| name(value).matches(&typed, false))
            .expect("only these names are possible")
    })
}
