//! A section of a page: a table, with the text around it.

use std::fmt::Write as _;

use serde::{Deserialize, Serialize};

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Table {
    pub(crate) title: String,
    /// Says what was measured, above the table.
    pub(crate) about: String,
    pub(crate) head: Vec<String>,
    pub(crate) rows: Vec<Vec<String>>,
    /// Paragraphs at the end.
    pub(crate) notes: Vec<String>,
}

impl Table {
    pub(crate) fn new(title: &str, head: &[&str]) -> Self {
        let head = head.iter().map(|&name| name.to_owned()).collect();
        Self { title: title.to_owned(), head, ..Self::default() }
    }

    pub(crate) fn add_row(&mut self, label: String, cells: impl IntoIterator<Item = String>) {
        self.rows.push(std::iter::once(label).chain(cells).collect());
    }

    /// The section's blocks of Markdown.
    pub(crate) fn blocks(&self) -> Vec<String> {
        let mut table = format!("|{}|\n|---", self.head.join("|"));
        table += &"|---:".repeat(self.head.len().saturating_sub(1));
        table.push('|');
        for row in &self.rows {
            _ = write!(table, "\n|{}|", row.join("|"));
        }

        let mut blocks = vec![format!("## {}", self.title), self.about.clone(), table];
        blocks.extend(self.notes.iter().cloned());
        blocks.retain(|block| !block.is_empty());
        blocks
    }
}
