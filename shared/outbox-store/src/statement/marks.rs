//! Where a statement varies, its file marks the section with the lines `-- begin NAME` and
//! `-- end NAME`.
//!
//! The lines between them are the usual form, so the file runs as it is. The marks are comments,
//! and aren't sent. Another file can include those lines, with the line `-- include NAME of FILE`.

/// A file, divided at a pair of marks.
pub struct Section<'a> {
    before: &'a str,
    /// What follows the name in the first mark.
    pub(crate) argument: &'a str,
    inside: &'a str,
    after: &'a str,
}

impl<'a> Section<'a> {
    /// The first section of that name.
    pub fn find(file: &'a str, name: &str) -> Option<Self> {
        let (before, rest) = file.split_once(&format!("-- begin {name}"))?;
        let (argument, rest) = rest.split_once('\n')?;
        let (inside, after) = rest.split_once(&format!("-- end {name}"))?;
        Some(Self { before, argument: argument.trim(), inside, after })
    }

    /// The file with other lines in this section.
    pub fn fill(&self, lines: &str) -> String {
        [self.before, lines, self.after].concat()
    }
}

/// The file with each section that the variant has. The first line names a statement, so it comes
/// from the variant too.
pub fn with_variant(file: &str, variant: &str) -> String {
    let mut statement = format!("{}\n{file}", variant.lines().next().unwrap_or_default());
    for name in variant.lines().filter_map(|line| line.strip_prefix("-- begin ")) {
        let find = |text| Section::find(text, name).expect("both files have both marks");
        statement = find(&statement).fill(find(variant).inside);
    }
    statement
}

/// The file with a section in place of each line that includes one. `read` returns the text of the
/// file that such a line names.
pub fn with_included<T: AsRef<str>>(file: &str, read: impl Fn(&str) -> T) -> String {
    let lines = file.lines().map(|line| {
        let mark = line.trim_start().strip_prefix("-- include ");
        let Some((name, path)) = mark.and_then(|it| it.split_once(" of ")) else {
            return line.to_owned();
        };
        let source = read(path);
        let section = Section::find(source.as_ref(), name).expect("that file has both marks");
        section.inside.trim_end().to_owned()
    });
    lines.collect::<Vec<_>>().join("\n")
}
