//! `outbox completions` and `outbox man`: the program described by itself, for shells and for
//! people.

use std::fs;

use clap::{ArgGroup, Command};
use clap_mangen::Man;
use outbox_ops::Failure;

use crate::args;
use crate::exit::Exit;
use crate::output::print;

pub(crate) fn completions(args: &args::CompletionsArgs) -> Result<Exit, Failure> {
    let mut script = Vec::new();
    // Each verb has its own copy of the global options that it takes.
    let mut program = args::program()
        .mut_args(|arg| arg.global(false))
        .mut_subcommands(|verb| without_hidden_flags(&verb));
    clap_complete::generate(args.shell, &mut program, "outbox", &mut script);
    print_text(script)
}

/// The generator would offer them, and clap can't remove an argument.
fn without_hidden_flags(verb: &Command) -> Command {
    let name: &'static str = verb.get_name().to_owned().leak();
    let (hidden, visible): (Vec<_>, Vec<_>) =
        verb.get_arguments().partition(|arg| arg.is_hide_set());
    // A visible flag may conflict with a hidden one, so an empty group takes over its id.
    let placeholders = hidden.into_iter().map(|arg| ArgGroup::new(arg.get_id().clone()));
    let about = verb.get_about().cloned().unwrap_or_default();
    Command::new(name).about(about).args(visible).groups(placeholders)
}

pub(crate) fn pages(args: &args::ManArgs) -> Result<Exit, Failure> {
    let Some(dir) = &args.dir else {
        let mut page = Vec::new();
        let rendered = Man::new(args::program()).render(&mut page);
        rendered.expect("a page writes to memory");
        return print_text(page);
    };
    let written =
        fs::create_dir_all(dir).and_then(|()| clap_mangen::generate_to(args::program(), dir));
    let cannot =
        |error| Failure::usage(format!("cannot write the pages to {}: {error}", dir.display()));
    written.map_err(cannot)?;
    print(&format!(
        "wrote a man page for each command; to read one: man {}",
        dir.join("outbox.1").display()
    ))?;
    Ok(Exit::Ok)
}

fn print_text(text: Vec<u8>) -> Result<Exit, Failure> {
    print(&String::from_utf8(text).expect("help is UTF-8"))?;
    Ok(Exit::Ok)
}
