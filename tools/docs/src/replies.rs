//! The console's `replies.d.ts`: the replies of `outbox-ops` as TypeScript types, so that tsc
//! checks the pages against them.

use std::collections::BTreeMap;

use outbox_ops::{
    ActivityReport, AuditPage, DeadLetters, Discarded, Erased, GivenUp, KnownDestinations, Page,
    Paused, Preview, Redriven, ReplayPreview, Replays, Resumed, Shown, Status,
};
use ts_rs::{Config, TS, TypeVisitor};

const HEADER: &str = "// Generated: edit the replies in shared/outbox-ops, then run make docs.";

pub(crate) fn declarations() -> String {
    let mut types =
        Types { config: Config::new().with_large_int("number"), found: BTreeMap::new() };
    types.visit::<ActivityReport>();
    types.visit::<AuditPage>();
    types.visit::<DeadLetters>();
    types.visit::<Discarded>();
    types.visit::<Erased>();
    types.visit::<GivenUp>();
    types.visit::<KnownDestinations>();
    types.visit::<Page>();
    types.visit::<Paused>();
    types.visit::<Preview>();
    types.visit::<Redriven>();
    types.visit::<ReplayPreview>();
    types.visit::<Replays>();
    types.visit::<Resumed>();
    types.visit::<Shown>();
    types.visit::<Status>();
    let declarations: Vec<_> = types.found.into_values().collect();
    format!("{HEADER}\n\n{}\n", declarations.join("\n\n"))
}

/// Collects the declarations of the visited types, and of all types that they contain.
struct Types {
    config: Config,
    found: BTreeMap<String, String>,
}

impl TypeVisitor for Types {
    fn visit<T: TS + 'static + ?Sized>(&mut self) {
        // Only derived types have a path. Numbers, lists and the like need no declaration.
        if T::output_path().is_some() {
            self.found.insert(T::ident(&self.config), one_field_per_line(&T::decl(&self.config)));
            T::visit_dependencies(self);
        }
    }
}

/// Lays out a declaration, and leaves out its comments, which the Rust types have.
fn one_field_per_line(declaration: &str) -> String {
    let is_comment = |line: &&str| line.starts_with("/**") || line.starts_with(" *");
    let code: String = declaration.lines().filter(|line| !is_comment(line)).collect();
    let mut text = String::new();
    let mut depth = 0_usize;
    let mut characters = code.chars().peekable();
    while let Some(character) = characters.next() {
        match character {
            '{' | '<' => depth += 1,
            '}' | '>' => depth -= 1,
            _ => {}
        }
        let ends_line = depth == 1 && matches!(character, '{' | ',');
        text.push(if ends_line && character == ',' { ';' } else { character });
        if ends_line {
            while characters.next_if_eq(&' ').is_some() {}
            text.push_str(if characters.peek() == Some(&'}') { "\n" } else { "\n  " });
        }
    }
    text
}
