//! Pastes the blocks of the pages on restoring, replaying and uninstalling into a reader's shell.

mod replay;
mod restore;
mod uninstall;
