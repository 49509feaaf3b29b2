//! Reads ids, statuses and logins from the command line.

use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser};
use clap::{Arg, Args, Command};
use outbox_store::Login;
use uuid::Uuid;

use crate::selection::MessageSelection;
use crate::selection::state::State;

/// The options of a [`MessageSelection`].
pub fn filter_args() -> Vec<Arg> {
    MessageSelection::augment_args(Command::new("filters")).get_arguments().cloned().collect()
}

pub(crate) fn row_id(text: &str) -> Result<i64, &'static str> {
    text.parse().map_err(|_| match Uuid::parse_str(text) {
        Ok(_) => "that is a message id. Pass it with --message-id",
        Err(_) => "an id is a number from `outbox list`. For a destination, use --destination NAME",
    })
}

const STATES: [State; 7] = {
    use State::{Claimed, Dead, Dispatched, Due, Pending, Retrying, Scheduled};
    [Pending, Due, Retrying, Scheduled, Claimed, Dispatched, Dead]
};

pub(crate) fn state() -> impl TypedValueParser<Value = State> {
    state_listing(&STATES)
}

/// Reads a status, and lists only these in the help. It accepts the others too, so that the verb
/// can explain why it refuses them.
pub fn state_listing(listed: &'static [State]) -> impl TypedValueParser<Value = State> {
    one_of(&STATES, move |state| {
        PossibleValue::new(state.as_str())
            .aliases((state == State::Dispatched).then_some("sent"))
            .hide(!listed.contains(&state))
    })
}

pub(crate) fn login() -> impl TypedValueParser<Value = Login> {
    use Login::{Admin, Consumer, Producer, Purge, Relay};
    one_of(&[Relay, Purge, Admin, Producer, Consumer], |login| login.as_str().into())
}

fn one_of<T: Copy + Send + Sync>(
    values: &'static [T],
    name: impl Fn(T) -> PossibleValue + Copy + Send + Sync + 'static,
) -> impl TypedValueParser<Value = T> {
    PossibleValuesParser::new(values.iter().copied().map(name)).map(move |typed| {
        *values
            .iter()
            .find(|&&value| name(value).matches(&typed, false))
            .expect("only these names are possible")
    })
}
