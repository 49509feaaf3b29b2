//! One module for each verb: it turns the arguments into a request, and the reply into text. `ui`
//! has a folder of its own.

pub(crate) mod bench;
pub(crate) mod commit_order;
pub(crate) mod doctor;
pub(crate) mod enqueue;
pub(crate) mod erase;
pub(crate) mod give_up;
pub(crate) mod health;
pub(crate) mod list;
pub(crate) mod manual;
pub(crate) mod migrate;
pub(crate) mod operation;
pub(crate) mod pause;
pub(crate) mod purge;
pub(crate) mod relay;
pub(crate) mod replay;
pub(crate) mod settings;
pub(crate) mod show;
pub(crate) mod status;
pub(crate) mod tail;
pub(crate) mod verify;
