//! Runs the model checker: the protocol keeps its promises, and each planted defect breaks some.

mod bookmark;
mod defects;
mod promises;
mod termination;

use outbox_model::Message;

const A: Message = Message::of_group(1);
const B: Message = Message::of_group(2);
const ALONE: Message = Message::ALONE;
const POISON: Message = A.poisonous();
