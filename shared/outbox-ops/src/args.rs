//! Reads the store's enums from the command line. The store doesn't know clap.

use clap::builder::{PossibleValuesParser, TypedValueParser};
use outbox_store::{Login, State};

pub(crate) fn state() -> impl TypedValueParser<Value = State> {
    use State::{Claimed, Dead, Dispatched, Due, Pending, Retrying, Scheduled};
    one_of(&[Pending, Due, Retrying, Scheduled, Claimed, Dispatched, Dead], State::as_str)
}

pub(crate) fn login() -> impl TypedValueParser<Value = Login> {
    use Login::{Admin, Consumer, Producer, Purge, Relay};
    one_of(&[Relay, Purge, Admin, Producer, Consumer], Login::as_str)
}

fn one_of<T: Copy + Send + Sync>(
    values: &'static [T],
    name: fn(T) -> &'static str,
) -> impl TypedValueParser<Value = T> {
    PossibleValuesParser::new(values.iter().copied().map(name)).map(move |typed| {
        *values.iter().find(|&&value| name(value) == typed).expect("only these names are possible")
    })
}
