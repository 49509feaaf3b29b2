//! A model of the bookmark's start (`sql/schema/bookmark_start.sql`), beside concurrent writers.
//!
//! The start reads the first entry of each index, each in a later snapshot than the move's own.
//! Meanwhile, writers insert messages, finish them, and move them from one index to the other.

use stateright::{Checker, Model, Property};

/// The index that has a message. It is `None` before the insert, and once the message is finished.
type Index = Option<usize>;
const INDEXES: [Index; 3] = [None, Some(0), Some(1)];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Move {
    RaiseLateBelow,
    ListOpenTransactions,
    ReadFirstEntry(usize),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct Row {
    index: Index,
    /// Whether it has a committed note, or a writer that the bookmark lists has ended.
    is_read_again: bool,
    uncommitted: Option<Write>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Write {
    index: Index,
    is_noted: bool,
    is_listed: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct State {
    /// By id.
    rows: [Row; 2],
    n_moves: usize,
    /// For each index, the id at which queries start.
    bounds: [Option<usize>; 2],
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Write(usize, Index),
    Commit(usize),
    Rollback(usize),
    Move,
}

/// What the relay does, in order.
struct Start([Move; 4]);

impl Model for Start {
    type State = State;
    type Action = Step;

    fn init_states(&self) -> Vec<State> {
        vec![State::default()]
    }

    fn actions(&self, state: &State, steps: &mut Vec<Step>) {
        steps.push(Step::Move);
        for (id, row) in state.rows.iter().enumerate() {
            match row.uncommitted {
                Some(_) => steps.extend([Step::Commit(id), Step::Rollback(id)]),
                None => steps.extend(INDEXES.map(|index| Step::Write(id, index))),
            }
        }
    }

    fn next_state(&self, state: &State, step: Step) -> Option<State> {
        let mut next = *state;
        let is_done = |it| self.0[..state.n_moves].contains(&it);
        match step {
            Step::Write(id, index) => {
                let is_noted = index.is_some() && is_done(Move::RaiseLateBelow);
                next.rows[id].uncommitted = Some(Write { index, is_noted, is_listed: false });
            }
            Step::Commit(id) => {
                let row = &mut next.rows[id];
                let write = row.uncommitted.take()?;
                row.index = write.index;
                // Queries ignore the notes that the move's snapshot has seen.
                row.is_read_again |=
                    write.is_listed || (write.is_noted && is_done(Move::ListOpenTransactions));
            }
            Step::Rollback(id) => next.rows[id].uncommitted = None,
            Step::Move => next.apply(*self.0.get(state.n_moves)?),
        }
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![Property::<Self>::always(COVERS_ALL, |start, state| {
            state.n_moves < start.0.len() || (0..state.rows.len()).all(|id| state.covers(id))
        })]
    }
}

impl State {
    fn apply(&mut self, step: Move) {
        self.n_moves += 1;
        match step {
            Move::RaiseLateBelow => {}
            Move::ListOpenTransactions => {
                for write in self.rows.iter_mut().filter_map(|row| row.uncommitted.as_mut()) {
                    write.is_listed = true;
                }
            }
            Move::ReadFirstEntry(index) => {
                self.bounds[index] = self.rows.iter().position(|row| row.index == Some(index));
            }
        }
    }

    fn covers(&self, id: usize) -> bool {
        let Row { index, is_read_again, .. } = self.rows[id];
        is_read_again || index.is_none_or(|index| self.bounds[index].is_some_and(|from| from <= id))
    }
}

const COVERS_ALL: &str = "the bookmark covers every unfinished message";

#[test]
fn a_start_from_the_indexes_hides_no_message_unless_its_steps_are_swapped() {
    use Move::{ListOpenTransactions as List, RaiseLateBelow as Raise, ReadFirstEntry as Read};

    let hides = |moves| Start(moves).checker().spawn_bfs().join().discovery(COVERS_ALL).is_some();
    assert!(!hides([Raise, List, Read(0), Read(1)]));
    assert!(hides([List, Raise, Read(0), Read(1)]));
    assert!(hides([Raise, Read(0), List, Read(1)]));
}
